//! `template`: manage saved job requests.

mod offer;

use api_types::jobs::template::{Template, TemplateList};
use reqwest::Method;

use super::submit;
use crate::args::job::TemplateAction;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl template …`.
///
/// # Errors
/// Returns an error if the job options are invalid, or the error of the server.
pub async fn run(session: &Session, action: Option<TemplateAction>) -> Result<(), CliError> {
    match action.unwrap_or(TemplateAction::List) {
        TemplateAction::List => {
            let request = Request::get("/templates");
            let list: TemplateList = session.client()?.request_json(&request).await?;
            session.output.list(&list.items, &columns())
        }
        TemplateAction::Show { template } => {
            let request = Request::get(path(&template));
            let template: Template = session.client()?.request_json(&request).await?;
            session.output.print_document(&template.full_request())
        }
        TemplateAction::Set {
            template,
            batch: Some(file),
            share,
            job,
        } => Box::pin(offer::offer(session, &template, &file, share, &job)).await,
        TemplateAction::Set { template, job, .. } => {
            let mut spec = submit::build_request(session, &job)?;
            crate::upload::attach_to_template(session, &mut spec).await?;
            let request = Request::new(Method::PUT, path(&template)).body(&spec)?;
            let template: Template = session.client()?.request_json(&request).await?;
            session.output.print_one(&template, |_| {
                format!("template {} saved\n", format::sanitize(&template.name))
            })
        }
        TemplateAction::Remove { template } => {
            let request = Request::new(Method::DELETE, path(&template));
            session.client()?.execute(&request).await?;
            let name = format::sanitize(&template);
            session.output.stdout(&format!("template {name} deleted\n"))
        }
    }
}

fn path(name: &str) -> String {
    format!("/templates/{}", percent_encode(name))
}

fn columns() -> [Column<Template>; 2] {
    [
        Column::left("template", ColumnPriority::Always, |template, _| {
            format::sanitize(&template.name)
        }),
        Column::left(
            "changed",
            ColumnPriority::Normal,
            |template: &Template, view| format::format_time(&template.changed_at, view),
        )
        .csv_name("changed_at"),
    ]
}

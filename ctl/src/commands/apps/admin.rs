//! `admin app`: manage the apps of the cluster.

use api_types::apps::{App, AppRequest};
use notation::job::{Program, build_request};
use reqwest::Method;

use super::path;
use crate::args::app::AppAdmin;
use crate::args::job::JobArgs;
use crate::client::Request;
use crate::commands::jobs::submit;
use crate::error::{CliError, ErrorKind};
use crate::job_request::name_options;
use crate::output::format::sanitize;
use crate::session::Session;
use crate::upload::environment;

/// `goctl admin app …`.
pub(in crate::commands) async fn run(session: &Session, action: AppAdmin) -> Result<(), CliError> {
    let client = session.client()?;
    match action {
        AppAdmin::Show { app } => {
            let app: App = client.request_json(&Request::get(path(&app))).await?;
            session.output.print_document(&app)
        }
        AppAdmin::Set {
            app,
            title,
            install,
            job,
        } => {
            let current = match client.request_json::<App>(&Request::get(path(&app))).await {
                Err(error) if error.kind == ErrorKind::NotFound => None,
                current => Some(current?),
            };
            let title = title
                .or_else(|| Some(current.as_ref()?.title.clone()))
                .unwrap_or_else(|| app.clone());
            let request = Request::new(Method::PUT, path(&app))
                .body(&define(session, current, title, install, &job)?)?;
            let saved: App = client.request_json(&request).await.map_err(name_options)?;
            session
                .output
                .print_one(&saved, |_| format!("app {} saved\n", sanitize(&app)))
        }
        AppAdmin::Remove { app } => {
            client
                .execute(&Request::new(Method::DELETE, path(&app)))
                .await?;
            session.output.stdout(&format!(
                "your definition of app {} deleted\n",
                sanitize(&app)
            ))
        }
    }
}

/// A program replaces the current app; options alone change it.
fn define(
    session: &Session,
    current: Option<App>,
    title: String,
    install: bool,
    job: &JobArgs,
) -> Result<AppRequest, CliError> {
    let has_program = job.wrap.is_some() || job.file.is_some() || !job.argv.is_empty();
    let (mut request, mut packages) = match current.filter(|_| !has_program) {
        Some(app) => (
            build_request(
                Program::Description(app.request.into()),
                &job.options,
                false,
                &session.environment,
            )?,
            app.packages
                .filter(|_| install || !job.options.has("image")),
        ),
        None => (submit::build_request(session, job)?, None),
    };
    if let Some(file) = environment::package_file(&request)? {
        packages = Some(file);
        request.environment = None;
    }
    Ok(AppRequest {
        title,
        request,
        packages,
    })
}

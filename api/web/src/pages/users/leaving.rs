//! What a person has in the cluster, and the form with which they leave.

use api_types::users::leaving::{Belongings, LeaveRequest};
use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use maud::{Markup, html};
use notation::leaving::{Section, sections, summary};

use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

/// The newest rows of a list that are shown.
const ROWS_MAX: usize = 200;

pub(super) fn routes() -> Router {
    Router::new().route("/admin/users/{name}/leave", get(show).post(leave))
}

fn url(name: &str) -> String {
    path(&["admin", "users", name, "leave"])
}

async fn show(session: Session, Path(name): Path<String>) -> Result<Page> {
    let call = session.api.get(&["users", &name, "belongings"]);
    let belongings: Belongings = call.json().await?;
    let fields = html! {
        @if belongings.disabled { p { "The account is disabled." } } @else {
            (field::checkbox("Disable the account, and end its tokens", "disable", "true", false))
        }
        (field::checkbox("Cancel the jobs, and pause the schedules", "cancel", "true", false))
        (field::text("Give the kept results to", "give_to").autocomplete("off").hint(
            "That user can read, share and delete them, and bears their quota, but sees no \
             scripts or variables. Files on volumes keep their owner."
        ))
    };
    let body = html! {
        div .narrow { (ui::card("Leave", ui::destructive_form(&url(&name), "Apply", fields))) }
        @for section in sections(&belongings) { (card(&section)) }
    };
    let page = Page::new(format!("What {name} has in the cluster"), body);
    Ok(page.command(["admin", "user", "leave", &name]))
}

fn card(section: &Section) -> Markup {
    let shown = &section.rows[section.rows.len().saturating_sub(ROWS_MAX)..];
    let rows = html! {
        @for row in shown { tr {
            @for (position, cell) in row.cells.iter().enumerate() {
                @match row.job.filter(|_| position == 0) {
                    Some(job) => td { a href={ "/jobs/" (job) } { (cell) } },
                    None => td .wrap { (cell) },
                }
            }
        } }
    };
    let content = html! {
        (ui::table(section.heading, section.columns, &rows, "There are none."))
        @if section.count > shown.len() as u64 {
            p .muted { "These are " (shown.len()) " of " (section.count) "." }
        }
    };
    ui::card(section.heading, content)
}

async fn leave(
    session: Session,
    Path(name): Path<String>,
    Form(mut request): Form<LeaveRequest>,
) -> Result<Redirect> {
    request.give_to = request.give_to.map(|user| user.trim().into());
    let call = session.api.post(&["users", &name, "leave"]);
    call.body(&request).send().await?;
    Ok(Redirect::to(url(&name)).notice(summary(&name, &request)))
}

//! The tab with a terminal in a running job. `assets/js/terminal.js` is the client of its session.

use api_types::jobs::{Job, JobState};
use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use maud::{Markup, html};
use serde::Deserialize;

use super::{Tab, attempt_choice};
use crate::api::path;
use crate::error::Result;
use crate::form::Query;
use crate::security::POLICY_WITH_INLINE_STYLES;
use crate::session::Session;
use crate::ui::{self, field};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/jobs/{id}/terminal", get(show))
        .route("/jobs/{id}/terminal/socket", get(open_socket))
}

#[derive(Deserialize)]
struct TerminalQuery {
    /// Leads to this task of the array.
    task: Option<u32>,
}

async fn show(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<TerminalQuery>,
) -> Result<Response> {
    if let Some(task) = query.task {
        return Ok(attempt_choice::go_to_task(&id, task, "terminal").into_response());
    }
    let job = super::load(&session, &id).await?;
    let frame = |body| super::frame(&session, &job, Tab::Terminal, body);
    if job.array.is_some() {
        return Ok(attempt_choice::go_to_tasks(&job).into_response());
    }
    if job.owner != session.name() {
        let body = html! { p .empty { "Only " (job.owner) " can open a terminal in this job." } };
        return Ok(frame(body).await.into_response());
    }
    let id = job.reference().to_string();
    let body = html! {
        noscript { p .empty { "The terminal needs JavaScript. The commands below do the same." } }
        div .row.needs-script {
            (ui::live("connect", buttons(&job)))
            button #disconnect type="button" hidden { "Disconnect" }
            p #terminal-status role="status" tabindex="-1" {}
        }
        div #terminal data-socket=(path(&["jobs", &id, "terminal", "socket"])) hidden { div {} }
        div .row.spread.needs-script {
            p .muted { kbd { "Shift" } "+" kbd { "Tab" } " leaves the terminal." }
            (field::checkbox("Screen reader mode", "screen-reader", "on", false))
        }
        (ui::card("With ssh, scp or an editor", html! {
            p .muted { "Run the first command once on your computer." }
            (ui::copyable(&ui::command_line(["ssh-config", "--write"])))
            (ui::copyable(&format!("ssh {id}.go")))
        }))
    };
    let mut page = frame(body).await.asset("xterm.css").asset("terminal.js");
    if is_interactive(&job) {
        page = page.command(["attach", &id]);
    }
    let policy = [(header::CONTENT_SECURITY_POLICY, POLICY_WITH_INLINE_STYLES)];
    Ok((policy, page.command(["exec", "--tty", &id])).into_response())
}

fn is_interactive(job: &Job) -> bool {
    job.spec
        .as_ref()
        .is_some_and(|spec| spec.terminal.is_some())
}

/// A session starts only on a click, not when a link is followed.
fn buttons(job: &Job) -> Markup {
    html! {
        @if job.state == JobState::Running {
            div .row {
                @if is_interactive(job) {
                    button .primary type="button" data-connect="attach" { "Attach" }
                }
                button .primary[!is_interactive(job)] type="button" data-connect="shell" {
                    "Open a shell"
                }
            }
        } @else if job.state.is_finished() {
            p .muted { "This job has finished. A terminal needs a running job." }
        } @else {
            p .muted { "You can open a terminal here when the job is running." }
        }
    }
}

/// Passes the WebSocket handshake to the API, which takes the connection over from the extensions
/// of the request. [`crate::security`] has checked the origin. Browsers use HTTP/1.1 for it.
async fn open_socket(
    session: Session,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response> {
    let mut call = session.api.get(&["jobs", &id, "session"]);
    for name in [
        header::CONNECTION,
        header::UPGRADE,
        header::SEC_WEBSOCKET_KEY,
        header::SEC_WEBSOCKET_VERSION,
    ] {
        if let Some(value) = headers.get(&name) {
            call = call.header(name.as_str(), value);
        }
    }
    call.send().await
}

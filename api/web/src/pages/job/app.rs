//! Waits until the app of a job responds, and then sends the browser to it.

use api_types::apps::{AppStatus, Ticket, TicketRequest};
use api_types::cluster::web::WebPolicy;
use api_types::jobs::Job;
use axum::Router;
use axum::extract::Path;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use maud::{Markup, html};
use notation::format;

use super::overview::explanation;
use super::{Tab, frame, load, log};
use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::{Query, Redirect};
use crate::page::Fragment;
use crate::session::Session;
use crate::{security, ui};

/// After this time, the user is told why the app does not respond.
const SLOW_START_SECONDS: u64 = 20;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/jobs/{id}/app", get(show))
        .route("/jobs/{id}/app/poll", get(poll))
}

async fn show(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<TicketRequest>,
    headers: HeaderMap,
) -> Result<Response> {
    let job = load(&session, &id).await?;
    let id = job.reference();
    if let Some(index) = job
        .full_request()
        .and_then(|spec| spec.program_task())
        .filter(|_| id.task.is_none())
    {
        return Ok(Redirect::to(format!("/jobs/{id}_{index}/app")).into_response());
    }
    // An update of the live parts leaves it to `poll`, so that the app is opened once.
    if !headers.contains_key("hx-request")
        && let Ok(redirect) = enter(&session, &job, &query, &headers).await?
    {
        return Ok(redirect.into_response());
    }
    let body = html! {
        @if let Some(notice) = missing_domain(&session, &id.to_string()).await? {
            (notice)
        } @else {
            div .alert.active role="status" {
                p { strong { "The app opens here as soon as it responds." } }
                @if let Some(build) = job.environment_build.filter(|_| job.attempts.is_empty()) {
                    p {
                        "Before the first start, "
                        a href={ "/jobs/" (build) } { "job " (build) } " installs it."
                    }
                }
                (poller(&job, &query, ""))
            }
        }
        (ui::live("why", explanation::why(&session, &job).await))
    };
    let page = frame(&session, &job, Tab::Overview, body).await;
    Ok(page.command(["app", &id.to_string()]).into_response())
}

async fn poll(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<TicketRequest>,
    headers: HeaderMap,
) -> Result<Response> {
    let job = load(&session, &id).await?;
    if let Some(build) = explanation::running_build(&session, &job).await {
        let progress = Box::pin(last_line(&session, &build)).await.or(build.reason);
        return Ok(Fragment(poller(&job, &query, &progress.unwrap_or_default())).into_response());
    }
    let next = enter(&session, &job, &query, &headers).await;
    Ok(
        match next.unwrap_or_else(|error| Err(error.0.detail.clone())) {
            Ok(redirect) => redirect.into_response(),
            Err(reason) => Fragment(poller(&job, &query, &reason)).into_response(),
        },
    )
}

async fn last_line(session: &Session, job: &Job) -> Option<String> {
    log::tail(
        session,
        job,
        job.attempts.last()?.number,
        log::Stream::Stdout,
        1,
    )
    .await
    .ok()
}

/// Asks once, and is replaced by the response. So no further request interrupts a redirect.
fn poller(job: &Job, query: &TicketRequest, reason: &str) -> Markup {
    let url = with_query(&format!("/jobs/{}/app/poll", job.reference()), query);
    let trigger = "load delay:1s, htmx:error delay:1s, htmx:response:error delay:1s";
    html! { p .sentence hx-get=(url) hx-trigger=(trigger) hx-swap="outerHTML" { (reason) } }
}

/// Where the browser goes next, or else why it waits.
async fn enter(
    session: &Session,
    job: &Job,
    request: &TicketRequest,
    headers: &HeaderMap,
) -> Result<Result<Redirect, String>> {
    if !security::is_visit(headers) {
        return Err(Error::bad_request("other pages can only link to an app"));
    }
    let id = job.reference().to_string();
    if job.state.is_finished() {
        return Ok(Ok(Redirect::to(format!("/jobs/{id}"))));
    }
    let status: AppStatus = session.api.get(&["jobs", &id, "app"]).json().await?;
    if !status.ready || status.url.is_none() {
        let is_young = job
            .started_at
            .as_deref()
            .and_then(|at| format::seconds_between(at, None, jiff::Timestamp::now()))
            .is_none_or(|age| age < SLOW_START_SECONDS);
        return Ok(Err(status.reason.filter(|_| !is_young).unwrap_or_default()));
    }
    let ticket: Ticket = session
        .api
        .post(&["jobs", &id, "app", "tickets"])
        .body(request)
        .json()
        .await?;
    Ok(Ok(Redirect::external(ticket.url)))
}

/// What to do if the cluster has no domain for apps. `app` is the argument of `goctl app`.
pub(in crate::pages) async fn missing_domain(
    session: &Session,
    app: &str,
) -> Result<Option<Markup>> {
    let policy: WebPolicy = session.api.get(&["policy", "web"]).json().await?;
    let notice = html! {
        div .alert.warn {
            p {
                "These pages cannot open apps until an administrator "
                a href="/docs/admin/apps.md" { "sets up a domain for them" }
                ": a wildcard in DNS, its certificate, and " code { "--app-domain" }
                " in the policy. Meanwhile, run this on your computer:"
            }
            (ui::copyable(&ui::command_line(["app", app])))
        }
    };
    Ok(policy.app_domain.is_none().then_some(notice))
}

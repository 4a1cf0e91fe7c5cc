//! The analyses that colleagues offer, and what `assets/js/analysis.js` sends.

mod form;
mod run;

use api_types::analyses::{Analysis, AnalysisList};
use api_types::files::sheet::SheetOptions;
use api_types::header::IDEMPOTENCY_KEY;
use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::{get, post};
use maud::{Markup, html};

use crate::api::path;
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Characters of a description in the list.
const DESCRIPTION_CHARS_MAX: usize = 240;

pub(super) fn routes() -> Router {
    run::routes()
        .route("/analyses", get(list))
        .route("/analyses/{author}/{name}", get(form::new).post(start))
        .route("/runs/{id}/correct", get(form::correction).post(correct))
        .route("/samples/arrange", post(arrange))
        .route("/samples/sheet", post(read_sheet))
}

async fn list(session: Session) -> Result<Page> {
    let list: AnalysisList = session.api.get(&["analyses"]).json().await?;
    let body = html! {
        @if list.items.is_empty() {
            p .empty {
                "Nobody offers you an analysis yet. A colleague who has written a pipeline can "
                a href="/docs/user/analyses.md" { "offer it to your project" } "."
            }
        }
        div .columns { @for analysis in &list.items { (card(analysis)) } }
        @if list.is_truncated { p .muted { "There are more. Ask their authors for a link." } }
    };
    Ok(Page::new("Analyses", body).command(["analysis"]))
}

fn card(analysis: &Analysis) -> Markup {
    let title = &analysis.form.title;
    let content = html! {
        @if let Some(text) = &analysis.form.description {
            p { (ui::clip(text, DESCRIPTION_CHARS_MAX)) }
        }
        p .muted { "By " (analysis.author) ", changed " (ui::ago(&analysis.changed_at)) }
        div {
            a .button.primary href=(path(&["analyses", &analysis.author, &analysis.name]))
                aria-label={ "Open " (title) } { "Open" }
        }
    };
    ui::card(title, content)
}

async fn start(
    session: Session,
    Path((author, name)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response> {
    let segments = ["analyses", &author, &name, "runs"];
    pass_on(&session, &segments, &headers, body).await
}

async fn correct(
    session: Session,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response> {
    pass_on(&session, &["runs", &id, "corrections"], &headers, body).await
}

async fn arrange(session: Session, headers: HeaderMap, body: Body) -> Result<Response> {
    pass_on(&session, &["samples:arrange"], &headers, body).await
}

async fn read_sheet(
    session: Session,
    Query(options): Query<SheetOptions>,
    body: Body,
) -> Result<Response> {
    let call = session.api.post(&["sheets:read"]).query(&options);
    call.raw_body(body).send().await
}

/// The API limits the size and the time of the body.
async fn pass_on(
    session: &Session,
    segments: &[&str],
    headers: &HeaderMap,
    body: Body,
) -> Result<Response> {
    let mut call = session.api.post(segments).raw_body(body);
    for name in [IDEMPOTENCY_KEY, "content-length"] {
        if let Some(value) = headers.get(name) {
            call = call.header(name, value);
        }
    }
    call.header("content-type", "application/json").send().await
}

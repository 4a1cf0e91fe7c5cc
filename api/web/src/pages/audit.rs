//! The audit log, for administrators.

use api_types::history::audit::{AuditEvent, AuditPage, AuditQuery};
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};

use crate::api::with_query;
use crate::error::Result;
use crate::form::Query;
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

const URL: &str = "/admin/audit";

pub(super) fn routes() -> Router {
    Router::new().route(URL, get(list))
}

async fn list(session: Session, Query(mut query): Query<AuditQuery>) -> Result<Page> {
    query.limit = Some(ROWS_PER_PAGE);
    let events: AuditPage = session.api.get(&["audit"]).query(&query).json().await?;
    let rows = html! { @for event in &events.items { (row(&session, event)) } };
    let columns = ["Time", "User", "Address", "Result", "Request", "Reason"];
    let user = query.user.as_deref();
    let body = html! {
        form .filter action=(URL) {
            (field::text("User", "user").value(user.unwrap_or_default()))
            button { "Filter" }
        }
        (ui::table("Audit log", &columns, &rows, "No entries."))
        @if let Some(cursor) = events.next_cursor.as_deref() {
            p { a href=(with_query(URL, &[("user", user), ("cursor", Some(cursor))])) { "Older" } }
        }
    };
    let mut command = vec!["admin", "audit"];
    for (option, value) in [("--user", user), ("--cursor", query.cursor.as_deref())] {
        command.extend(value.into_iter().flat_map(|value| [option, value]));
    }
    Ok(Page::new("Audit log", body).command(command))
}

fn row(session: &Session, event: &AuditEvent) -> Markup {
    let tone = match event.result.as_str() {
        "done" => Tone::Good,
        "rejected" => Tone::Warn,
        _ => Tone::Bad,
    };
    html! {
        tr {
            td { (ui::time(&event.time, &session.zone)) }
            td { (event.user) }
            td { (event.source_ip) }
            td {
                (ui::badge(tone, &event.result))
                @if let Some(count) = event.count { " × " (count) }
            }
            td .wrap { code { (event.request) } }
            td .wrap { (event.reason.as_deref().unwrap_or_default()) }
        }
    }
}

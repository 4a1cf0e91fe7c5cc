//! The audit log, for administrators.

use api_types::history::audit::{AuditEvent, AuditPage, AuditQuery};
use axum::Router;
use axum::routing::get;
use jiff::Timestamp;
use maud::{Markup, html};
use notation::parse::parse_time;

use crate::api::with_query;
use crate::error::Result;
use crate::form::{Query, parse_field};
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

const URL: &str = "/admin/audit";

pub(super) fn routes() -> Router {
    Router::new().route(URL, get(list))
}

async fn list(session: Session, Query(typed): Query<AuditQuery>) -> Result<Page> {
    let time = |field, text: &Option<String>| {
        let parser = |text: &str| parse_time(text, Timestamp::now(), &session.zone);
        parse_field(field, text.as_deref(), parser).map(|at| at.map(|at| at.to_string()))
    };
    let query = AuditQuery {
        since: time("Since", &typed.since)?,
        until: time("Before", &typed.until)?,
        limit: Some(ROWS_PER_PAGE),
        ..typed.clone()
    };
    let events: AuditPage = session.api.get(&["audit"]).query(&query).json().await?;
    let rows = html! { @for event in &events.items { (row(&session, event)) } };
    let columns = [
        "Time",
        "User",
        "Address",
        "Result",
        "Request",
        "Changes or reason",
    ];
    let filter = |label, name, value: &Option<String>| {
        field::text(label, name).value(value.as_deref().unwrap_or_default())
    };
    let older = events.next_cursor.clone().map(|cursor| AuditQuery {
        cursor: Some(cursor),
        ..typed.clone()
    });
    let body = html! {
        form .filter action=(URL) {
            (filter("User", "user", &typed.user))
            (filter("Affected person", "about", &typed.about))
            (filter("Since", "since", &typed.since).placeholder("-7d or 2026-11-01"))
            (filter("Before", "until", &typed.until))
            button { "Filter" }
        }
        (ui::table("Audit log", &columns, &rows, "No entries."))
        @if let Some(older) = older { p { a href=(with_query(URL, &older)) { "Older" } } }
    };
    let mut command = vec!["admin".to_owned(), "audit".into()];
    let cursor = typed.cursor.as_deref().map(|cursor| ("cursor", cursor));
    for (name, value) in typed.filters().chain(cursor) {
        command.extend([format!("--{name}"), value.into()]);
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
            td .wrap {
                (event.reason.as_deref().unwrap_or_default())
                @for line in event.change_lines() { div { (line) } }
            }
        }
    }
}

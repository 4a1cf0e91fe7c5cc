//! `admin audit`: print the audit log.

use api_types::history::audit::{AuditEvent, AuditPage, AuditQuery};

use crate::args::admin::Audit;
use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl admin audit`.
///
/// # Errors
/// Returns the error of the server.
pub async fn audit(session: &Session, args: Audit) -> Result<(), CliError> {
    let query = AuditQuery {
        user: args.user,
        about: args.about,
        since: session.timestamp("--since", args.since.as_deref())?,
        until: session.timestamp("--until", args.until.as_deref())?,
        cursor: args.cursor.map(|entry| entry.to_string()),
        limit: args.limit,
    };
    let request = Request::get("/audit").query(&query)?;
    let page: AuditPage = session.client()?.request_json(&request).await?;
    let lines = |event: &AuditEvent| {
        Vec::from_iter(event.reason.iter().cloned().chain(event.change_lines()))
    };
    session
        .output
        .list_with_details(&page.items, (columns(), details()), lines)?;
    if let Some(next) = page.next_cursor.filter(|_| !session.output.is_document()) {
        let filters = query
            .filters()
            .map(|(name, value)| format!(" --{name} {value}"));
        let filters = String::from_iter(filters);
        session.output.status(&format!(
            "older entries: goctl admin audit{filters} --cursor {}",
            format::sanitize(&next)
        ));
    }
    Ok(())
}

fn columns() -> Vec<Column<AuditEvent>> {
    vec![
        Column::right("index", ColumnPriority::Always, |line, _| {
            line.index.to_string()
        }),
        Column::left("time", ColumnPriority::Always, |line, view| {
            format::format_time(&line.time, view)
        }),
        Column::left("user", ColumnPriority::Always, |line, _| {
            or_dash(&line.user)
        }),
        Column::left("token", ColumnPriority::Wide, |line, _| {
            or_dash(&line.token)
        }),
        Column::left("source", ColumnPriority::Normal, |line, _| {
            or_dash(&line.source_ip)
        }),
        Column::left("result", ColumnPriority::Always, |line, _| {
            format::sanitize(&line.result)
        }),
        Column::right("count", ColumnPriority::Low, |line: &AuditEvent, _| {
            line.count
                .map_or_else(|| "-".into(), |count| count.to_string())
        })
        .csv("count", |line, _| line.count.unwrap_or(1).to_string()),
        Column::left("request", ColumnPriority::Always, |line, _| {
            format::sanitize(&line.request)
        }),
    ]
}

fn details() -> Vec<Column<AuditEvent>> {
    vec![
        Column::left("reason", ColumnPriority::Normal, |line, _| {
            line.reason
                .as_deref()
                .map_or_else(String::new, format::sanitize)
        }),
        Column::left("changes", ColumnPriority::Always, |line, _| {
            format::sanitize(&line.change_lines().join("; "))
        }),
    ]
}

fn or_dash(text: &str) -> String {
    if text.is_empty() {
        "-".into()
    } else {
        format::sanitize(text)
    }
}

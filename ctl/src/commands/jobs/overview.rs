//! `overview`: the load of the cluster, its last day, and the jobs that wait.

use api_types::history::usage::UsageRow;
use api_types::jobs::overview::{Overview, WaitingJobs};

use super::top;
use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::Column;
use crate::output::table::ColumnPriority::{Always, Normal};
use crate::session::Session;

/// `goctl overview`.
///
/// # Errors
/// Returns the error of the server.
pub async fn overview(session: &Session) -> Result<(), CliError> {
    let (client, output) = (session.client()?, &session.output);
    let overview: Overview = client.request_json(&Request::get("/overview")).await?;
    if output.is_document() {
        return output.print_document(&overview);
    }
    let totals = top::totals(&overview.cluster).into_iter();
    for line in totals.chain(last_day(&overview.hours)) {
        output.status(&line);
    }
    for notice in &overview.notices {
        output.status(&format::sanitize(notice));
    }
    if overview.waiting.is_empty() {
        output.status("no jobs wait");
        return Ok(());
    }
    output.rows(&overview.waiting, &columns(), !output.no_headers)
}

fn last_day(hours: &[UsageRow]) -> Option<String> {
    let attempts: u64 = hours.iter().map(|hour| hour.attempts).sum();
    let failed: u64 = hours.iter().map(|hour| hour.failed).sum();
    let core_hours = format::hours(hours.iter().map(|hour| hour.core_hours).sum());
    let text = format!("last day: {attempts} attempts, {failed} failed, {core_hours} core-hours");
    (!hours.is_empty()).then_some(text)
}

fn columns() -> [Column<WaitingJobs>; 5] {
    [
        Column::right("waiting", Always, |it: &WaitingJobs, _| it.jobs.to_string()),
        Column::left("owner", Always, |it, _| format::sanitize(&it.owner)),
        Column::left("queue", Normal, |it, _| format::sanitize(&it.queue)),
        Column::right("first", Normal, |it, _| it.first.to_string()),
        Column::left("reason", Normal, |it, _| format::sanitize(&it.reason)),
    ]
}

//! `usage`: the resource usage of a job, and sums of allocated and used resources.

mod points;
mod series;

use api_types::history::usage::{UsageQuery, UsageReport, UsageRow};
use api_types::jobs::Job;

use crate::args::jobs::Report;
use crate::args::usage::{Usage, UsageAction};
use crate::client::Request;
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, View, format};
use crate::resolve;
use crate::session::Session;

/// `goctl usage …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Usage) -> Result<(), CliError> {
    let has_options = args.live || args.attempt.is_some();
    let selector = match (args.job, args.action) {
        (Some(selector), None) => selector,
        (None, Some(UsageAction::Report(args))) if !has_options => {
            return report(session, args).await;
        }
        _ => return Err(CliError::usage("report takes no job, --live or --attempt")),
    };
    let client = session.client()?;
    let id = resolve::one(client, &selector).await?;
    match args.live {
        true => Box::pin(client.with_timeout(series::live(session, id))).await,
        false => series::stored(session, id, args.attempt).await,
    }
}

/// Describes a job that is idle, for `goctl show`.
pub(in crate::commands) fn idle(job: &Job, view: &View) -> Option<String> {
    let seconds = format::seconds_between(job.idle_since.as_deref()?, None, view.now)?;
    let (time, id) = (format::duration(seconds), job.reference());
    let resource = if job.gpus.is_some() { "GPUs" } else { "CPUs" };
    Some(format!(
        "has not used its {resource} for {time}: see goctl usage {id}"
    ))
}

async fn report(session: &Session, args: Report) -> Result<(), CliError> {
    let view = session.output.view;
    let query = UsageQuery {
        by: args.by,
        since: session.timestamp("--since", args.since.as_deref())?,
        until: session.timestamp("--until", args.until.as_deref())?,
        user: args.user,
        project: args.project,
    };
    let request = Request::get("/usage").query(&query)?;
    let report: UsageReport = session.client()?.request_json(&request).await?;
    let mut rows = report.items;
    // The total is only for people; programs can sum the rows.
    let is_table = matches!(session.output.format, Format::Table | Format::Wide);
    if is_table && rows.len() > 1 {
        rows.push(report.total);
    }
    let gpu = match rows.iter().any(|row| row.gpu_hours > 0.0) {
        true => ColumnPriority::Normal,
        false => ColumnPriority::Wide,
    };
    session.output.list(&rows, &columns(gpu))?;
    if is_table {
        let (from, to) = (
            format::format_time(&report.since, &view),
            format::format_time(&report.until, &view),
        );
        session
            .output
            .status(&format!("attempts that finished from {from} to {to}"));
    }
    Ok(())
}

fn columns(gpu: ColumnPriority) -> [Column<UsageRow>; 11] {
    [
        Column::left("group", ColumnPriority::Always, |row, _| {
            format::sanitize(&row.group)
        }),
        Column::right("attempts", ColumnPriority::Always, |row, _| {
            row.attempts.to_string()
        }),
        Column::right("failed", ColumnPriority::Normal, |row, _| {
            row.failed.to_string()
        }),
        Column::right("core-hours", ColumnPriority::Always, |row: &UsageRow, _| {
            hours(row.core_hours)
        })
        .csv("core_hours", |row, _| format::number(row.core_hours)),
        Column::right("cpu used", ColumnPriority::Normal, |row: &UsageRow, _| {
            share(row.core_hours_used, row.core_hours)
        })
        .csv("core_hours_used", |row, _| {
            format::number(row.core_hours_used)
        }),
        Column::right("gib-hours", ColumnPriority::Normal, |row: &UsageRow, _| {
            hours(row.memory_gib_hours)
        })
        .csv("memory_gib_hours", |row, _| {
            format::number(row.memory_gib_hours)
        }),
        Column::right("gpu-hours", gpu, |row: &UsageRow, _| hours(row.gpu_hours))
            .csv("gpu_hours", |row, _| format::number(row.gpu_hours)),
        Column::right("mem peak", ColumnPriority::Low, |row: &UsageRow, _| {
            format::size(row.memory_peak_bytes)
        })
        .csv("memory_peak_bytes", |row, _| {
            row.memory_peak_bytes.to_string()
        }),
        Column::right("wait", ColumnPriority::Low, |row: &UsageRow, _| {
            format!("{}h", hours(row.wait_hours))
        })
        .csv("wait_hours", |row, _| format::number(row.wait_hours)),
        Column::right("elapsed", ColumnPriority::Low, |row: &UsageRow, _| {
            format!("{}h", hours(row.elapsed_hours))
        })
        .csv("elapsed_hours", |row, _| format::number(row.elapsed_hours)),
        Column::right("io", ColumnPriority::Wide, |row: &UsageRow, _| {
            format::size(row.io_read_bytes.saturating_add(row.io_written_bytes))
        })
        .csv("io_read_bytes", |row, _| row.io_read_bytes.to_string())
        .csv("io_written_bytes", |row, _| {
            row.io_written_bytes.to_string()
        }),
    ]
}

fn hours(hours: f64) -> String {
    format!("{hours:.2}")
}

/// Formats used resources as a share of the allocated ones.
fn share(used: f64, allocated: f64) -> String {
    if allocated > 0.0 {
        format!("{:.0}%", used / allocated * 100.0)
    } else {
        "-".into()
    }
}

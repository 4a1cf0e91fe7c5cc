//! `usage`: the resource usage of a job, and sums of allocated and used resources.

mod points;
mod series;

use api_types::history::usage::{UsageQuery, UsageReport, UsageRow};
use api_types::jobs::Job;
use jiff::ToSpan;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use notation::usage::{cpu_used, unused_core_hours, unused_memory};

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
    let zone = args.time_zone.as_deref().map(time_zone).transpose()?;
    let (since, until) = period(
        session,
        zone.as_ref(),
        args.month.as_deref(),
        args.since,
        args.until,
    )?;
    let time_zone = zone.and_then(|zone| zone.iana_name().map(String::from));
    let query = UsageQuery {
        time_zone,
        by: args.by,
        since,
        until,
        user: args.user,
        include_managed: args.project.is_none().then_some(true),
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
        let mut text = if report.since == report.until {
            format!("there are no records before {to}")
        } else {
            format!("attempts that finished from {from} to {to}")
        };
        if report.by == api_types::history::usage::UsageBy::Day {
            let zone = query
                .time_zone
                .as_deref()
                .unwrap_or("UTC; for your own, add --time-zone local");
            text += &format!("\nthe days are those of {zone}");
        }
        if !report.managed_projects.is_empty() {
            let projects = format::sanitize(&report.managed_projects.join(", "));
            text +=
                &format!("\nincludes the projects that you manage: {projects}; by job: goctl eff");
        }
        session.output.status(&text);
    }
    Ok(())
}

fn time_zone(name: &str) -> Result<TimeZone, CliError> {
    let zone = if name == "local" {
        TimeZone::try_system()
    } else {
        TimeZone::get(name)
    };
    zone.ok()
        .filter(|zone| zone.iana_name().is_some())
        .ok_or_else(|| {
            CliError::usage(format!("`{}` names no time zone", format::sanitize(name)))
                .field("--time-zone")
                .hint("use a name such as Europe/Paris")
        })
}

/// The start and the end of a report in RFC 3339, from `--month`, or from `--since` and `--until`.
pub(in crate::commands) fn period(
    session: &Session,
    zone: Option<&TimeZone>,
    month: Option<&str>,
    mut since: Option<String>,
    mut until: Option<String>,
) -> Result<(Option<String>, Option<String>), CliError> {
    if let Some(month) = month {
        let view = session.output.view;
        let zone = if let Some(zone) = zone {
            zone.clone()
        } else if view.utc {
            TimeZone::UTC
        } else {
            TimeZone::system()
        };
        let this = view.now.to_zoned_datetime(zone).date().first_of_month();
        let first = match month {
            "this" => this,
            "last" => this.saturating_sub(1.month()),
            _ => format!("{month}-01").parse::<Date>().map_err(|_| {
                let message = format!("`{}` is not a month", format::sanitize(month));
                CliError::usage(message)
                    .field("--month")
                    .hint("use last, this or 2026-11")
            })?,
        };
        since = Some(first.to_string());
        until = Some(first.saturating_add(1.month()).to_string());
    }
    let parse = |option, text: Option<String>| {
        // A time with an offset has its own zone.
        let civil = text
            .as_ref()
            .filter(|text| text.parse::<jiff::Timestamp>().is_err());
        let civil = civil.and_then(|text| {
            text.parse::<jiff::civil::DateTime>()
                .ok()
                .or(text.parse::<Date>().ok().map(Into::into))
        });
        match civil.and_then(|civil| zone?.to_timestamp(civil).ok()) {
            Some(at) => Ok(Some(at.to_string())),
            None => session.timestamp(option, text.as_deref()),
        }
    };
    Ok((parse("--since", since)?, parse("--until", until)?))
}

fn columns(gpu: ColumnPriority) -> [Column<UsageRow>; 14] {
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
            cpu_used(row).unwrap_or_else(|| "-".into())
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
        Column::right(
            "unused-core-h",
            ColumnPriority::Normal,
            |row: &UsageRow, _| hours(unused_core_hours(row)),
        )
        .csv("core_hours_unused", |row, _| {
            format::number(unused_core_hours(row))
        }),
        Column::right(
            "unused-gib-h",
            ColumnPriority::Always,
            |row: &UsageRow, _| unused_memory(row).unwrap_or_else(|| "-".into()),
        )
        .csv("memory_gib_hours_unused", |row, _| {
            format::or_empty(row.memory_gib_hours_unused.map(format::number))
        }),
        Column::right("unused-gpu-h", gpu, |row: &UsageRow, _| {
            notation::usage::unused_gpus(row).unwrap_or_else(|| "-".into())
        })
        .csv("gpu_hours_unused", |row, _| {
            format::or_empty(row.gpu_hours_unused.map(format::number))
        }),
    ]
}

fn hours(hours: f64) -> String {
    format!("{hours:.2}")
}

//! `eff`: compare requested and used resources of finished jobs, and suggest requests.

use api_types::jobs::{Job, JobRef};
use notation::efficiency::{Efficiency, efficiency_of};

use crate::args::jobs::Eff;
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::resolve::{self, Scope};
use crate::session::Session;

/// `goctl eff`.
///
/// # Errors
/// Returns an error if a job selected by ID does not exist or has not finished.
pub async fn efficiency(session: &Session, args: &Eff) -> Result<(), CliError> {
    let client = session.client()?;
    let scope = Scope {
        active: false,
        finished: true,
        since: session.timestamp("--since", args.since.as_deref())?,
    };
    let selection = resolve::jobs(client, &args.jobs.concat(), &scope).await?;
    let named: Vec<JobRef> = selection
        .jobs
        .iter()
        .filter(|selected| selected.by_number)
        .map(|selected| selected.id)
        .collect();
    let (jobs, _) = resolve::read(client, selection).await?;
    let mut rows = Vec::new();
    for job in &jobs {
        match efficiency_of(job) {
            Some(row) => rows.push(row),
            None if job.array.is_some() => {
                let id = job.id;
                session
                    .output
                    .status(&format!("job {id} is an array: use goctl eff '{id}_*'"));
            }
            None if named.contains(&job.reference()) => return Err(no_usage(job)),
            None => {}
        }
    }
    if rows.is_empty() && jobs.iter().all(|job| job.array.is_none()) {
        session.output.status("none of these jobs has finished");
    }
    session.output.list(&rows, &columns())
}

/// The error for a job without usage. The message of a finished job says why, such as a purge.
fn no_usage(job: &Job) -> CliError {
    let id = job.reference();
    match job.message.as_deref().filter(|_| job.state.is_finished()) {
        Some(why) => {
            let why = format::sanitize(why);
            CliError::failed(format!("job {id} has no recorded usage: {why}"))
                .hint(format!("see goctl show {id}"))
        }
        None => CliError::failed(format!("job {id} has not finished or never ran"))
            .hint("for a running job, use goctl show JOB"),
    }
}

fn columns() -> [Column<Efficiency>; 8] {
    [
        Column::right("job", ColumnPriority::Always, |row: &Efficiency, _| {
            let (job, task) = (row.job, row.task);
            JobRef { job, task }.to_string()
        }),
        Column::left("name", ColumnPriority::Normal, |row, _| {
            format::sanitize(&row.name)
        }),
        Column::left("state", ColumnPriority::Normal, |row: &Efficiency, view| {
            format::state(row.state, "", view)
        })
        .csv("state", |row, _| row.state.as_str().into()),
        Column::right("cpu", ColumnPriority::Normal, |row, _| {
            format::cpus(row.cpu)
        }),
        Column::right("used", ColumnPriority::Always, |row: &Efficiency, _| {
            percent(row.cpu_used_ratio)
        })
        .csv("elapsed_seconds", |row, _| {
            format::number(row.elapsed_seconds)
        })
        .csv("cpu_used_ratio", |row, _| {
            format::number(row.cpu_used_ratio)
        }),
        Column::right("mem", ColumnPriority::Normal, |row: &Efficiency, _| {
            format::size(row.memory_bytes)
        })
        .csv("memory_bytes", |row, _| row.memory_bytes.to_string()),
        Column::right("peak", ColumnPriority::Always, |row: &Efficiency, _| {
            percent(row.memory_peak_ratio)
        })
        .csv("memory_peak_ratio", |row, _| {
            format::number(row.memory_peak_ratio)
        }),
        Column::left(
            "suggested",
            ColumnPriority::Always,
            |row: &Efficiency, _| row.suggested.join(" "),
        )
        .csv("suggested", |row, _| row.suggested.join(" ")),
    ]
}

fn percent(share: f64) -> String {
    format!("{:.0}%", share * 100.0)
}

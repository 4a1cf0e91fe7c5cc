//! `eff`: compare requested and used resources of finished jobs, and suggest requests.

use std::collections::{BTreeMap, HashSet};

use api_types::jobs::{Job, JobPage, JobRef};
use api_types::limits::PAGE_MAX;
use api_types::projects::ProjectList;
use api_types::query::JobQuery;
use api_types::users::Role;
use api_types::users::login::WhoAmI;
use futures_util::{StreamExt, stream};
use notation::efficiency::{ArrayUsage, Efficiency, efficiency_of};

use crate::args::jobs::Eff;
use crate::client::{Client, Request};
use crate::commands::history::usage::period;
use crate::error::CliError;
use crate::limits::LIST_LIMIT_DEFAULT;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, format};
use crate::resolve::{self, Detail, Scope};
use crate::session::Session;

/// The CPU time of a shorter job is mostly the start of its container.
const MEASURED_SECONDS_MIN: f64 = 1.0;
/// Users whose unused memory is named below the table.
const USERS_MAX: usize = 10;
/// Arrays whose tasks are read at once.
const ARRAYS_AT_ONCE: usize = 3;

/// `goctl eff`.
///
/// # Errors
/// Returns an error if a job selected by ID does not exist or has not finished.
pub async fn efficiency(session: &Session, args: &Eff) -> Result<(), CliError> {
    let output = &session.output;
    let is_listed = args.jobs.is_empty();
    let mut rows = if is_listed {
        Box::pin(listed(session, args)).await?
    } else {
        Box::pin(selected(session, args)).await?
    };
    if rows.is_empty() {
        output.status(if is_listed {
            "no matching job has finished in this period"
        } else {
            "none of these jobs has finished"
        });
    }
    let (count, by_user) = (rows.len(), unused_by_user(&rows));
    if is_listed && args.limit != Some(0) {
        rows.truncate(args.limit.unwrap_or(LIST_LIMIT_DEFAULT));
    }
    let has_owners = is_listed || by_user.len() > 1;
    let mut columns = Vec::from(columns());
    // Programs find the released fields in their places; people find the long text last.
    let at = columns.len() - usize::from(output.format != Format::Csv);
    columns.splice(at..at, owner_columns(has_owners));
    if rows.iter().any(|row| row.gpu_used_ratio.is_some()) {
        let gpu = Column::right("gpu-used", ColumnPriority::Always, |row: &Efficiency, _| {
            row.gpu_used_ratio.map_or("-".into(), percent)
        });
        columns.insert(
            at + 2,
            gpu.csv("gpu_used_ratio", |row, _| {
                format::or_empty(row.gpu_used_ratio.map(format::number))
            }),
        );
    }
    output.list(&rows, &columns)?;
    if rows.len() < count {
        output.status(&format!(
            "showing the first {} of {count}; use -n 0 for all",
            rows.len()
        ));
    }
    if has_owners && count > 0 && !output.is_document() {
        output.status(&format!("unused GiB-hours by user: {}", by_user.join(", ")));
    }
    Ok(())
}

/// The jobs of the selectors, in their order.
async fn selected(session: &Session, args: &Eff) -> Result<Vec<Efficiency>, CliError> {
    let client = session.client()?;
    let scope = Scope {
        active: false,
        finished: true,
        since: session.timestamp("--since", args.since.as_deref())?,
    };
    let selection = resolve::jobs(client, &args.jobs.concat(), &scope).await?;
    let named = selection.jobs.iter().filter(|selected| selected.by_number);
    let named: HashSet<JobRef> = named.map(|selected| selected.id).collect();
    let (mut rows, mut arrays) = (Vec::new(), Vec::new());
    let mut add = |job: Job| {
        let row = efficiency_of(&job);
        if job.array.is_some() {
            arrays.push((rows.len(), job));
        } else if row.is_none() && named.contains(&job.reference()) {
            return Err(no_usage(&job));
        }
        rows.push(row);
        Ok(())
    };
    let purged = resolve::read_each(client, selection, Detail::Brief, &mut add)
        .await?
        .purged;
    purged.into_iter().next().map_or(Ok(()), Err)?;
    for (at, array) in arrays {
        rows[at] = measure(client, &array).await?;
    }
    Ok(rows.into_iter().flatten().collect())
}

/// The jobs that match the filters, most unused memory first.
async fn listed(session: &Session, args: &Eff) -> Result<Vec<Efficiency>, CliError> {
    let client = session.client()?;
    let since = args
        .since
        .clone()
        .or(args.until.is_none().then(|| "-30d".into()));
    let (since, until) = period(
        session,
        None,
        args.month.as_deref(),
        since,
        args.until.clone(),
    )?;
    let mut known = HashSet::new();
    let mut rows = Vec::new();
    for project in projects(client, args).await? {
        let mut query = JobQuery {
            state: Some(resolve::finished_states()),
            project,
            user: args.user.clone(),
            since: since.clone(),
            until: until.clone(),
            limit: Some(PAGE_MAX),
            ..JobQuery::default()
        };
        loop {
            let page: JobPage = client
                .request_json(&Request::get("/jobs").query(&query)?)
                .await?;
            let new = page.items.iter().filter(|job| known.insert(job.id));
            let reads = Vec::from_iter(new.map(|job| measure(client, job)));
            let mut measured = stream::iter(reads).buffered(ARRAYS_AT_ONCE);
            while let Some(row) = measured.next().await {
                rows.extend(row?);
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                break;
            }
        }
    }
    rows.sort_by(|a, b| {
        b.memory_gib_hours_unused
            .total_cmp(&a.memory_gib_hours_unused)
    });
    Ok(rows)
}

/// The projects to list. `None` stands for the jobs of one user in all projects.
async fn projects(client: &Client, args: &Eff) -> Result<Vec<Option<String>>, CliError> {
    if args.project.is_some() {
        return Ok(vec![args.project.clone()]);
    }
    let me = client
        .request_json::<WhoAmI>(&Request::get("/whoami"))
        .await?
        .user;
    let all: ProjectList = client.request_json(&Request::get("/projects")).await?;
    let managed = all
        .items
        .into_iter()
        .filter(|project| project.managers.contains(&me.name));
    let mut projects = Vec::from_iter(managed.map(|project| Some(project.name)));
    let is_own = args.user.as_ref().is_none_or(|user| *user == me.name);
    if is_own || projects.is_empty() || me.role != Role::User {
        projects.push(None);
    }
    Ok(projects)
}

async fn measure(client: &Client, job: &Job) -> Result<Option<Efficiency>, CliError> {
    if job.array.is_none() || job.started_at.is_none() {
        return Ok(efficiency_of(job));
    }
    let mut usage = ArrayUsage::default();
    Box::pin(resolve::each_finished_task(client, job.id, |task| {
        usage.add(task)
    }))
    .await?;
    Ok(usage.efficiency(job))
}

/// The users with the most unused memory: `bob 9.90`.
fn unused_by_user(rows: &[Efficiency]) -> Vec<String> {
    let mut sums: BTreeMap<&str, f64> = BTreeMap::new();
    for row in rows {
        *sums.entry(&row.owner).or_default() += row.memory_gib_hours_unused;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    let first = sums.iter().take(USERS_MAX);
    first
        .map(|(user, hours)| format!("{} {hours:.2}", format::sanitize(user)))
        .collect()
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
            if row.elapsed_seconds < MEASURED_SECONDS_MIN {
                "-".into()
            } else {
                percent(row.cpu_used_ratio)
            }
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

fn owner_columns(are_shown: bool) -> [Column<Efficiency>; 2] {
    let priority = if are_shown {
        ColumnPriority::Always
    } else {
        ColumnPriority::Wide
    };
    [
        Column::left("owner", priority, |row, _| format::sanitize(&row.owner)),
        Column::right("unused-gib-h", priority, |row: &Efficiency, _| {
            format!("{:.2}", row.memory_gib_hours_unused)
        })
        .csv("memory_gib_hours_unused", |row, _| {
            format::number(row.memory_gib_hours_unused)
        }),
    ]
}

fn percent(share: f64) -> String {
    format!("{:.0}%", share * 100.0)
}

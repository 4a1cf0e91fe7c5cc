//! `ps`: list jobs.

mod printer;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};

use api_types::files::results::ResultFilter;
use api_types::files::results::unread::UnreadResults;
use api_types::jobs::overview::{CountBy, JobCount, JobCounts};
use api_types::jobs::{Job, JobState, ReasonCode, TaskGroup};
use api_types::query::JobQuery;

use self::printer::Printer;
use super::outcome;
use crate::args::jobs::Ps;
use crate::client::Request;
use crate::commands::files::results;
use crate::error::CliError;
use crate::limits::LIST_LIMIT_DEFAULT;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, View, format, print_stderr};
use crate::resolve::{self, Detail, JobList, Scope};
use crate::session::Session;

/// Deeper jobs in a tree are not indented further.
const TREE_DEPTH_MAX: usize = 10;
/// Longer lists of failed tasks are left to `show`.
const INDICES_BYTES_MAX: usize = 40;

/// `goctl ps`.
///
/// # Errors
/// Returns an error if a filter is invalid, or a job selected by ID does not exist.
pub async fn ps(session: &Session, args: Ps) -> Result<(), CliError> {
    let client = session.client()?;
    let mut columns = columns(args.all_users || args.user.is_some() || args.project.is_some());
    let filter = conditions(&args)
        .map(|text| text.parse::<ResultFilter>())
        .transpose();
    let filter = filter.map_err(|message| CliError::usage(message).field("--where"))?;
    if let Some(by) = args.count_by {
        return count(session, &args, by).await;
    }
    columns.push(result_column(filter.is_some()));
    if sweep::is_requested(&args, filter.as_ref(), &session.output) {
        return Box::pin(sweep::list(session, &args, filter.as_ref(), columns)).await;
    }
    if !args.jobs.is_empty() {
        return Box::pin(selected(session, &args, filter.as_ref(), columns)).await;
    }
    let max = match args.limit {
        None => LIST_LIMIT_DEFAULT,
        Some(0) => usize::MAX,
        Some(limit) => limit,
    };
    let query = query(session, &args)?;
    let has_no_filters = query == JobQuery::default();
    // The server counts only active jobs.
    let only_active =
        !args.all && !args.finished && !args.state.iter().any(|state| state.is_finished());
    let only_active = only_active && filter.is_none();
    let listed = resolve::list(client, query, max).await?;
    refuse_unread(listed.unread.clone(), &args)?;
    for job in &listed.jobs {
        sweep::refuse_hidden_failure(job, &args, filter.as_ref(), &session.output)?;
    }
    print(session, &listed.jobs, &columns, args.tree)?;
    if listed.jobs.is_empty() && !session.output.is_document() {
        session.output.status(match (has_no_filters, only_active) {
            (true, _) => "no active jobs; to list finished jobs: goctl ps --finished",
            (false, true) => "no active job matches; use -a to include finished jobs",
            (false, false) => "no job matches",
        });
    }
    footer(session, &listed, only_active);
    Ok(())
}

/// `goctl ps JOB…`.
async fn selected(
    session: &Session,
    args: &Ps,
    filter: Option<&ResultFilter>,
    mut columns: Vec<Column<Job>>,
) -> Result<(), CliError> {
    let (client, output) = (session.client()?, &session.output);
    let mut selection = resolve::jobs(client, &args.jobs.concat(), &Scope::all()).await?;
    if filter.is_some() {
        // An array has no result, but its tasks do.
        selection = resolve::with_finished_tasks(client, selection).await?;
    }
    let sample_at = columns.len();
    if !output.columns.is_empty() || selection.jobs.iter().any(|it| it.id.task.is_some()) {
        columns.push(sample_column());
    }
    let mut printer = Printer::new(output);
    let mut tree = Vec::new();
    let mut is_empty = true;
    let mut unread = UnreadResults::default();
    let mut add = |job: Job| {
        if !passes_filters(&job, args, filter, &mut unread) {
            return Ok(());
        }
        sweep::refuse_hidden_failure(&job, args, filter, output)?;
        is_empty = false;
        if let Some(sample) = columns.get_mut(sample_at).filter(|_| job.entry.is_some()) {
            sample.priority = ColumnPriority::Always;
        }
        if args.tree {
            tree.push(job);
            return Ok(());
        }
        printer.add(job, &columns)
    };
    let detail = Detail::Brief.or_full(output.is_document());
    let mut purged = resolve::read_each(client, selection, detail, &mut add)
        .await?
        .purged;
    refuse_unread(unread.message(), args)?;
    if is_empty && filter.is_some() && purged.is_empty() && !args.tree {
        // Only the fields of the tasks tell whether a name is misspelled.
        return Box::pin(sweep::list(session, args, filter, columns)).await;
    }
    if args.tree {
        print(session, &tree, &columns, true)?;
    } else {
        printer.finish(&columns)?;
    }
    if is_empty && !output.is_document() {
        output.status("no job matches");
    }
    let last = purged.pop();
    for error in purged {
        print_stderr(&format!("warning: {}", error.message));
    }
    last.map_or(Ok(()), Err)
}

/// True if a selected job passes `--state` and `--where`. One of which that is unknown is added to
/// `unread`.
fn passes_filters(
    job: &Job,
    args: &Ps,
    filter: Option<&ResultFilter>,
    unread: &mut UnreadResults,
) -> bool {
    if !args.state.is_empty() && !args.state.contains(&job.state) {
        return false;
    }
    if filter.is_some_and(|filter| filter.is_undecided(job)) {
        unread.add(job);
    }
    filter.is_none_or(|filter| filter.matches(job))
}

fn refuse_unread(message: Option<String>, args: &Ps) -> Result<(), CliError> {
    let Some(message) = message.filter(|_| !args.allow_missing_results) else {
        return Ok(());
    };
    let hint = "correct and repeat these tasks, or compare the others with --allow-missing-results";
    Err(CliError::failed(format::sanitize(&message)).hint(hint))
}

/// `goctl ps --count-by`.
async fn count(session: &Session, args: &Ps, by: CountBy) -> Result<(), CliError> {
    let query = query(session, args)?;
    let request = Request::get(format!("/job-counts/{}", by.as_str())).query(&query)?;
    let counts: JobCounts = session.client()?.request_json(&request).await?;
    if (counts.partial_active || counts.partial_finished) && !args.allow_missing_results {
        let hint = "select fewer jobs, as with --since, list them all with -n 0 -o csv, or \
                    count the newest with --allow-missing-results";
        let error = CliError::failed("there are more matching jobs than a head counts");
        return Err(error.field("--count-by").hint(hint));
    }
    refuse_unread(counts.unread.clone(), args)?;
    let columns = [
        Column::left(by.as_str(), ColumnPriority::Always, |it: &JobCount, _| {
            format::sanitize(&it.group)
        }),
        Column::right("jobs", ColumnPriority::Always, |it, _| it.jobs.to_string()),
        Column::left("states", ColumnPriority::Normal, |it, _| {
            let states = it.states.iter();
            let states = states.map(|it| format!("{} {}", it.jobs, it.state.as_str()));
            states.collect::<Vec<_>>().join(", ")
        }),
    ];
    session.output.list(&counts.items, &columns)?;
    for note in notation::counts::notes(&counts) {
        print_stderr(&format!("warning: {note}"));
    }
    Ok(())
}

fn print(
    session: &Session,
    jobs: &[Job],
    columns: &[Column<Job>],
    tree: bool,
) -> Result<(), CliError> {
    match session.output.format {
        Format::Table | Format::Wide if tree => session.output.list(&as_tree(jobs), columns),
        _ => session.output.list(jobs, columns),
    }
}

/// Puts every job below the newest listed job that it depends on, and indents its name.
fn as_tree(jobs: &[Job]) -> Vec<Job> {
    let listed: BTreeSet<u64> = jobs.iter().map(|job| job.id).collect();
    let mut children: BTreeMap<Option<u64>, Vec<&Job>> = BTreeMap::new();
    for job in jobs {
        let parent = job.parents.iter().filter(|id| listed.contains(id)).max();
        children.entry(parent.copied()).or_default().push(job);
    }
    let mut below = |parent, depth: usize| {
        let mut jobs = children.remove(&parent).unwrap_or_default();
        jobs.sort_by_key(|job| job.reference());
        jobs.into_iter().rev().map(move |job| (job, depth))
    };
    let (mut stack, mut rows): (Vec<_>, _) = (below(None, 0).collect(), Vec::new());
    while let Some((job, depth)) = stack.pop() {
        let indent = depth
            .min(TREE_DEPTH_MAX)
            .checked_sub(1)
            .map(|levels| "  ".repeat(levels) + "└ ");
        rows.push(Job {
            name: indent.unwrap_or_default() + &job.name,
            ..job.clone()
        });
        stack.extend(below(Some(job.id), depth + 1));
    }
    rows
}

fn query(session: &Session, args: &Ps) -> Result<JobQuery, CliError> {
    let names: Vec<&str> = args.state.iter().map(|state| state.as_str()).collect();
    let states = (!names.is_empty()).then(|| names.join(","));
    Ok(JobQuery {
        merge_repairs: None,
        ids: None,
        state: args.finished.then(resolve::finished_states).or(states),
        user: args.user.clone(),
        all_users: args.all_users.then_some(true),
        include_finished: args.all.then_some(true),
        project: args.project.clone(),
        queue: args.queue.clone(),
        image: args.image.clone(),
        tag: args.tag.clone(),
        name: args.name.clone(),
        node: args.node.clone(),
        since: session.timestamp("--since", args.since.as_deref())?,
        until: session.timestamp("--until", args.until.as_deref())?,
        conditions: conditions(args),
        limit: None,
        cursor: None,
    })
}

/// The conditions of `--where`, as the server expects them.
fn conditions(args: &Ps) -> Option<String> {
    (!args.conditions.is_empty()).then(|| args.conditions.join(","))
}

fn sample_column() -> Column<Job> {
    let sample = |job: &Job, _: &View| format::sanitize(job.entry.as_deref().unwrap_or_default());
    Column::left("sample", ColumnPriority::Wide, sample).csv_name("entry")
}

fn result_column(is_filtered: bool) -> Column<Job> {
    let priority = match is_filtered {
        true => ColumnPriority::Normal,
        false => ColumnPriority::Wide,
    };
    Column::left("result", priority, |job, _| {
        results::format_result(job).unwrap_or_default()
    })
}

fn footer(session: &Session, listed: &JobList, only_active: bool) {
    if !listed.more || session.output.is_document() {
        return;
    }
    let total = listed.active_total.filter(|_| only_active);
    let of = total.map_or_else(String::new, |total| format!(" of {total}"));
    let shown = listed.jobs.len();
    session.output.status(&format!(
        "showing the first {shown}{of}; use -n 0 for all, or filter with --since"
    ));
}

fn columns(with_owner: bool) -> Vec<Column<Job>> {
    let owner = if with_owner {
        ColumnPriority::Normal
    } else {
        ColumnPriority::Wide
    };
    vec![
        Column::right("job", ColumnPriority::Always, |job: &Job, _| {
            job.reference().to_string()
        }),
        Column::left("name", ColumnPriority::Normal, |job, _| {
            format::sanitize(&job.name)
        }),
        Column::left("state", ColumnPriority::Always, state)
            .csv("state", |job, _| job.state.as_str().into())
            .csv("exit_code", |job, _| format::or_empty(job.exit_code))
            .csv("oom_killed", |job, _| job.oom_killed.to_string()),
        Column::left("owner", owner, |job, _| format::sanitize(&job.owner)),
        Column::right("cpu", ColumnPriority::Low, |job, _| format::cpus(job.cpu)),
        Column::right("mem", ColumnPriority::Low, |job: &Job, _| {
            format::size(job.memory_bytes)
        })
        .csv("memory_bytes", |job, _| job.memory_bytes.to_string()),
        Column::right("time", ColumnPriority::Normal, |job: &Job, view| {
            seconds(job, view).map_or_else(|| "-".into(), format::duration)
        })
        .csv("time_seconds", |job, view| {
            format::or_empty(seconds(job, view))
        }),
        Column::left("image", ColumnPriority::Wide, |job, _| {
            format::sanitize(&job.image)
        }),
        Column::left("tags", ColumnPriority::Wide, |job, _| {
            format::sanitize(&job.tags.join(","))
        }),
        Column::left("project", ColumnPriority::Wide, |job, _| {
            format::sanitize(&job.project)
        }),
        Column::left("queue", ColumnPriority::Wide, |job, _| {
            format::sanitize(&job.queue)
        }),
        Column::left("submitted", ColumnPriority::Wide, |job: &Job, view| {
            format::format_time(&job.submitted_at, view)
        })
        .csv_name("submitted_at"),
        Column::left("finished", ColumnPriority::Wide, |job: &Job, view| {
            job.finished_at
                .as_deref()
                .map_or_else(String::new, |at| format::format_time(at, view))
        })
        .csv_name("finished_at"),
        Column::left("node", ColumnPriority::Normal, node_or_reason)
            .csv("node", |job, _| {
                job.node
                    .as_deref()
                    .map_or_else(String::new, format::sanitize)
            })
            .csv("reason", |job, _| {
                job.reason
                    .as_deref()
                    .map_or_else(String::new, format::sanitize)
            }),
    ]
}

fn state(job: &Job, view: &View) -> String {
    if job.state == JobState::Running && is_kept(job) {
        return format::state(JobState::Failed, " KEPT", view);
    }
    let code = match job.state {
        JobState::Failed | JobState::StartFailed | JobState::OutOfMemory => {
            job.exit_code.filter(|code| *code != 0)
        }
        _ => None,
    };
    let mut more = code.map_or_else(String::new, |code| format!(" {code}"));
    // A process of a job can be killed by the OOM killer without affecting the state of the job.
    if job.oom_killed && job.state != JobState::OutOfMemory {
        more.push_str(" OOM");
    }
    format::state(job.state, &more, view)
}

/// True if nothing of a job is left but containers that are kept for debugging.
fn is_kept(job: &Job) -> bool {
    job.kept_tasks.map(u64::from) == Some(outcome::count_tasks(job, |state| !state.is_finished()))
}

/// Returns the run time of a job, or its waiting time if it has not started.
fn seconds(job: &Job, view: &View) -> Option<u64> {
    outcome::run_seconds(job, view.now).or_else(|| {
        let is_waiting = matches!(job.state, JobState::Pending | JobState::Held);
        format::seconds_between(&job.submitted_at, None, view.now).filter(|_| is_waiting)
    })
}

/// The indices of failed tasks, if they are known and few.
fn failed_indices(group: &TaskGroup) -> String {
    let is_failure = !matches!(group.state, JobState::Succeeded | JobState::Cancelled);
    match &group.indices {
        Some(list)
            if is_failure && group.state.is_finished() && list.len() <= INDICES_BYTES_MAX =>
        {
            format!(" [{}]", format::sanitize(list))
        }
        Some(_) | None => String::new(),
    }
}

/// Formats the node of a job, or the reason why it has none.
fn node_or_reason(job: &Job, _: &View) -> String {
    // For an array in progress, the counts say more than the reason.
    if let Some(counts) = outcome::task_counts(job, failed_indices) {
        let reason = job.reason.as_deref().filter(|_| {
            job.state != JobState::Running || job.reason_code == Some(ReasonCode::Held)
        });
        let reason = reason.map(|reason| format!("; {}", format::sanitize(reason)));
        let kept = job
            .kept_tasks
            .map(|count| format!("; of the running, {count} failed and kept"));
        return format!(
            "({counts}{}{})",
            kept.unwrap_or_default(),
            reason.unwrap_or_default()
        );
    }
    match (&job.node, &job.reason) {
        (Some(node), Some(reason)) if is_kept(job) => {
            format::sanitize(&format!("{node} ({reason})"))
        }
        (Some(node), _) => format::sanitize(node),
        (None, Some(reason)) => format!("({})", format::sanitize(reason)),
        (None, None) => String::new(),
    }
}

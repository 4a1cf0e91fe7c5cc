//! `scancel`: cancel jobs, or send them a signal.

use api_types::jobs::request::{BatchCancelRequest, CancelRequest, CancelResponse, CancelResult};
use api_types::jobs::{JobRef, JobState};
use api_types::sessions::{ExecRequest, Program, SessionRequest};
use reqwest::Method;

use super::context::Context;
use super::options::{Options, Support, Syntax, invalid, items};
use super::row::{Row, Tasks};
use super::select::{Selection, active_states};
use super::state;
use super::values::Target;
use ctl::client::Request;
use ctl::error::{CliError, ErrorKind};
use ctl::limits::CANCEL_BATCH_MAX;
use ctl::output::print_stderr;
use ctl::terminal::Console;
use ctl::terminal::detach_keys::DetachKeys;

/// The options that select jobs by a value.
const NOT_EMPTY: [&str; 6] = ["account", "name", "nodelist", "partition", "state", "user"];

pub(super) const SYNTAX: Syntax = Syntax {
    usage: "scancel [OPTIONS] [JOB…]",
    tables: &[&[
        (
            Support::Works,
            &[
                "A account=",
                "b batch",
                "M cluster clusters=",
                "ctld",
                "f full",
                "me",
                "n jobname name=",
                "w nodelist=",
                "p partition=",
                "Q quiet",
                "s signal=",
                "t state=",
                "u user=",
            ],
        ),
        (Support::Ignored, &["H hurry"]),
        (
            Support::Refused("select jobs by ID, name, user, partition or state"),
            &["i interactive", "q qos=", "R reservation=", "wckey="],
        ),
    ]],
    runs_program: false,
};

pub(super) async fn run(context: &Context<'_>, options: &Options) -> Result<u8, CliError> {
    check_not_empty(options)?;
    let ids = options.args.iter().flat_map(|arg| items(arg));
    let (steps, jobs): (Vec<&str>, Vec<&str>) = ids.partition(|id| {
        id.split_once('.')
            .is_some_and(|(_, step)| step.parse::<u32>().is_ok())
    });
    let mut exit_code = 0;
    for (job, step) in steps.iter().filter_map(|id| id.split_once('.')) {
        let mut selection = Selection::of_ids(context, options, [job].into_iter())?;
        selection.states = vec![JobState::Running];
        let rows = selection
            .rows(context, selection.jobs(context).await?)
            .await?;
        if rows.is_empty() {
            return Err(CliError::failed(format!("job {job} is not running")));
        }
        exit_code |= send_signal(
            context,
            options,
            &rows,
            options.get("signal").unwrap_or("KILL"),
            Some(step),
        )
        .await?;
    }
    if steps.is_empty() || !jobs.is_empty() {
        exit_code |= run_for_jobs(context, options, jobs).await?;
    }
    Ok(exit_code)
}

async fn run_for_jobs(
    context: &Context<'_>,
    options: &Options,
    ids: Vec<&str>,
) -> Result<u8, CliError> {
    let mut selection = Selection::of_ids(context, options, ids.into_iter())?;
    let states = state::selected(options, "state")?;
    let has_filters = selection.has_filters() || states.is_some();
    if selection.targets.is_empty() && !has_filters {
        return Err(CliError::usage("no job selected").hint("name job IDs, or use --me"));
    }
    let signal = options.get("signal").map(str::to_ascii_uppercase);
    let signal = signal.as_deref().map(|name| name.trim_start_matches("SIG"));
    let selects_tasks = states.is_some() || options.has("nodelist");
    selection.states = states.unwrap_or_else(active_states);
    selection.states.retain(|state| !state.is_finished());
    // Only KILL ends a job. Other signals leave that to its processes.
    if let Some(name) = signal.filter(|name| !["KILL", "9"].contains(name)) {
        let jobs = selection.jobs(context).await?;
        let rows = selection.rows(context, jobs).await?.into_iter();
        let (rows, others): (Vec<_>, Vec<_>) =
            rows.partition(|row| matches!(row.state, JobState::Running | JobState::Stopping));
        if rows.is_empty()
            && others.iter().all(|row| state::is_pending(row.state))
            && !has_filters
            && !options.has("quiet")
        {
            return Err(CliError::failed("none of these jobs is running"));
        }
        let mut exit_code = send_signal(context, options, &rows, name, None).await?;
        // The tasks of an array that have not started need no signal.
        let is_missed = |row: &&Row| {
            !has_filters && !options.has("quiet") && !matches!(row.tasks, Tasks::Many(_))
        };
        for row in others.iter().filter(is_missed) {
            let state = notation::outcome::describe_state(row.state);
            print_stderr(&format!(
                "scancel: error: job {} {state}, and gets no signal",
                row.id()
            ));
            exit_code = 1;
        }
        return Ok(exit_code);
    }
    let targets = if !has_filters {
        selection.targets
    } else if selects_tasks || !selection.targets.is_empty() {
        let jobs = selection.jobs(context).await?;
        targets_of(&selection.rows(context, jobs).await?)
    } else {
        let jobs = selection.jobs(context).await?.into_iter().map(|job| job.id);
        jobs.map(|job| Target { job, tasks: None }).collect()
    };
    let missing = cancel(context, targets, signal).await?;
    if options.has("quiet") || missing.is_empty() {
        return Ok(0);
    }
    for id in missing {
        print_stderr(&format!(
            "scancel: error: job {id}: Invalid job id specified"
        ));
    }
    Ok(1)
}

/// An empty ID or filter, as from a variable that is not set, would select more jobs.
fn check_not_empty(options: &Options) -> Result<(), CliError> {
    if let Some(arg) = options.args.iter().find(|arg| items(arg).is_empty()) {
        return Err(invalid("jobs", arg, "a job ID such as 12"));
    }
    let is_empty = |name: &&str| options.has(name) && options.list(name).is_empty();
    match NOT_EMPTY.into_iter().find(is_empty) {
        Some(name) => Err(CliError::usage(format!("option --{name} requires a value"))),
        None => Ok(()),
    }
}

/// Runs the `scancel` inside each job, which knows its steps and its script.
async fn send_signal(
    context: &Context<'_>,
    options: &Options,
    rows: &[Row],
    name: &str,
    step: Option<&str>,
) -> Result<u8, CliError> {
    let mut argv = vec!["scancel".into(), format!("--signal={name}")];
    let recipients = options.last_of(&["batch", "full"]);
    argv.extend(recipients.map(|(option, _)| format!("--{option}")));
    let mut exit_code = 0;
    for row in rows {
        let task = match row.tasks {
            Tasks::One(index) => Some(index),
            Tasks::None | Tasks::Many(_) => row.gang().map(|_| 0),
        };
        let step = step.map(|step| format!("{}.{step}", row.number()));
        let id = JobRef {
            job: row.job.id,
            task,
        };
        if let Err(error) = execute(context, id, argv.iter().cloned().chain(step).collect()).await {
            print_stderr(&format!("scancel: error: job {id}: {}", error.message));
            exit_code = 1;
        }
    }
    Ok(exit_code)
}

async fn execute(context: &Context<'_>, id: JobRef, argv: Vec<String>) -> Result<(), CliError> {
    let request = SessionRequest::Exec(ExecRequest {
        program: Program::Argv(argv),
        env: [].into(),
        terminal: None,
    });
    let mut socket = context.client.open_session(id, None, &request).await?;
    let mut console = Console::new(&context.session.environment, DetachKeys::default());
    let end = console.relay(&mut socket).await?;
    // The signal may end the job, and with it the session, before the exit code is reported.
    match end.and_then(|end| end.exit).map(|exit| exit.code) {
        Some(1..=127) => Err(CliError::failed("the signal was not sent")),
        Some(0 | 128..) | None => Ok(()),
    }
}

/// One target for the rows of each job.
fn targets_of(rows: &[Row]) -> Vec<Target> {
    let indices = |row: &Row| match &row.tasks {
        Tasks::None => None,
        Tasks::One(index) => Some(index.to_string()),
        Tasks::Many(indices) => Some(indices.clone()),
    };
    let jobs = rows.chunk_by(|a, b| a.job.id == b.job.id).map(|rows| {
        let tasks: Option<Vec<String>> = rows.iter().map(indices).collect();
        Target {
            job: rows[0].job.id,
            tasks: tasks.map(|tasks| tasks.join(",")),
        }
    });
    jobs.collect()
}

/// Cancels jobs and tasks, and returns the IDs of the jobs that were not found.
async fn cancel(
    context: &Context<'_>,
    targets: Vec<Target>,
    signal: Option<&str>,
) -> Result<Vec<u64>, CliError> {
    let (signal, mut missing) = (signal.map(String::from), Vec::new());
    let (tasks, jobs): (Vec<_>, Vec<_>) = targets.into_iter().partition(|it| it.tasks.is_some());
    for batch in jobs.chunks(CANCEL_BATCH_MAX) {
        let body = BatchCancelRequest {
            ids: batch.iter().map(|target| target.job).collect(),
            signal: signal.clone(),
            ..BatchCancelRequest::default()
        };
        let request = Request::new(Method::POST, "/jobs:cancel").body(&body)?;
        let response: CancelResponse = context.client.request_json(&request.idempotent()).await?;
        let items = response.items.into_iter();
        missing.extend((items.filter(|it| it.result == CancelResult::NotFound)).map(|it| it.id));
    }
    for Target { job, tasks } in tasks {
        let body = CancelRequest {
            tasks,
            signal: signal.clone(),
            ..CancelRequest::default()
        };
        let request = Request::new(Method::POST, format!("/jobs/{job}/cancel")).body(&body)?;
        match context.client.execute(&request.idempotent()).await {
            Err(error) if error.kind == ErrorKind::NotFound => missing.push(job),
            result => result?,
        }
    }
    Ok(missing)
}

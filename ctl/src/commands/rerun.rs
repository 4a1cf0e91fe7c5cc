//! `rerun`: submit a job, or some of its tasks, again as a new job.

use api_types::job::{Job, JobState};
use api_types::job_request::JobRequest;

use super::submit;
use crate::args::job::{JobArgs, Rerun};
use crate::error::{CliError, ErrorKind};
use crate::output::print_stderr;
use crate::parse::selector::ALL_INDICES;
use crate::resolve;
use crate::session::Session;

/// `goctl rerun`.
///
/// # Errors
/// Returns an error if the job does not exist, a selected task has not finished, or none matches.
pub async fn rerun(session: &Session, args: Rerun) -> Result<u8, CliError> {
    let options = &args.options;
    if options.array.is_some() || options.entries.is_some() || options.from_json.is_some() {
        let hint = "select tasks as in '42_[1-5]', or use goctl submit";
        return Err(CliError::usage("a rerun cannot change the indices or entries").hint(hint));
    }
    let client = session.client()?;
    let (id, selected) = match args.job.tasks() {
        Some((job, indices)) => (job.into(), Some(indices)),
        None => (resolve::one(client, &args.job).await?, None),
    };
    let mut job = resolve::job(client, id).await?;
    let spec = job
        .spec
        .take()
        .ok_or_else(|| CliError::failed("the response contains no job request"))?;
    let mut request = JobRequest {
        hold: false,
        ..spec
    };
    request.max_running = job.array.as_ref().and_then(|array| array.max_running);
    if !options.outputs.is_empty() {
        // The old ones would overwrite the results of the old job.
        request.outputs.clear();
    }
    // The cause `node` implies it again, unless the retries are changed.
    request
        .requeue
        .take_if(|_| request.retry.as_ref().is_some_and(|it| it.contains("node")));
    // The old maximum must not reject a larger `--mem`.
    let raised = options.memory_bytes;
    request.retry_memory_max_bytes = request
        .retry_memory_max_bytes
        .map(|max| max.max(raised.unwrap_or(0)));
    select_tasks(&job, selected, &args, &mut request)?;
    check_selection(&job, &request, &args)?;
    args.options
        .apply(&mut request, &session.environment.variables)?;
    let submission = JobArgs {
        idempotency_key: args.idempotency_key,
        ..JobArgs::default()
    };
    Box::pin(submit::submit_request(
        session,
        &submission,
        &request,
        args.wait,
    ))
    .await
}

/// Restricts the request to the tasks that run again. They must have finished.
fn select_tasks(
    job: &Job,
    selected: Option<String>,
    args: &Rerun,
    request: &mut JobRequest,
) -> Result<(), CliError> {
    let id = job.reference();
    let is_gang = request.nodes.is_some();
    if is_gang && selected.is_some() {
        let message = format!("the tasks of job {id} run only together");
        let hint = format!("use goctl rerun {id}");
        return Err(CliError::usage(message).field("JOB").hint(hint));
    }
    if args.failed || args.cancelled {
        if selected.is_some() {
            return Err(
                CliError::usage("--failed and --cancelled apply to a whole job").field("JOB"),
            );
        }
        request.only_tasks = tasks_by_state(job, args)?.filter(|_| !is_gang);
        if is_gang && !job.state.is_finished() {
            return Err(unfinished(&format!("job {id}")));
        }
    } else if let Some(indices) = selected {
        if resolve::task_indices(job, &indices, |state| !state.is_finished())
            .next()
            .is_some()
        {
            return Err(unfinished(&format!("a selected task of job {id}")));
        }
        request.only_tasks = Some(indices);
    } else if !job.state.is_finished() {
        return Err(unfinished(&format!("job {id}")));
    }
    Ok(())
}

/// Rejects tasks whose dependency would fail again, and warns of tasks that are left out.
fn check_selection(job: &Job, request: &JobRequest, args: &Rerun) -> Result<(), CliError> {
    let id = job.id;
    let has = |wanted: JobState, list: &str| match job.array {
        Some(_) => resolve::task_indices(job, list, |state| state == wanted)
            .next()
            .is_some(),
        None => job.state == wanted,
    };
    let selected = request.only_tasks.as_deref().unwrap_or(ALL_INDICES);
    if has(JobState::DependencyFailed, selected) && args.options.dependency.is_empty() {
        let message = format!("the dependency of job {id} has failed, and would fail again");
        let hint = "name the job that replaces its parent, as in -d afterok:JOB, or use -d none";
        return Err(CliError::usage(message).field("--dependency").hint(hint));
    }
    let is_partial = request.only_tasks.is_some() && args.failed && !args.cancelled;
    if is_partial && has(JobState::Cancelled, ALL_INDICES) {
        print_stderr("warning: cancelled tasks are left out; to run them, use --cancelled");
    }
    Ok(())
}

/// The indices of the failed or cancelled tasks; `None` for a plain job in such a state.
fn tasks_by_state(job: &Job, args: &Rerun) -> Result<Option<String>, CliError> {
    let matches = |state: JobState| match state {
        JobState::Succeeded => false,
        JobState::Cancelled => args.cancelled,
        other => args.failed && other.is_finished(),
    };
    let groups = job.array.iter().flat_map(|array| &array.states);
    let indices: Vec<&str> = groups
        .filter(|group| matches(group.state))
        .filter_map(|group| group.indices.as_deref())
        .collect();
    match &job.array {
        Some(_) if !indices.is_empty() => Ok(Some(indices.join(","))),
        None if matches(job.state) => Ok(None),
        Some(_) | None => {
            let kind = if args.failed { "failed" } else { "cancelled" };
            let message = format!("job {} has no {kind} tasks", job.id);
            Err(CliError::new(ErrorKind::Conflict, message)
                .hint(format!("see goctl show {}", job.id)))
        }
    }
}

fn unfinished(what: &str) -> CliError {
    CliError::new(ErrorKind::Conflict, format!("{what} has not finished"))
        .hint("wait for it, or cancel it first")
}

//! `hold`, `release`, `update`, `suspend`, `resume` and `requeue`: change active jobs.

use api_types::jobs::update::{
    ControlRequest, UpdateRequest, UpdateResponse, UpdateResult, UpdatedJob,
};
use reqwest::Method;

use crate::args::jobs::{ActiveJobs, RunningJobs, Update};
use crate::client::Request;
use crate::error::{CliError, ErrorKind};
use crate::limits::{CANCEL_BATCH_MAX, EDIT_BATCH_MAX};
use crate::output::format;
use crate::resolve::{self, Scope};
use crate::session::Session;

/// `goctl hold` and `goctl release`.
///
/// # Errors
/// Returns an error if a job selected by ID cannot be changed.
pub async fn hold(session: &Session, args: &ActiveJobs, hold: bool) -> Result<(), CliError> {
    let change = UpdateRequest {
        hold: Some(hold),
        ..UpdateRequest::default()
    };
    send(
        session,
        args,
        change,
        if hold { "held" } else { "released" },
    )
    .await
}

/// `goctl update`.
///
/// # Errors
/// Returns an error if a job selected by ID cannot be changed.
pub async fn update(session: &Session, args: &Update) -> Result<(), CliError> {
    let change = UpdateRequest {
        max_running: args.max_running,
        time_limit_seconds: args.time,
        nice: args.nice,
        queue: args.queue.clone(),
        tags: (args.no_tags || !args.tags.is_empty()).then(|| args.tags.clone()),
        ..UpdateRequest::default()
    };
    if change == UpdateRequest::default() {
        return Err(CliError::usage("no option given")
            .field("--time")
            .hint("use --time, --nice, --queue, --tag, --no-tags or --max-running"));
    }
    send(session, &args.selected, change, "updated").await
}

/// `goctl suspend`, `goctl resume` and `goctl requeue`. `verb` is the name of the command.
///
/// # Errors
/// Returns an error if a job selected by ID cannot be changed, or if none can.
pub async fn control(
    session: &Session,
    args: &RunningJobs,
    verb: &str,
    done: &str,
) -> Result<(), CliError> {
    let client = session.client()?;
    let (selected, tasks) = resolve::jobs_and_tasks(client, args.jobs.concat()).await?;
    let whole = selected
        .chunks(CANCEL_BATCH_MAX)
        .map(|batch| ControlRequest {
            ids: batch.iter().map(|job| job.id.job).collect(),
            tasks: None,
        });
    let partial = tasks.into_iter().map(|(job, list)| ControlRequest {
        ids: vec![job],
        tasks: Some(list),
    });
    let (mut items, mut required) = (Vec::new(), selected.iter().map(|job| job.by_number));
    for body in whole.chain(partial).collect::<Vec<_>>() {
        let request = Request::new(Method::POST, format!("/jobs:{verb}")).body(&body)?;
        // A repeated requeue could stop the next attempt.
        let request = if verb == "requeue" {
            request
        } else {
            request.idempotent()
        };
        let response: UpdateResponse = client.request_json(&request).await?;
        items.extend(response.items.into_iter().map(|job| Item {
            name: format::job_or_tasks(job.id, body.tasks.as_deref()),
            is_required: required.next().unwrap_or(true),
            job,
        }));
    }
    report(session, &items, done, verb == "resume")
}

/// The result for one job.
struct Item {
    job: UpdatedJob,
    /// The job or its tasks, as a selector.
    name: String,
    /// True if it was selected by ID.
    is_required: bool,
}

/// Changes the jobs. Fails if a job selected by ID cannot be changed, or if none can.
async fn send(
    session: &Session,
    args: &ActiveJobs,
    mut change: UpdateRequest,
    done: &str,
) -> Result<(), CliError> {
    let selectors = args.jobs.concat();
    if selectors.iter().any(|selector| selector.tasks().is_some()) {
        return Err(whole_jobs_only());
    }
    let client = session.client()?;
    let selected = resolve::jobs(client, &selectors, &Scope::active())
        .await?
        .jobs;
    if selected.iter().any(|job| job.id.task.is_some()) {
        return Err(whole_jobs_only());
    }
    let mut items = Vec::new();
    let batch_max = change.hold.map_or(EDIT_BATCH_MAX, |_| CANCEL_BATCH_MAX);
    for batch in selected.chunks(batch_max) {
        change.ids = batch.iter().map(|job| job.id.job).collect();
        let request = Request::new(Method::POST, "/jobs:update").body(&change)?;
        let response: UpdateResponse = client.request_json(&request.idempotent()).await?;
        items.extend(
            response
                .items
                .into_iter()
                .zip(batch)
                .map(|(job, selected)| Item {
                    name: job.id.to_string(),
                    is_required: selected.by_number,
                    job,
                }),
        );
    }
    report(session, &items, done, false)
}

/// Prints the changed jobs. Fails if the change of a job was denied, if a job selected by ID is
/// unchanged, or if all are.
fn report(session: &Session, items: &[Item], done: &str, resumes: bool) -> Result<(), CliError> {
    if items.is_empty() {
        session.output.status("no matching jobs");
    }
    let updated = || {
        items
            .iter()
            .filter(|item| item.job.result == UpdateResult::Updated)
    };
    let jobs: Vec<_> = items.iter().map(|item| &item.job).collect();
    session.output.print_one(&jobs, |_| {
        updated()
            .map(|item| format!("job {}: {done}\n", item.name))
            .collect()
    })?;
    let none_updated = updated().next().is_none();
    let mut required = items
        .iter()
        .filter(|item| item.is_required || none_updated || item.job.result == UpdateResult::Denied);
    required.try_for_each(|item| check(item, resumes))
}

fn whole_jobs_only() -> CliError {
    CliError::usage("single tasks cannot be held, released or updated")
        .field("JOB")
        .hint("name the whole job")
}

fn check(item: &Item, resumes: bool) -> Result<(), CliError> {
    let (id, job) = (&item.name, item.job.id);
    let (kind, problem, hint) = match item.job.result {
        UpdateResult::Updated => return Ok(()),
        UpdateResult::Denied => {
            let reason = format::sanitize(item.job.message.as_deref().unwrap_or_default());
            let message = format!("job {id} is unchanged: {reason}");
            return Err(CliError::new(ErrorKind::Forbidden, message));
        }
        UpdateResult::NotRunning if resumes => (
            ErrorKind::Conflict,
            "is not running",
            &*format!("for a whole array: goctl resume {job}; if it is held: goctl release {job}"),
        ),
        UpdateResult::NotRunning => (
            ErrorKind::Conflict,
            "is not running",
            &*format!("if it has finished, use goctl rerun; if it is pending: goctl hold {job}"),
        ),
        UpdateResult::NotFound => (
            ErrorKind::NotFound,
            "has finished or was not found",
            "your jobs: goctl ps -a",
        ),
        UpdateResult::NotPending => (
            ErrorKind::Conflict,
            "has already started",
            "to stop it: goctl cancel",
        ),
        UpdateResult::NotArray => (
            ErrorKind::Conflict,
            "is not an array",
            "--max-running applies only to arrays",
        ),
        UpdateResult::HeldByOther => (
            ErrorKind::Forbidden,
            "is held by another user",
            "goctl show names who can release it",
        ),
    };
    Err(CliError::new(kind, format!("job {id} {problem}")).hint(hint))
}

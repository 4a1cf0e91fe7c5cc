//! `hold`, `release` and `update`: change active jobs.

use api_types::job_update::{UpdateRequest, UpdateResponse, UpdateResult};
use reqwest::Method;

use crate::args::jobs::{ActiveJobs, Update};
use crate::client::Request;
use crate::error::{CliError, ErrorKind};
use crate::limits::CANCEL_BATCH_MAX;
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
        max_running: Some(args.max_running),
        ..UpdateRequest::default()
    };
    send(session, &args.selected, change, "updated").await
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
    for batch in selected.chunks(CANCEL_BATCH_MAX) {
        change.ids = batch.iter().map(|job| job.id.job).collect();
        let request = Request::new(Method::POST, "/jobs:update").body(&change)?;
        let response: UpdateResponse = client.request_json(&request.idempotent()).await?;
        items.extend(response.items);
    }
    if items.is_empty() {
        session.output.status("no matching jobs");
    }
    let updated = || {
        items
            .iter()
            .filter(|item| item.result == UpdateResult::Updated)
    };
    session.output.print_one(&items, |_| {
        updated()
            .map(|item| format!("job {}: {done}\n", item.id))
            .collect()
    })?;
    let none_updated = updated().next().is_none();
    let mut required = items
        .iter()
        .zip(&selected)
        .filter(|(_, job)| job.by_number || none_updated);
    required.try_for_each(|(item, _)| check(item.id, item.result))
}

fn whole_jobs_only() -> CliError {
    CliError::usage("single tasks cannot be held, released or updated")
        .field("JOB")
        .hint("name the whole job")
}

fn check(id: u64, result: UpdateResult) -> Result<(), CliError> {
    let (kind, problem, hint) = match result {
        UpdateResult::Updated => return Ok(()),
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

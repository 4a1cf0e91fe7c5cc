//! Waits until a job can be entered, or explains why it cannot, before a command or `ssh` tries.

use api_types::jobs::{Job, JobRef, JobState};
use tokio::time::sleep;

use crate::client::Client;
use crate::commands::jobs::{outcome, wait};
use crate::commands::scheduling::pending;
use crate::error::{CliError, ErrorKind};
use crate::limits::{POLL_INTERVAL_MAX, POLL_INTERVAL_MIN};
use crate::resolve;
use crate::session::Session;

/// The interval between polls is this part of the time that the job has waited.
const POLL_INTERVAL_DIVISOR: u32 = 20;

/// Checks that `id` is one task that runs.
///
/// # Errors
/// Returns the reason if it is not, with what to do instead.
pub(in crate::commands) async fn check(client: &Client, id: JobRef) -> Result<(), CliError> {
    let mut job = resolve::job(client, id).await?;
    let task = id.task.or_else(|| job.full_request()?.program_task());
    if task != id.task {
        job = resolve::job(client, JobRef { task, ..id }).await?;
    }
    require_started(&job, id, &list_command(id))?;
    let hint = match job.state {
        JobState::Running | JobState::Stopping => return Ok(()),
        JobState::Suspended => format!("resume it first: goctl resume {id}"),
        _ => format!("goctl show {id} says what it waits for"),
    };
    let message = format!("job {id} {}", outcome::describe_state(job.state));
    Err(CliError::new(ErrorKind::Conflict, message).hint(hint))
}

/// Like [`check`], but waits for the start. `files_command` is suggested if the job has finished.
pub(super) async fn wait_running(
    session: &Session,
    id: JobRef,
    files_command: &str,
) -> Result<(), CliError> {
    let client = session.client()?;
    let mut job = resolve::job(client, id).await?;
    if is_waiting(&job) && (job.array.is_none() || id.task.is_some()) {
        session
            .output
            .status(&format!("waiting for job {id} to start"));
        job = tokio::select! {
            job = client.with_timeout(until_started(client, id)) => job?,
            error = pending::explain(session, client, id) => return Err(error),
        };
    }
    require_started(&job, id, files_command)
}

/// Waits until a job runs or has finished.
pub async fn until_started(client: &Client, id: JobRef) -> Result<Job, CliError> {
    let started = tokio::time::Instant::now();
    loop {
        let job = wait::poll_job(client, id, 0).await?;
        if !is_waiting(&job) {
            return Ok(job);
        }
        let pause = started.elapsed() / POLL_INTERVAL_DIVISOR;
        sleep(pause.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
    }
}

/// The command that lists the files of a job.
pub(super) fn list_command(id: JobRef) -> String {
    format!("goctl files ls {id}")
}

fn is_waiting(job: &Job) -> bool {
    [JobState::Pending, JobState::Held, JobState::Starting].contains(&job.state)
}

fn require_started(job: &Job, id: JobRef, files_command: &str) -> Result<(), CliError> {
    let conflict = |message| CliError::new(ErrorKind::Conflict, message);
    if job.array.is_some() && id.task.is_none() {
        let hint = format!("name one of its tasks as {id}_INDEX; goctl show {id} lists them");
        return Err(conflict(format!("job {id} is an array")).hint(hint));
    }
    if job.state.is_finished() {
        let hint = format!("only running jobs can be entered; its files: {files_command}");
        return Err(conflict(outcome::describe(job)).hint(hint));
    }
    if job.attempts.is_empty() {
        let hint = format!("goctl why {id} shows what it waits for");
        return Err(conflict(format!("job {id} has not started")).hint(hint));
    }
    Ok(())
}

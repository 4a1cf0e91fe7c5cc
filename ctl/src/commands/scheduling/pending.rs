//! Explains why a job has not started yet, or is kept after its failure.

use api_types::jobs::{Job, JobRef, JobState, ReasonCode};
use api_types::scheduling::why::Explanation;
use reqwest::Method;

use crate::client::{Client, Request};
use crate::commands::jobs::outcome;
use crate::error::CliError;
use crate::limits::{PENDING_CHECK_DELAY, PENDING_CHECK_MAX, WARNING_TIMEOUT};
use crate::output::{format, print_stderr};
use crate::resolve;
use crate::session::Session;

/// Prints why a job is pending, and again when the reason changes. If the job can never start,
/// returns the reason; otherwise never returns. The caller calls [`cancel`] only after it has
/// stopped waiting for the job, whose end would otherwise hide the reason.
pub async fn explain(session: &Session, client: &Client, id: JobRef) -> CliError {
    let mut pause = PENDING_CHECK_DELAY;
    let mut reported = String::new();
    loop {
        tokio::time::sleep(pause).await;
        // The caller also polls the job and reports unreachable heads.
        let Ok(job) = resolve::job(client, id).await else {
            continue;
        };
        if let Some(error) = unsatisfiable(&job) {
            return error;
        }
        let is_debugged = job.full_request().is_some_and(|request| request.debug);
        let build = match job
            .environment_build
            .filter(|_| job.reason_code == Some(ReasonCode::Dependency))
        {
            Some(build) => Box::pin(resolve::job(client, build.into()))
                .await
                .ok()
                .filter(|build| !build.state.is_finished()),
            None => None,
        };
        let cause = match job.state {
            _ if build.is_some() => build.map(|Job { id, .. }| {
                format!("waits for its packages; to see the progress: goctl logs -f {id}")
            }),
            JobState::Running if is_debugged => job.kept_tasks.and_then(|count| match job.array {
                Some(_) => Some(format!(
                    "keeps {count} of its tasks after a failure: goctl show {id}"
                )),
                None => job
                    .reason
                    .map(|reason| format!("{reason}; to end it: goctl cancel {id}")),
            }),
            // A job of lower priority is briefly pending on every cluster.
            JobState::Pending | JobState::Starting if pause == PENDING_CHECK_DELAY => {
                let reason = job
                    .reason
                    .filter(|_| job.reason_code != Some(ReasonCode::Priority));
                reason.map(|reason| pending(id, &reason))
            }
            JobState::Pending | JobState::Held => job.reason.map(|reason| pending(id, &reason)),
            JobState::Starting => {
                Some("is starting; fetching its image or inputs may take a while".into())
            }
            _ => std::future::pending().await,
        };
        if let Some(cause) = cause.filter(|cause| *cause != reported) {
            session
                .output
                .status(&format::sanitize(&format!("job {id} {cause}")));
            reported = cause;
            let waits_for_gap = matches!(
                job.reason_code,
                Some(ReasonCode::Priority | ReasonCode::Reservation)
            );
            if waits_for_gap && let Some(advice) = Box::pin(shorter_time(client, id)).await {
                session.output.status(&format!("  hint: {advice}"));
            }
        }
        pause = (pause * 2).min(if is_debugged {
            2 * PENDING_CHECK_DELAY
        } else {
            PENDING_CHECK_MAX
        });
    }
}

/// Says with which time limit backfill would start a job sooner, if there is one.
async fn shorter_time(client: &Client, id: JobRef) -> Option<String> {
    let explanation: Explanation = client
        .request_json(&Request::get(format!("/jobs/{id}/why")))
        .await
        .ok()?;
    let suggestion = explanation
        .suggestion
        .filter(|it| it.time_limit_seconds.is_some())?;
    Some(notation::why::advice(&suggestion, Some(id.job)))
}

fn pending(id: JobRef, reason: &str) -> String {
    format!("is pending: {reason} (see goctl why {id})")
}

/// Prints the size of a new array, and warns if a new job can never start. Skipped with `--quiet`,
/// which saves a request per job in loops.
pub async fn report_submitted(session: &Session, client: &Client, id: JobRef) {
    if session.output.quiet {
        return;
    }
    // The job is already stored, so the warning must not delay the command for long.
    let lookup = tokio::time::timeout(WARNING_TIMEOUT, resolve::job(client, id));
    let Ok(Ok(job)) = lookup.await else { return };
    if let Some(array) = job.array.as_ref().filter(|_| !session.output.is_document()) {
        session.output.status(&format!("  tasks: {}", array.count));
    }
    if job.state == JobState::DependencyFailed {
        print_stderr(&format!("warning: {}", outcome::describe(&job)));
    } else if let Some(error) = unsatisfiable(&job) {
        print_stderr(&format!("warning: {}", error.message));
    }
}

/// Cancels a new job if it can never start, and returns the reason.
pub async fn cancel_if_unsatisfiable(client: &Client, id: JobRef) -> Option<CliError> {
    let lookup = tokio::time::timeout(WARNING_TIMEOUT, resolve::job(client, id));
    let error = unsatisfiable(&lookup.await.ok()?.ok()?)?;
    Some(cancel(client, id, error).await)
}

/// Returns an error with the reason if a job can never start.
fn unsatisfiable(job: &Job) -> Option<CliError> {
    if job.reason_code != Some(ReasonCode::Unsatisfiable) || job.started_at.is_some() {
        return None;
    }
    let reason = job
        .reason
        .as_deref()
        .unwrap_or("it requests more resources than the cluster has");
    let message = format!(
        "job {} can never start: {}",
        job.id,
        format::sanitize(reason)
    );
    let hint = if reason.contains("has no image") {
        "name one with --image, for example --image debian:12"
    } else {
        "available resources: goctl nodes, goctl quota"
    };
    Some(CliError::failed(message).hint(hint))
}

/// Cancels a job that can never start, and adds the result to the error.
pub async fn cancel(client: &Client, id: JobRef, mut error: CliError) -> CliError {
    let cancel = Request::new(Method::POST, format!("/jobs/{id}/cancel")).idempotent();
    let more = match client.execute(&cancel).await {
        Ok(()) => "it was cancelled".to_owned(),
        Err(cause) => format!("it could not be cancelled: {}", cause.message),
    };
    error.message = format!("{}; {more}", error.message);
    error
}

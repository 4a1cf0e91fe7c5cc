//! `rerun`: submit a job, or some of its tasks, again as a new job.

use api_types::jobs::{JobRef, JobState};
use notation::rerun::{self, Refusal, Selection};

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
    if options.has("array") || options.touches("entries") {
        let hint = "select tasks as in '42_[1-5]', or use goctl submit";
        return Err(CliError::usage("a rerun cannot change the indices or entries").hint(hint));
    }
    let client = session.client()?;
    let (id, selected) = match args.job.tasks() {
        Some((job, indices)) => (job.into(), Some(indices)),
        None => (resolve::one(client, &args.job).await?, None),
    };
    let job = resolve::job(client, id).await?;
    let selection = Selection {
        tasks: selected,
        failed: args.failed,
        cancelled: args.cancelled,
    };
    let refused = |refusal| refused(refusal, id);
    let mut request = rerun::request(&job, &selection).map_err(refused)?;
    if options.has("upload") {
        request.uploads.clear();
    }
    if options.has("output") {
        // The old ones would overwrite the results of the old job.
        request.outputs.clear();
    }
    // The old maximum must not reject a larger `--mem`.
    let raised = options.value("mem").and_then(serde_json::Value::as_u64);
    request.retry_memory_max_bytes = request
        .retry_memory_max_bytes
        .map(|max| max.max(raised.unwrap_or(0)));
    if !options.has("dependency") {
        rerun::check_dependency(&job, &request).map_err(refused)?;
    }
    let is_partial = request.only_tasks.is_some() && args.failed && !args.cancelled;
    if is_partial && rerun::has_tasks(&job, JobState::Cancelled, ALL_INDICES) {
        print_stderr("warning: cancelled tasks are left out; to run them, use --cancelled");
    }
    args.options.apply(&mut request, &session.environment)?;
    let submission = JobArgs {
        idempotency_key: args.idempotency_key,
        ..JobArgs::default()
    };
    Box::pin(submit::submit_request(
        session,
        &submission,
        request,
        args.wait,
        &args.results.download,
    ))
    .await
}

fn refused(refusal: Refusal, id: JobRef) -> CliError {
    let message = refusal.message(id);
    match refusal {
        Refusal::NoRequest => CliError::failed(message),
        Refusal::PartOfGang => CliError::usage(message)
            .field("JOB")
            .hint(format!("use goctl rerun {id}")),
        Refusal::IndicesAndStates => CliError::usage(message).field("JOB"),
        Refusal::Unfinished | Refusal::UnfinishedTask => {
            CliError::new(ErrorKind::Conflict, message).hint("wait for it, or cancel it first")
        }
        Refusal::NoTasks(_) => {
            CliError::new(ErrorKind::Conflict, message).hint(format!("see goctl show {}", id.job))
        }
        Refusal::DependencyFailed => CliError::usage(message)
            .field("--dependency")
            .hint("name the job that replaces its parent, as in -d afterok:JOB, or use -d none"),
    }
}

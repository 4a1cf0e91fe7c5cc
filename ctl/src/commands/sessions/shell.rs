//! `shell`: submit an interactive job, wait until it runs, and attach to it.

use api_types::jobs::JobRef;
use api_types::jobs::request::JobRequest;
use api_types::sessions::AttachRequest;
use api_types::sessions::terminal::JobTerminal;
use notation::job::{Program, build_request};

use super::attach::Attachment;
use super::enter::until_started;
use crate::args::interactive::Shell;
use crate::args::job::JobArgs;
use crate::commands::jobs::submit;
use crate::commands::scheduling::pending;
use crate::error::CliError;
use crate::session::Session;
use crate::terminal::detach_keys::DetachKeys;
use crate::terminal::{Signals, window_size};

/// `goctl shell`. Returns the exit code of the shell, or 0 after the detach keys.
///
/// # Errors
/// Returns an error if the job is rejected, or cannot be reached for a long time.
pub async fn shell(session: &Session, args: Shell) -> Result<u8, CliError> {
    let environment = &session.environment;
    let program = Program::Argv(args.argv);
    let mut request = build_request(program, &args.options, false, environment)?;
    add_terminal(session, &mut request, args.detach_timeout_seconds);
    crate::upload::attach(session, &mut request, &[]).await?;
    let submitted = submit::send(session.client()?, &JobArgs::default(), &request, true).await?;
    let (id, signals) = (JobRef::from(submitted.id), Signals::new()?);
    session.output.status(&format!("job {id} submitted"));
    let first = JobRef {
        task: request.program_task(),
        ..id
    };
    Box::pin(enter(session, first, args.detach.detach_keys, signals)).await
}

/// Gives a job a terminal like the local one.
pub fn add_terminal(
    session: &Session,
    request: &mut JobRequest,
    detach_timeout_seconds: Option<u64>,
) {
    let size = window_size();
    request.terminal = Some(JobTerminal {
        rows: Some(size.rows),
        columns: Some(size.columns),
        detach_timeout_seconds,
    });
    if let Some(name) = session.environment.get("TERM") {
        request.env.entry("TERM".into()).or_insert(name.into());
    }
}

/// Attaches to a new job once it runs. A signal before that cancels it.
pub async fn enter(
    session: &Session,
    id: JobRef,
    detach_keys: DetachKeys,
    mut signals: Signals,
) -> Result<u8, CliError> {
    let client = session.client()?;
    let job = tokio::select! {
        job = client.with_timeout(until_started(client, id)) => {
            job.map_err(|error| error.hint(format!("to cancel the job: goctl cancel {id}")))?
        }
        error = pending::explain(session, client, id) => {
            return Err(pending::cancel(client, id, error).await);
        }
        _ = signals.next() => return Err(submit::cancel(client, id).await),
    };
    let from_start = AttachRequest {
        stdout_offset: Some(0),
        stderr_offset: Some(0),
    };
    let attachment = Attachment::new(session, &job, from_start)?;
    Box::pin(attachment.run(None, detach_keys, &mut signals)).await
}

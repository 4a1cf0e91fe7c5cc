//! Explains why a job cannot be entered, before a command or `ssh` tries it.

use api_types::jobs::JobRef;

use crate::client::Client;
use crate::commands::jobs::outcome;
use crate::error::{CliError, ErrorKind};
use crate::resolve;

/// Checks that `id` is one task that has started and not finished.
///
/// # Errors
/// Returns the reason if it is not, with what to do instead.
pub(in crate::commands) async fn check(client: &Client, id: JobRef) -> Result<(), CliError> {
    let job = resolve::job(client, id).await?;
    let conflict = |message| CliError::new(ErrorKind::Conflict, message);
    if job.array.is_some() && id.task.is_none() {
        let hint = format!("name one of its tasks as {id}_INDEX; goctl show {id} lists them");
        return Err(conflict(format!("job {id} is an array")).hint(hint));
    }
    if job.state.is_finished() {
        let hint = format!("only running jobs can be entered; its files: goctl files ls {id}");
        return Err(conflict(outcome::describe(&job)).hint(hint));
    }
    if job.attempts.is_empty() {
        let hint = format!("goctl why {id} shows what it waits for");
        return Err(conflict(format!("job {id} has not started")).hint(hint));
    }
    Ok(())
}

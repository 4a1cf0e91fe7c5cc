//! Describes how a job finished, in words and as an exit code.

use api_types::jobs::{Job, JobState};

pub use notation::outcome::*;

/// The exit code of goctl for a finished job: that of the job itself, if it has a meaningful one;
/// `cli_error` if the cluster failed, not the job.
///
/// An array that has `failed` exits as the states of its failed tasks say. Its own exit code cannot
/// tell the signal that has stopped a task from the failure of another, so it counts last.
pub fn exit_code(job: &Job, cli_error: u8) -> u8 {
    let groups = job.array.iter().flat_map(|array| &array.states);
    let causes = groups
        .map(|group| group.state)
        .filter(|state| job.state == JobState::Failed && has_failed(*state));
    let worst = causes.max_by_key(|state| {
        let code = code_of_state(job, *state, cli_error);
        (code.is_none(), *state == JobState::TimedOut, code)
    });
    code_of_state(job, worst.unwrap_or(job.state), cli_error).unwrap_or(cli_error)
}

/// The exit code for a job in this state; `None` if the cluster has failed.
fn code_of_state(job: &Job, state: JobState, cli_error: u8) -> Option<u8> {
    let own = job
        .exit_code
        .and_then(|code| u8::try_from(code).ok())
        .filter(|code| *code != 0);
    let own = own.or(job.signal.map(|signal| signal.saturating_add(128)));
    Some(match state {
        JobState::Succeeded => 0,
        JobState::Failed => own.unwrap_or(1),
        JobState::OutOfMemory => own.unwrap_or(137),
        // Like timeout(1), whichever signal stopped the job.
        JobState::TimedOut => 124,
        JobState::StartFailed => own.unwrap_or(126),
        // Its handler has exited with 0, or it is an array, which has no code of cancelled tasks.
        JobState::Cancelled
            if job.exit_code == Some(0) || job.array.is_some() && job.started_at.is_some() =>
        {
            own.unwrap_or(143)
        }
        JobState::Cancelled => own.unwrap_or(cli_error),
        JobState::OutputLimitExceeded | JobState::DiskLimitExceeded => own.unwrap_or(153),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;

//! Describes how a job finished, in words and as an exit code.

use api_types::jobs::{Job, JobState};

pub use notation::outcome::*;

/// The exit code of goctl for a finished job: that of the job itself, if it has a meaningful one;
/// `cli_error` if the cluster failed, not the job.
pub fn exit_code(job: &Job, cli_error: u8) -> u8 {
    let own = job
        .exit_code
        .and_then(|code| u8::try_from(code).ok())
        .filter(|code| *code != 0);
    let own = own.or(job.signal.map(|signal| signal.saturating_add(128)));
    match job.state {
        JobState::Succeeded => 0,
        JobState::Failed => own.unwrap_or(1),
        JobState::OutOfMemory => own.unwrap_or(137),
        // Like timeout(1), whichever signal stopped the job.
        JobState::TimedOut => 124,
        JobState::StartFailed => own.unwrap_or(126),
        JobState::Cancelled => own.unwrap_or(cli_error),
        JobState::OutputLimitExceeded | JobState::DiskLimitExceeded => own.unwrap_or(153),
        _ => cli_error,
    }
}

#[cfg(test)]
mod tests;

//! The line of `show` about the container of a job.

use api_types::jobs::Job;

use crate::output::format;

/// Says whether the last attempt used a warm container, and if it could not, why.
pub(super) fn describe(job: &Job) -> Option<String> {
    let attempt = job.attempts.last()?;
    match &attempt.fresh_reason {
        Some(reason) => Some(format!("fresh, because {}", format::sanitize(reason))),
        None => attempt.warm.then(|| "warm".into()),
    }
}

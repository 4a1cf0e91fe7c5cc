//! Converts what was changed about a running attempt.

use api_types::job::{Job, JobState};
use model::attempt::Attempt;
use model::spec::JobSpec;
use model::{Millis, Timestamp};

/// Adds the suspension and the extension of the current attempt.
pub(super) fn with_control(job: Job, spec: &JobSpec, attempt: &Attempt, now: Timestamp) -> Job {
    let Some(control) = &attempt.control else {
        return job;
    };
    let reason = match (attempt.requeued_by(), attempt.suspension()) {
        (Some(user), _) if job.cancel.is_none() => Some(format!("requeued by {user}")),
        _ if job.state == JobState::Stopping => None,
        (_, None) => None,
        (_, Some(suspension)) if suspension.resuming => Some(format!(
            "resumes when {} cpu are free on its node",
            spec.resources.cpu
        )),
        (_, Some(suspension)) => Some(match (suspension.frozen_at, suspension.max_length) {
            (None, _) => format!("being suspended by {}", suspension.by),
            (Some(_), None) => format!("suspended by {}", suspension.by),
            (Some(at), Some(max)) => {
                let minutes = at.plus(max).since(now).0.div_ceil(60_000);
                format!(
                    "suspended by {}, for at most {minutes} more min",
                    suspension.by
                )
            }
        }),
    };
    Job {
        time_limit_seconds: attempt.time_limit(spec).map(|limit| limit.0.div_ceil(1000)),
        suspended_seconds: suspended_seconds(attempt.suspended_for(now)),
        reason: job.reason.or(reason),
        message: (!control.message.is_empty()).then(|| control.message.clone()),
        ..job
    }
}

/// `None` if the attempt was never suspended.
pub(super) fn suspended_seconds(time: Millis) -> Option<u64> {
    (time > Millis(0)).then_some(time.0 / 1000)
}

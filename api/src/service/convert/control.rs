//! Converts what was changed about an attempt while it ran.

use api_types::jobs::{Job, JobState};
use model::jobs::attempt::{Attempt, AttemptResult, Outcome};
use model::jobs::spec::JobSpec;
use model::{Millis, Timestamp};

/// An attempt that ends at most this long before its warning signal is due may have received it.
const WARNING_MARGIN: Millis = Millis::seconds(2);

/// Adds the suspension and the extension of the current attempt.
pub(super) fn with_control(job: Job, spec: &JobSpec, attempt: &Attempt, now: Timestamp) -> Job {
    let Some(control) = &attempt.control else {
        return job;
    };
    let reason = match (attempt.stop(), attempt.suspension()) {
        (Some(stop), _) if job.cancel.is_none() => Some(stop.reason.to_string()),
        _ if job.state == JobState::Stopping => None,
        (_, None) => None,
        (_, Some(suspension)) if suspension.resuming => Some(format!(
            "resumes when {} cpu are free on its node",
            attempt.whole_node.unwrap_or(spec.resources).cpu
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
        idle_since: control.idle.since.map(super::time),
        reason: job.reason.or(reason),
        message: (!control.message.is_empty()).then(|| control.message.clone()),
        ..job
    }
}

/// Adds the extension of the last attempt of a finished task, and explains an end by the warning
/// signal.
pub(super) fn with_last_attempt(mut job: Job, spec: &JobSpec, last: &AttemptResult) -> Job {
    let Some(limit) = spec.time_limit.map(|limit| limit.plus(last.extension)) else {
        return job;
    };
    job.time_limit_seconds = Some(limit.0.div_ceil(1000));
    let warning = spec.warning_signal.filter(|warning| {
        let number = warning.signal.number();
        last.outcome == Outcome::Failed
            && (last.exit.signal == Some(number) || last.exit.code == Some(128 + i32::from(number)))
            && last.elapsed().plus(warning.before).plus(WARNING_MARGIN) >= limit
    });
    if let Some(warning) = warning {
        let name = warning.signal.as_str();
        let text = format!("ended by {name}, the warning of its time limit (--signal {warning})");
        let own = job.message.map(|own| format!("{own}; "));
        job.message = Some(own.unwrap_or_default() + &text);
    }
    job
}

/// `None` if the attempt was never suspended.
pub(super) fn suspended_seconds(time: Millis) -> Option<u64> {
    (time > Millis(0)).then_some(time.0 / 1000)
}

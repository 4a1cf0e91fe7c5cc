//! Describes how a job finished, in words and as an exit code.

use api_types::job::{Job, JobState, TaskGroup};
use jiff::Timestamp;

use crate::output::format;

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

/// Describes exit code, signal and memory; `None` for a plain success.
pub fn describe_exit(
    state: JobState,
    code: Option<i32>,
    signal: Option<u8>,
    oom: bool,
) -> Option<String> {
    let mut parts = Vec::new();
    match (signal, code) {
        (Some(signal), _) => parts.push(format!("signal {signal}")),
        (None, Some(code)) if code != 0 || state != JobState::Succeeded => {
            parts.push(format!("exit code {code}"));
        }
        (None, Some(_) | None) => {}
    }
    match (oom, state) {
        (true, JobState::Succeeded) => {
            parts.push("a process was killed by the OOM killer (see --mem)".into());
        }
        (true, _) => parts.push("out of memory".into()),
        (false, _) => {}
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Describes a finished job in a line: `job 12 "align" failed after 03:10 on node-3: exit code 3`.
pub fn describe(job: &Job) -> String {
    let mut text = format!(
        "job {} \"{}\" {}",
        job.reference(),
        format::sanitize(&job.name),
        describe_state(job.state)
    );
    if let Some(seconds) = run_seconds(job, Timestamp::now()) {
        text.push_str(&format!(" after {}", format::duration(seconds)));
    }
    if let Some(node) = &job.node {
        text.push_str(&format!(" on {}", format::sanitize(node)));
    }
    let exit = describe_exit(job.state, job.exit_code, job.signal, job.oom_killed);
    let message = job.message.as_deref().map(format::sanitize);
    let more: Vec<String> = task_counts(job, |_| String::new())
        .into_iter()
        .chain(exit)
        .chain(message)
        .collect();
    if !more.is_empty() {
        text.push_str(&format!(": {}", more.join(", ")));
    }
    text
}

/// Counts the tasks of an array: `97 succeeded, 3 failed`. `details` follow the count of a state.
pub fn task_counts(job: &Job, details: fn(&TaskGroup) -> String) -> Option<String> {
    let groups = job.array.as_ref()?.states.iter();
    let counts: Vec<_> = groups
        .map(|group| format!("{} {}{}", group.count, group.state.as_str(), details(group)))
        .collect();
    Some(counts.join(", "))
}

/// Returns the start time of an array, or of the current or last attempt.
pub fn started_at(job: &Job) -> Option<&str> {
    let of_attempt = || job.attempts.last()?.started_at.as_deref();
    job.started_at.as_deref().or_else(of_attempt)
}

/// Returns for how long an array, or the current or last attempt, has run without being suspended.
/// `None` if it has not started, or waits for its next attempt.
pub fn run_seconds(job: &Job, now: Timestamp) -> Option<u64> {
    let of_attempt = job
        .attempts
        .last()
        .and_then(|last| last.finished_at.as_deref());
    if of_attempt.is_some() && !job.state.is_finished() {
        return None;
    }
    let end = of_attempt.or(job.finished_at.as_deref());
    let seconds = format::seconds_between(started_at(job)?, end, now)?;
    Some(seconds.saturating_sub(job.suspended_seconds.unwrap_or(0)))
}

/// The state as a verb phrase.
fn describe_state(state: JobState) -> &'static str {
    match state {
        JobState::Pending => "is pending",
        JobState::Held => "is held",
        JobState::Starting => "is starting",
        JobState::Running => "is running",
        JobState::Suspended => "is suspended",
        JobState::Stopping => "is stopping",
        JobState::Unknown => "is on a node that is down",
        JobState::Succeeded => "succeeded",
        JobState::Failed => "failed",
        JobState::Cancelled => "was cancelled",
        JobState::TimedOut => "exceeded its time limit",
        JobState::OutOfMemory => "ran out of memory",
        JobState::ImagePullFailed => "failed to pull its image",
        JobState::StartFailed => "failed to start",
        JobState::SystemError => "failed with a system error",
        JobState::NodeFailed => "failed because its node went down",
        JobState::QuotaExceeded => "exceeded a quota",
        JobState::OutputLimitExceeded => "exceeded its output limit",
        JobState::DiskLimitExceeded => "exceeded its disk limit",
        JobState::DependencyFailed => "did not run",
        JobState::InputFailed => "failed to fetch an input",
        JobState::OutputFailed => "failed to copy an output",
        JobState::Preempted => "was preempted",
        JobState::Requeued => "was requeued",
    }
}

#[cfg(test)]
mod tests;

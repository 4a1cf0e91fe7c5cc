//! Describes in words how far a job is, and how it has finished.

use api_types::files::results::Progress;
use api_types::jobs::update::{UpdateResult, UpdatedJob};
use api_types::jobs::{Job, JobState, TaskGroup};
use jiff::Timestamp;

use crate::format;

/// Whether a state is final, and neither `succeeded` nor `cancelled`.
pub fn has_failed(state: JobState) -> bool {
    state.is_finished() && !matches!(state, JobState::Succeeded | JobState::Cancelled)
}

/// The number of tasks in some states. A plain job is one task.
pub fn count_tasks(job: &Job, in_state: impl Fn(JobState) -> bool) -> u64 {
    let Some(array) = &job.array else {
        return in_state(job.state).into();
    };
    let groups = array.states.iter().filter(|group| in_state(group.state));
    groups.map(|group| group.count).sum()
}

/// Says why a request has left a job unchanged; `None` if it has changed it.
pub fn why_unchanged(job: &UpdatedJob) -> Option<&str> {
    Some(match job.result {
        UpdateResult::Updated => return None,
        UpdateResult::Denied => job.message.as_deref().unwrap_or("denied"),
        UpdateResult::NotFound => "it has finished, or you may not change it",
        UpdateResult::NotPending => "it has already started",
        UpdateResult::NotArray => "it is not an array",
        UpdateResult::NotRunning => "it is not running",
        UpdateResult::HeldByOther => "an operator or a manager of the project holds it",
    })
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
    text.extend(details(job).map(|details| format!(": {details}")));
    text
}

/// Says how a job has ended, without its name: `failed: exit code 3`.
pub fn cause(job: &Job) -> String {
    let state = describe_state(job.state);
    let details = match job.state {
        // The signal and the OOM killer would repeat the state.
        JobState::OutOfMemory if job.array.is_none() => {
            job.message.as_deref().map(format::sanitize)
        }
        _ => details(job),
    };
    details.map_or_else(|| state.into(), |details| format!("{state}: {details}"))
}

fn details(job: &Job) -> Option<String> {
    let exit = describe_exit(job.state, job.exit_code, job.signal, job.oom_killed);
    let message = job.message.as_deref().map(format::sanitize);
    let counts = task_counts(job, |_| String::new());
    let hint = entrypoint_hint(job).map(String::from);
    let parts: Vec<String> = counts
        .into_iter()
        .chain(exit)
        .chain(message)
        .chain(hint)
        .collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// A likely remedy for a script that has not found a command.
pub fn entrypoint_hint(job: &Job) -> Option<&'static str> {
    let spec = job.spec.as_ref().filter(|_| job.exit_code == Some(127))?;
    (spec.script.is_some() && spec.image.is_some() && spec.entrypoint.is_none())
        .then_some("if the entry point of the image sets PATH, use --entrypoint image")
}

/// The progress in whole percent, 0 to 100, rounded down.
pub fn percent(progress: &Progress) -> u64 {
    let is_reached = |percent: &u32| Some(f64::from(*percent) / 100.0) <= progress.fraction;
    (0..=100).rfind(is_reached).map_or(0, u64::from)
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
    Some(crate::life::Life::of_job(job, now)?.ran().as_secs())
}

/// The state as a verb phrase.
pub fn describe_state(state: JobState) -> &'static str {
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

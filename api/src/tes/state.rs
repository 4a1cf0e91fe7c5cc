//! The state of a task, derived from that of its job.

use api_types::jobs::{Attempt, JobState};

use super::annotations::{HIDES_QUEUED, IGNORES_ERROR};
use super::layout::ROOT;
use super::types::TaskState;
use crate::jobs::list::JobWithSpec;

/// The states that the clients of a base path know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dialect {
    /// All states of TES 1.1.
    Current,
    /// Without `PAUSED`, `CANCELING` and `PREEMPTED`, at which py-tes 0.4 raises an exception.
    Early,
}

/// The state of the task that a job runs.
pub(super) fn of(task: &JobWithSpec, dialect: Dialect) -> TaskState {
    let JobWithSpec { job, spec } = task;
    let has = |key: &str| spec.annotations.contains_key(key);
    let state = match job.state {
        JobState::Pending | JobState::Held if has(HIDES_QUEUED) => TaskState::Initializing,
        JobState::Stopping if job.cancel.is_some() => TaskState::Canceling,
        // The node has rejected the job before it tried to execute a command.
        JobState::StartFailed if job.exit_code.is_none() => TaskState::SystemError,
        JobState::Failed | JobState::StartFailed
            if has(IGNORES_ERROR) && has_reached_last(task) =>
        {
            // A failed job stays `failed` if an output is missing. Before version 3, only its
            // message has said so.
            let message = job.message.as_deref().unwrap_or_default();
            let has_error = match job.attempts.last().and_then(|last| last.outputs_copied) {
                Some(are_copied) => !are_copied,
                None => {
                    message.contains(&format!("output {ROOT}")) || message.contains("outputs: ")
                }
            };
            // A job in which nothing has run does not copy its outputs.
            let has_run = job.state == JobState::Failed || spec.main_step() > 0;
            let has_outputs = spec
                .staging
                .as_ref()
                .is_some_and(|it| !it.outputs.is_empty());
            if has_outputs && (has_error || !has_run) {
                TaskState::SystemError
            } else {
                TaskState::Complete
            }
        }
        state => usual(state),
    };
    match (dialect, state) {
        (Dialect::Early, TaskState::Paused | TaskState::Canceling) => TaskState::Running,
        (Dialect::Early, TaskState::Preempted) => TaskState::SystemError,
        (Dialect::Early | Dialect::Current, state) => state,
    }
}

/// The states that the job of a task in this state can have.
pub(super) fn job_states(wanted: TaskState) -> impl Iterator<Item = JobState> {
    let mut finished = JobState::ALL.into_iter().filter(|it| it.is_finished());
    let is_finished = finished.any(|state| usual(state) == wanted);
    JobState::ALL.into_iter().filter(move |state| {
        let has_failed = matches!(state, JobState::Failed | JobState::StartFailed);
        match wanted {
            _ if !is_finished => !state.is_finished(),
            TaskState::Complete if has_failed => true,
            TaskState::SystemError if has_failed || *state == JobState::Preempted => true,
            _ => usual(*state) == wanted,
        }
    })
}

/// True if no init step has ended the last attempt.
fn has_reached_last(task: &JobWithSpec) -> bool {
    let attempt = task.job.attempts.last();
    attempt.is_some_and(|attempt| has_passed_steps(task, attempt))
}

/// True if all init steps of an attempt have succeeded, or may fail.
pub(super) fn has_passed_steps(task: &JobWithSpec, attempt: &Attempt) -> bool {
    let steps = &task.spec.execution().init_steps;
    let mut results = steps.iter().zip(&attempt.steps);
    attempt.steps.len() == steps.len()
        && results.all(|(step, result)| step.ignore_error || result.exit_code == Some(0))
}

fn usual(state: JobState) -> TaskState {
    match state {
        JobState::Pending | JobState::Held | JobState::Requeued => TaskState::Queued,
        JobState::Starting => TaskState::Initializing,
        // Some clients stop waiting at `UNKNOWN`, although the node may return.
        JobState::Running | JobState::Stopping | JobState::Unknown => TaskState::Running,
        JobState::Suspended => TaskState::Paused,
        JobState::Succeeded => TaskState::Complete,
        JobState::Cancelled => TaskState::Canceled,
        JobState::Preempted => TaskState::Preempted,
        JobState::Failed
        | JobState::StartFailed
        | JobState::TimedOut
        | JobState::OutOfMemory
        | JobState::OutputLimitExceeded
        | JobState::DiskLimitExceeded => TaskState::ExecutorError,
        JobState::ImagePullFailed
        | JobState::SystemError
        | JobState::NodeFailed
        | JobState::QuotaExceeded
        | JobState::DependencyFailed
        | JobState::InputFailed
        | JobState::OutputFailed => TaskState::SystemError,
    }
}

//! Outcomes of attempts: from exits, stop requests and errors to the report for the leader.

use model::assignment::{ExitReport, StopCause};
use model::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::{Bytes, Timestamp};

use crate::progress::AttemptProgress;
use crate::runtime_error::{RuntimeError, first_line};

/// Outcome of an attempt, before its usage is known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptOutcome {
    /// Start of the attempt, if it has started.
    pub started: Option<StartInfo>,
    /// The outcome.
    pub outcome: Outcome,
    /// Exit status as reported by the engine.
    pub exit: ExitStatus,
    /// Message for the user.
    pub message: String,
}

impl AttemptOutcome {
    /// Appends a note to the message.
    pub fn add_note(&mut self, note: &str) {
        if !self.message.is_empty() {
            self.message.push_str("; ");
        }
        self.message.push_str(note);
    }
}

/// Returns the outcome if an error of create or start is permanent; `None` if it may be retried.
pub fn terminal_error(error: &RuntimeError) -> Option<AttemptOutcome> {
    let (outcome, code) = match error {
        RuntimeError::Image { .. } => (Outcome::ImagePullFailed, None),
        RuntimeError::StartFailed { code, .. } => (Outcome::StartFailed, Some(*code)),
        RuntimeError::InvalidRequest { .. } | RuntimeError::Secret { .. } => {
            (Outcome::StartFailed, None)
        }
        RuntimeError::TimedOut { .. }
        | RuntimeError::NoHeadAvailable { .. }
        | RuntimeError::Unavailable { .. }
        | RuntimeError::Storage { .. }
        | RuntimeError::Io { .. }
        | RuntimeError::NotFound => return None,
    };
    let exit = ExitStatus {
        code,
        ..ExitStatus::default()
    };
    Some(AttemptOutcome {
        started: None,
        outcome,
        exit,
        message: error.to_string(),
    })
}

/// Changes the outcome of an attempt that has exceeded its output limit, unless something else has
/// ended it.
pub fn output_limit_exceeded(result: AttemptOutcome) -> AttemptOutcome {
    match result.outcome {
        Outcome::Succeeded | Outcome::Failed | Outcome::OutOfMemory => AttemptOutcome {
            outcome: Outcome::OutputLimitExceeded,
            message: stop_message(StopCause::OutputLimit).into(),
            ..result
        },
        Outcome::Cancelled
        | Outcome::TimedOut
        | Outcome::ImagePullFailed
        | Outcome::StartFailed
        | Outcome::SystemError
        | Outcome::NodeFailed
        | Outcome::NotStarted
        | Outcome::QuotaExceeded
        | Outcome::DependencyFailed
        | Outcome::InputFailed
        | Outcome::OutputFailed
        | Outcome::Requeued
        | Outcome::Preempted
        | Outcome::OutputLimitExceeded
        | Outcome::DiskLimitExceeded => result,
    }
}

/// The outcome of an attempt whose inputs could not be fetched.
pub fn input_failed(message: String) -> AttemptOutcome {
    AttemptOutcome {
        started: None,
        outcome: Outcome::InputFailed,
        exit: ExitStatus::default(),
        message,
    }
}

/// Builds the report of an exit that was observed at `at`. Text lengths are bounded: engines quote
/// responses of registries of any length.
pub fn exit_report(
    result: AttemptOutcome,
    before: &AttemptProgress,
    at: Timestamp,
    usage: Usage,
) -> ExitReport {
    let started = result.started.or_else(|| match before {
        AttemptProgress::Running(running) => Some(running.started.clone()),
        AttemptProgress::Accepted | AttemptProgress::Finished(_) => None,
    });
    let mut report = ExitReport {
        start_info: started,
        exited_at: at,
        outcome: result.outcome,
        status: result.exit,
        usage: Usage {
            memory: Bytes(0),
            processes: 0,
            ..usage
        },
        message: first_line(&result.message),
        results: None,
    };
    report.truncate();
    report
}

/// The outcome of an attempt that has exited.
pub(crate) fn exited(
    started: &StartInfo,
    exit: ExitStatus,
    killed_by_engine: bool,
    stop: Option<StopCause>,
) -> AttemptOutcome {
    let failed = exit.code != Some(0);
    let outcome = match stop {
        Some(cause) => outcome_of(cause),
        None if killed_by_engine => Outcome::SystemError,
        None if failed && exit.oom_killed => Outcome::OutOfMemory,
        None if failed => Outcome::Failed,
        None => Outcome::Succeeded,
    };
    let message = match (stop, killed_by_engine) {
        (Some(cause), _) => stop_message(cause).into(),
        (None, true) => "the container engine failed and stopped the container".into(),
        (None, false) => String::new(),
    };
    AttemptOutcome {
        started: Some(started.clone()),
        outcome,
        exit,
        message,
    }
}

/// The outcome of an attempt that the node gave up: the task is requeued.
pub fn not_started(reason: &str) -> AttemptOutcome {
    AttemptOutcome {
        started: None,
        outcome: Outcome::NotStarted,
        exit: ExitStatus::default(),
        message: format!("the node could not start the attempt: {reason}"),
    }
}

/// The outcome of an attempt that was stopped before it started.
pub(crate) fn never_started(cause: StopCause) -> AttemptOutcome {
    AttemptOutcome {
        started: None,
        outcome: outcome_of(cause),
        exit: ExitStatus::default(),
        message: format!("{} before it started", stop_message(cause)),
    }
}

/// The outcome of an attempt that may have started, but has no container.
pub(crate) fn container_missing(
    started: Option<&StartInfo>,
    stop: Option<StopCause>,
) -> AttemptOutcome {
    AttemptOutcome {
        started: started.cloned(),
        outcome: stop.map_or(Outcome::SystemError, outcome_of),
        exit: ExitStatus::default(),
        message: "the container is missing: it was removed by something other than goagent".into(),
    }
}

/// `apply` decides whether a stopped attempt was cancelled, requeued or preempted: only the state
/// has the reason, and a cancellation may have followed.
fn outcome_of(cause: StopCause) -> Outcome {
    match cause {
        StopCause::Cancel | StopCause::Orphaned | StopCause::Requeue => Outcome::Cancelled,
        StopCause::TimeLimit => Outcome::TimedOut,
        StopCause::LeaseExpired => Outcome::NodeFailed,
        StopCause::OutputLimit => Outcome::OutputLimitExceeded,
        StopCause::DiskLimit => Outcome::DiskLimitExceeded,
    }
}

fn stop_message(cause: StopCause) -> &'static str {
    match cause {
        StopCause::Cancel => "cancelled",
        StopCause::Requeue => "stopped to be requeued",
        StopCause::TimeLimit => "stopped: time limit reached",
        StopCause::LeaseExpired => "stopped: the node lost contact with the leader",
        StopCause::Orphaned => "stopped: no longer assigned to this node",
        StopCause::OutputLimit => "stopped: output limit exceeded",
        StopCause::DiskLimit => "stopped: disk limit exceeded",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_message_is_one_line_of_bounded_length() {
        let long = format!("denied: {}\nmore {}", "x".repeat(6 << 20), "y".repeat(99));
        let result = AttemptOutcome {
            started: None,
            outcome: Outcome::ImagePullFailed,
            exit: ExitStatus::default(),
            message: long,
        };
        let report = exit_report(
            result,
            &AttemptProgress::Accepted,
            Timestamp(1),
            Usage::default(),
        );
        assert!(report.message.starts_with("denied: x"));
        assert!(report.message.len() < 2_000, "{}", report.message.len());
    }
}

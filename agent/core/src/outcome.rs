//! Outcomes of attempts: from exits, stop requests and errors to the report for the leader.

use model::jobs::assignment::{ExitReport, NotStarted, StopCause};
use model::jobs::attempt::{ExitStatus, Outcome, SURVIVED_OOM_KILL, StartInfo, Usage};
use model::jobs::execution::{ExitAfterSignal, InitStep};
use model::jobs::spec::JobSpec;
use model::{Bytes, Millis, Timestamp};

use crate::container::{ShimExit, ShimStop, Signal};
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
    /// When the program has exited, if that was recorded.
    pub exited_at: Option<Timestamp>,
    /// The cause of [`Outcome::NotStarted`].
    pub not_started: Option<NotStarted>,
}

impl AttemptOutcome {
    /// The outcome of an attempt without a start and an exit.
    pub fn new(outcome: Outcome, message: String) -> AttemptOutcome {
        AttemptOutcome {
            started: None,
            outcome,
            exit: ExitStatus::default(),
            message,
            exited_at: None,
            not_started: None,
        }
    }

    /// The outcome of an attempt that never starts: its task is placed again.
    pub fn unstarted(cause: NotStarted, message: String) -> AttemptOutcome {
        AttemptOutcome {
            not_started: Some(cause),
            ..AttemptOutcome::new(Outcome::NotStarted, message)
        }
    }

    /// A success does not count without its files. Returns true if this was one.
    pub fn lose_files(&mut self, cause: &str) -> bool {
        let was_success = self.outcome == Outcome::Succeeded;
        if was_success {
            self.add_note(&format!("its files on the node may be incomplete: {cause}"));
            self.outcome = Outcome::SystemError;
        }
        was_success
    }

    /// Exit code 0 does not count after a kill for lack of memory.
    pub(crate) fn lose_process(&mut self) {
        self.outcome = Outcome::OutOfMemory;
        self.exit = ExitStatus::OUT_OF_MEMORY;
        self.message = SURVIVED_OOM_KILL.into();
    }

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
        RuntimeError::LacksImage { .. } => {
            return Some(AttemptOutcome::unstarted(
                NotStarted::LacksImage,
                error.to_string(),
            ));
        }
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
        exit,
        ..AttemptOutcome::new(outcome, error.to_string())
    })
}

/// Changes the outcome of an attempt whose excess over a limit was found after its exit, unless
/// something else has ended it.
pub fn limit_exceeded(result: AttemptOutcome, cause: StopCause) -> AttemptOutcome {
    if !has_ended_by_itself(result.outcome) {
        return result;
    }
    AttemptOutcome {
        outcome: outcome_of(cause),
        message: stop_message(cause).into(),
        ..result
    }
}

/// True if the program has run, and neither its node nor a user has stopped it.
pub fn has_ended_by_itself(outcome: Outcome) -> bool {
    match outcome {
        Outcome::Succeeded | Outcome::Failed | Outcome::OutOfMemory => true,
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
        | Outcome::DiskLimitExceeded => false,
    }
}

/// The outcome of an attempt whose inputs could not be fetched.
pub fn input_failed(message: String) -> AttemptOutcome {
    AttemptOutcome::new(Outcome::InputFailed, message)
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
        not_started: result.not_started,
    };
    report.truncate();
    report
}

/// The outcome of an attempt that has exited.
pub(crate) fn exited(
    started: &StartInfo,
    exit: ExitStatus,
    killed_by_engine: bool,
    shim: Option<ShimExit>,
    stop: Option<StopCause>,
) -> AttemptOutcome {
    let shim_stop = shim.and_then(|shim| shim.stop);
    // A worker that was away finds its lease expired. The shim has enforced the lease meanwhile, so
    // an attempt that the worker did not have to kill keeps its own outcome.
    let is_killed = shim_stop.is_none() && exit.signal == Some(Signal::Kill.number());
    let stop = stop.filter(|it| *it != StopCause::LeaseExpired || shim.is_none() || is_killed);
    let stopped = |cause| (outcome_of(cause), stop_message(cause));
    let failed = exit.code != Some(0);
    let (outcome, message) = match (stop, shim_stop) {
        (_, Some(ShimStop::Kept)) if exit.oom_killed => (Outcome::OutOfMemory, ""),
        (_, Some(ShimStop::Kept)) => (Outcome::Failed, ""),

        (Some(cause), _) => stopped(cause),
        (None, Some(ShimStop::Deadline)) => stopped(StopCause::TimeLimit),
        (None, Some(ShimStop::LeaseExpired)) => stopped(StopCause::LeaseExpired),
        (None, Some(ShimStop::Detached)) => (
            Outcome::Cancelled,
            "stopped: no client was attached to its terminal for too long",
        ),
        // Not a failure of the node, because any job can cause it.
        (None, Some(ShimStop::Failed)) => (
            Outcome::Failed,
            "stopped: goshim (PID 1) failed; a job must not lower its resource limits",
        ),
        (None, None) if killed_by_engine => (
            Outcome::SystemError,
            "stopped: the node or its container engine failed or was restarted",
        ),
        (None, None) if failed && exit.oom_killed => (Outcome::OutOfMemory, ""),
        (None, None) if failed => (Outcome::Failed, ""),
        (None, None) => (Outcome::Succeeded, ""),
    };
    AttemptOutcome {
        started: Some(started.clone()),
        outcome,
        exit,
        message: message.into(),
        exited_at: shim.map(|shim| shim.at),
        not_started: None,
    }
}

/// Exit code 0 is no success if a process was killed for lack of memory, or if the program has only
/// saved its state after the warning signal.
pub(crate) fn check_success(
    mut result: AttemptOutcome,
    spec: &JobSpec,
    progress: &AttemptProgress,
) -> AttemptOutcome {
    if result.outcome != Outcome::Succeeded {
        return result;
    }
    if result.exit.oom_killed && spec.fails_on_oom_kill() {
        result.lose_process();
        return result;
    }
    let saves = spec.execution().exit_after_signal == Some(ExitAfterSignal::Saved);
    if saves && may_have_been_warned(&result, spec, progress) {
        return AttemptOutcome {
            outcome: Outcome::TimedOut,
            message: "it has saved its state after the signal before its time limit".into(),
            ..result
        };
    }
    result
}

/// The worker records the signal after it has sent it, and may stop in between. So it is enough
/// that the signal was due at the exit.
fn may_have_been_warned(
    result: &AttemptOutcome,
    spec: &JobSpec,
    progress: &AttemptProgress,
) -> bool {
    let Some((warning, running)) = spec.warning_signal.zip(progress.running()) else {
        return false;
    };
    let since_start = result
        .exited_at
        .map_or(Millis(0), |at| at.since(running.started.at));
    let ran = since_start.minus(running.control.suspended_for);
    let was_due = running
        .time_limit(spec)
        .is_some_and(|limit| ran.plus(warning.before) >= limit);
    was_due || running.control.warned_of.is_some()
}

/// The outcome of an attempt that the node gave up: the task is requeued.
pub fn not_started(reason: &str) -> AttemptOutcome {
    let message = format!("the node could not start the attempt: {reason}");
    AttemptOutcome::unstarted(NotStarted::NodeFault, message)
}

/// The outcome of an attempt that was stopped before it started.
pub(crate) fn never_started(cause: StopCause) -> AttemptOutcome {
    let message = format!("{} before it started", stop_message(cause));
    AttemptOutcome::new(outcome_of(cause), message)
}

/// The outcome of an attempt that may have started, but has no container.
pub(crate) fn container_missing(
    started: Option<&StartInfo>,
    stop: Option<StopCause>,
) -> AttemptOutcome {
    let message = "the container is missing: it was removed by something other than goagent";
    let outcome = stop.map_or(Outcome::SystemError, outcome_of);
    AttemptOutcome {
        started: started.cloned(),
        ..AttemptOutcome::new(outcome, message.into())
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
        StopCause::Memory => Outcome::OutOfMemory,
        StopCause::GpuShare => Outcome::Failed,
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
        StopCause::Memory => "stopped: its node or a quota has no room for more memory",
        StopCause::GpuShare => "stopped: it has used more memory of its GPU than its --gpu-share",
        StopCause::DiskLimit => "stopped: disk limit exceeded",
    }
}

/// True if the attempt goes on after an init step with this result.
pub fn continues_after(step: &InitStep, result: &AttemptOutcome) -> bool {
    let has_failed = [Outcome::Failed, Outcome::OutOfMemory, Outcome::StartFailed];
    let has_failed = has_failed.contains(&result.outcome) && result.exit.code.is_some();
    result.outcome == Outcome::Succeeded || step.ignore_error && has_failed
}

#[cfg(test)]
mod tests {
    use model::jobs::execution::Execution;

    use super::*;

    #[test]
    fn outcome_follows_the_shim_unless_the_worker_has_stopped_the_attempt() {
        use Outcome::{Cancelled, Failed, NodeFailed, Succeeded, TimedOut};
        let (lease, cancel) = (Some(StopCause::LeaseExpired), Some(StopCause::Cancel));
        for (signal, by_shim, by_worker, expected) in [
            (None, Some(ShimStop::Deadline), None, TimedOut),
            (Some(9), Some(ShimStop::Deadline), cancel, Cancelled),
            (Some(9), Some(ShimStop::Deadline), lease, TimedOut),
            (Some(9), Some(ShimStop::LeaseExpired), None, NodeFailed),
            (Some(1), Some(ShimStop::Detached), None, Cancelled),
            (Some(9), Some(ShimStop::Failed), None, Failed),
            (Some(9), None, lease, NodeFailed),
            (None, None, lease, Succeeded),
            (None, None, cancel, Cancelled),
        ] {
            let exit = ExitStatus {
                code: Some(signal.map_or(0, |signal: u8| 128 + i32::from(signal))),
                signal,
                oom_killed: false,
            };
            let (at, stop) = (Timestamp(7), by_shim);
            let shim = Some(ShimExit { at, stop });
            let result = exited(&StartInfo::default(), exit, false, shim, by_worker);
            assert_eq!(result.outcome, expected, "{by_shim:?} {by_worker:?}");
            assert_eq!(result.exited_at, Some(at));
        }
    }

    fn checked(spec: &JobSpec, oom_killed: bool, seconds: u64, was_warned: bool) -> AttemptOutcome {
        let exit = ExitStatus {
            code: Some(0),
            signal: None,
            oom_killed,
        };
        let shim = Some(ShimExit {
            at: Timestamp(seconds * 1_000),
            stop: None,
        });
        let mut running = crate::progress::Running {
            started: StartInfo::default(),
            boot_ms: 0,
            control: Default::default(),
            steps: Default::default(),
        };
        if was_warned {
            running.on_warned(spec);
        }
        let result = exited(&running.started, exit, false, shim, None);
        check_success(result, spec, &AttemptProgress::Running(running))
    }

    fn spec_with(version: u8, execution: Execution) -> JobSpec {
        JobSpec {
            version,
            time_limit: Some(Millis::seconds(100)),
            warning_signal: "TERM@10".parse().ok(),
            execution: Some(execution.into()),
            ..JobSpec::default()
        }
    }

    #[test]
    fn kill_for_memory_is_no_success_unless_the_job_allows_it() {
        for (version, allow_oom_kills, expected) in [
            (5, false, (Outcome::OutOfMemory, Some(137))),
            (5, true, (Outcome::Succeeded, Some(0))),
            (0, false, (Outcome::Succeeded, Some(0))),
        ] {
            let execution = Execution {
                allow_oom_kills,
                ..Execution::default()
            };
            let result = checked(&spec_with(version, execution), true, 1, false);
            assert_eq!((result.outcome, result.exit.code), expected);
        }
    }

    #[test]
    fn exit_after_the_warning_signal_means_what_the_job_says() {
        use ExitAfterSignal::{Done, Saved};
        for (meaning, seconds, was_warned, expected) in [
            (Saved, 89, false, Outcome::Succeeded),
            (Saved, 89, true, Outcome::TimedOut),
            (Saved, 91, false, Outcome::TimedOut),
            (Done, 91, true, Outcome::Succeeded),
        ] {
            let execution = Execution {
                exit_after_signal: Some(meaning),
                ..Execution::default()
            };
            let result = checked(&spec_with(5, execution), false, seconds, was_warned);
            assert_eq!(result.outcome, expected, "{meaning:?} {seconds}");
        }
    }

    #[test]
    fn exit_message_is_one_line_of_bounded_length() {
        let long = format!("denied: {}\nmore {}", "x".repeat(6 << 20), "y".repeat(99));
        let result = AttemptOutcome {
            started: None,
            outcome: Outcome::ImagePullFailed,
            exit: ExitStatus::default(),
            message: long,
            exited_at: None,
            not_started: None,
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

//! The next action for one attempt: a pure function of its persisted progress, the container's
//! state and the stop request.
//!
//! No I/O and no clock. Whatever happened while `goagent` was down, the same inputs lead to the
//! same action.

use model::jobs::assignment::StopCause;
use model::jobs::attempt::StartInfo;

use crate::container::ContainerState;
use crate::init_steps::InitStepPhase;
use crate::outcome::{AttemptOutcome, container_missing, exited, never_started, not_started};
use crate::progress::AttemptProgress;

/// Failed tries to create or start an attempt after which the node gives up.
const START_TRIES: u32 = 5;

/// The next action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Create the container.
    Create,
    /// Start the container.
    Start,
    /// Wait until the containers of all previous attempts of the task are removed.
    WaitForPrevious,
    /// Persist and report the start.
    RecordStarted(StartInfo),
    /// Wait for the exit; send signals if a stop was requested.
    Wait,
    /// Complete the logs, then persist and report this outcome; or go on to the next step.
    Finalize(AttemptOutcome),
    /// Remove the container, which has not started, then finalize with this outcome.
    RemoveUnstarted(AttemptOutcome),
    /// Remove the container of the init step that has ended, then persist [`InitStepPhase::Next`].
    RemoveInitStep,
    /// Remove everything that is left of the attempt.
    CleanUp,
}

/// Returns the next action. `state`: the container's state, `None` if it does not exist. `stop`:
/// why a stop was requested, if it was.
pub fn next_action(
    progress: &AttemptProgress,
    state: Option<&ContainerState>,
    stop: Option<StopCause>,
) -> Action {
    let progress = match progress.running().map(|running| running.steps.phase) {
        Some(InitStepPhase::Ended) => {
            return stop.map_or(Action::RemoveInitStep, |it| {
                Action::Finalize(never_started(it))
            });
        }
        // A later step starts like the first.
        Some(InitStepPhase::Next) => &AttemptProgress::Accepted,
        Some(InitStepPhase::Started) | None => progress,
    };
    match (progress, state) {
        (AttemptProgress::Finished(_), _) => Action::CleanUp,
        (
            _,
            Some(ContainerState::Exited {
                start_info: started,
                exit,
                killed_by_engine,
                shim,
            }),
        ) => Action::Finalize(exited(started, *exit, *killed_by_engine, *shim, stop)),
        (AttemptProgress::Accepted, None) => match stop {
            Some(cause) => Action::Finalize(never_started(cause)),
            None => Action::Create,
        },
        // Also if a start request timed out: it may still take effect.
        (AttemptProgress::Accepted, Some(ContainerState::Created)) => match stop {
            Some(cause) => Action::RemoveUnstarted(never_started(cause)),
            None => Action::Start,
        },
        (AttemptProgress::Accepted, Some(ContainerState::Running(started))) => {
            Action::RecordStarted(started.clone())
        }
        (AttemptProgress::Running(_), Some(ContainerState::Running(_))) => Action::Wait,
        (AttemptProgress::Running(running), None | Some(ContainerState::Created)) => {
            Action::Finalize(container_missing(Some(&running.started), stop))
        }
    }
}

/// Consecutive failed tries to create or start an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartRetries {
    /// Number of tries.
    pub count: u32,
    /// The last error.
    pub reason: String,
}

/// Does not create or start an attempt before all previous ones of the same task are removed. If
/// the kill of one hangs, the task would otherwise run twice on one node.
pub fn wait_if_previous_remain(action: Action, previous_remain: bool) -> Action {
    match action {
        Action::Create | Action::Start if previous_remain => Action::WaitForPrevious,
        other => other,
    }
}

/// Does not recreate a container after a start request: it may have run and been removed since,
/// even if the request timed out.
pub fn fail_if_container_missing(
    action: Action,
    start_requested: bool,
    stop: Option<StopCause>,
) -> Action {
    match action {
        Action::Create if start_requested => Action::Finalize(container_missing(None, stop)),
        other => other,
    }
}

/// Gives up after [`START_TRIES`] failed tries. Must be called right after an inspect has shown
/// that the attempt is not running, because a start request that timed out may have taken effect.
///
/// The task is then requeued, so the attempt must not have started and must never start: a created
/// container is removed, and for a missing one no start was requested
/// ([`fail_if_container_missing`] comes first).
pub fn fail_if_retries_exhausted(action: Action, tries: &StartRetries) -> Action {
    let exhausted = tries.count >= START_TRIES;
    match action {
        Action::Create if exhausted => Action::Finalize(not_started(&tries.reason)),
        Action::Start if exhausted => Action::RemoveUnstarted(not_started(&tries.reason)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use model::jobs::attempt::{ExitStatus, Outcome};

    use super::*;
    use crate::outcome::limit_exceeded;
    use crate::progress::Running;

    fn running() -> AttemptProgress {
        AttemptProgress::Running(Running {
            started: StartInfo::default(),
            boot_ms: 5,
            control: Default::default(),
            steps: Default::default(),
        })
    }

    fn exit(code: i32, oom_killed: bool) -> ContainerState {
        let exit = ExitStatus {
            code: Some(code),
            signal: None,
            oom_killed,
        };
        ContainerState::Exited {
            start_info: StartInfo::default(),
            exit,
            killed_by_engine: false,
            shim: None,
        }
    }

    fn outcome(action: Action) -> Outcome {
        match action {
            Action::Finalize(result) | Action::RemoveUnstarted(result) => result.outcome,
            other => panic!("expected an outcome, got {other:?}"),
        }
    }

    #[test]
    fn accepted_attempt_is_created_started_and_recorded() {
        let running_state = ContainerState::Running(StartInfo::default());
        let accepted = AttemptProgress::Accepted;
        assert_eq!(next_action(&accepted, None, None), Action::Create);
        assert_eq!(
            next_action(&accepted, Some(&ContainerState::Created), None),
            Action::Start
        );
        assert_eq!(
            next_action(&accepted, Some(&running_state), None),
            Action::RecordStarted(StartInfo::default())
        );
        assert_eq!(
            next_action(&running(), Some(&running_state), None),
            Action::Wait
        );
    }

    #[test]
    fn stop_before_the_start_creates_nothing() {
        for state in [None, Some(&ContainerState::Created)] {
            let action = next_action(&AttemptProgress::Accepted, state, Some(StopCause::Cancel));
            assert_eq!(outcome(action), Outcome::Cancelled);
        }
    }

    #[test]
    fn outcome_depends_on_exit_code_oom_flag_and_stop_cause() {
        let cases = [
            (exit(0, false), None, Outcome::Succeeded),
            (exit(0, true), None, Outcome::Succeeded),
            (exit(7, true), None, Outcome::OutOfMemory),
            (exit(137, false), None, Outcome::Failed),
            (
                exit(143, false),
                Some(StopCause::Cancel),
                Outcome::Cancelled,
            ),
            (
                exit(137, false),
                Some(StopCause::TimeLimit),
                Outcome::TimedOut,
            ),
            (
                exit(137, false),
                Some(StopCause::LeaseExpired),
                Outcome::NodeFailed,
            ),
        ];
        for (state, stop, expected) in cases {
            assert_eq!(
                outcome(next_action(&running(), Some(&state), stop)),
                expected,
                "{state:?} {stop:?}"
            );
        }
    }

    #[test]
    fn attempt_waits_until_previous_ones_are_removed() {
        let running_state = ContainerState::Running(StartInfo::default());
        let next = |state, stop| next_action(&AttemptProgress::Accepted, state, stop);
        assert_eq!(
            wait_if_previous_remain(next(None, None), true),
            Action::WaitForPrevious
        );
        assert_eq!(
            wait_if_previous_remain(next(Some(&ContainerState::Created), None), true),
            Action::WaitForPrevious
        );
        assert_eq!(
            wait_if_previous_remain(next(None, None), false),
            Action::Create
        );
        // An attempt that is already running is recorded, and a stop request is handled.
        let started = wait_if_previous_remain(next(Some(&running_state), None), true);
        assert_eq!(started, Action::RecordStarted(StartInfo::default()));
        let stopped = wait_if_previous_remain(next(None, Some(StopCause::Cancel)), true);
        assert_eq!(outcome(stopped), Outcome::Cancelled);
    }

    #[test]
    fn retries_end_only_for_an_attempt_that_is_not_running() {
        let tries = StartRetries {
            count: START_TRIES,
            reason: "no answer".into(),
        };
        let unstarted = fail_if_retries_exhausted(
            next_action(
                &AttemptProgress::Accepted,
                Some(&ContainerState::Created),
                None,
            ),
            &tries,
        );
        assert!(
            matches!(unstarted, Action::RemoveUnstarted(_)),
            "{unstarted:?}"
        );
        assert_eq!(outcome(unstarted), Outcome::NotStarted);
        let missing =
            fail_if_retries_exhausted(next_action(&AttemptProgress::Accepted, None, None), &tries);
        assert_eq!(outcome(missing), Outcome::NotStarted);
        // After a start request it may have run, and must not be reported as not started.
        let removed = fail_if_container_missing(
            next_action(&AttemptProgress::Accepted, None, None),
            true,
            None,
        );
        assert_eq!(
            outcome(fail_if_retries_exhausted(removed, &tries)),
            Outcome::SystemError
        );
        let running_state = ContainerState::Running(StartInfo::default());
        let action = fail_if_retries_exhausted(
            next_action(&AttemptProgress::Accepted, Some(&running_state), None),
            &tries,
        );
        assert_eq!(action, Action::RecordStarted(StartInfo::default()));
    }

    #[test]
    fn exit_counts_even_if_the_start_was_not_recorded() {
        assert_eq!(
            outcome(next_action(
                &AttemptProgress::Accepted,
                Some(&exit(3, false)),
                None
            )),
            Outcome::Failed
        );
    }

    #[test]
    fn missing_container_is_not_recreated_after_a_start_request() {
        let create = || next_action(&AttemptProgress::Accepted, None, None);
        assert_eq!(
            fail_if_container_missing(create(), false, None),
            Action::Create
        );
        let missing = fail_if_container_missing(create(), true, None);
        assert_eq!(outcome(missing), Outcome::SystemError);
        let created = next_action(
            &AttemptProgress::Accepted,
            Some(&ContainerState::Created),
            None,
        );
        assert_eq!(
            fail_if_container_missing(created, true, None),
            Action::Start
        );
    }

    #[test]
    fn output_limit_applies_unless_the_attempt_was_stopped() {
        let limited =
            |state: ContainerState, stop| match next_action(&running(), Some(&state), stop) {
                Action::Finalize(result) => limit_exceeded(result, StopCause::OutputLimit).outcome,
                other => panic!("expected an outcome, got {other:?}"),
            };
        assert_eq!(limited(exit(0, false), None), Outcome::OutputLimitExceeded);
        let cancelled = limited(exit(143, false), Some(StopCause::Cancel));
        assert_eq!(cancelled, Outcome::Cancelled);
    }

    #[test]
    fn missing_container_is_a_system_error() {
        assert_eq!(
            outcome(next_action(&running(), None, None)),
            Outcome::SystemError
        );
    }
}

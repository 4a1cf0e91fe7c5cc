//! The next action for one attempt: a pure function of its persisted progress, the stages that are
//! left, the container's state and the stop request.
//!
//! No I/O and no clock. The runner of a worker and the simulation only execute the actions.

use model::Millis;
use model::jobs::assignment::StopCause;
use model::jobs::attempt::{Outcome, StartInfo};

use crate::container::ContainerState;
use crate::init_steps::InitStepPhase;
use crate::outcome::{
    AttemptOutcome, check_success, container_missing, exited, has_ended_by_itself, limit_exceeded,
    never_started, not_started,
};
use crate::progress::{AttemptProgress, PersistedAttempt, StopCondition};
use crate::run_state::{Leftovers, RunState, StartRetries, TurnState};

/// Failed tries to create or start an attempt after which the node gives up.
const START_TRIES: u32 = 5;

/// The next action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Ask the runtime for the state of the container.
    Inspect,
    /// Remove what an earlier try has left in its directory, or set aside the files of a lost run.
    ClearDirectory,
    /// Mount its uploads before its turn, if the node has them. A failure has no effect.
    MountAhead,
    /// Wait until the tasks before it in its chain have ended, or it is recalled.
    WaitForTurn,
    /// Set up its directory and sandbox while this attempt runs. A failure has no effect.
    PrepareStart(model::AttemptId),
    /// End a prefetched task with [`RunState::give_back`].
    GiveBack,
    /// Wait until the containers of all previous attempts of the task are removed.
    WaitForPrevious,
    /// Run the prolog of the node.
    Prolog,
    /// Fetch inputs, uploads and the environment.
    FetchInputs,
    /// Create the container.
    Create,
    /// Wait until all ranks of the gang have their containers.
    WaitForGang,
    /// Start the container.
    Start,
    /// Persist and report the start.
    RecordStarted(StartInfo),
    /// Wait for the exit; send signals if a stop was requested.
    Wait,
    /// Report that the container is kept after this exit code, and wait as before.
    HoldForDebugging(u8),
    /// Complete the logs and result files for this outcome; or go on to the next init step.
    Finalize(AttemptOutcome),
    /// Remove the container, which has not started, then finalize with this outcome.
    RemoveUnstarted(AttemptOutcome),
    /// Remove the container of the init step that has ended, then persist [`InitStepPhase::Next`].
    RemoveInitStep,
    /// Wait until all ranks of the gang have succeeded. A new stop request interrupts that.
    WaitForRanks,
    /// Copy the outputs after this outcome. A new stop request interrupts that.
    CopyOutputs(Outcome),
    /// Save the checkpoint after this outcome, within its own time limit.
    SaveCheckpoint(Outcome),
    /// Run the epilog of the node.
    Epilog(AttemptOutcome),
    /// Make the job directory durable, so that a power loss cannot take the files of a success.
    SyncFiles(AttemptOutcome),
    /// Persist and report this outcome.
    Report(AttemptOutcome),
    /// Remove everything that is left of the attempt.
    CleanUp,
}

/// Returns the next action. `inspected` is set if the last one was [`Action::Inspect`], and has the
/// state of the container if that exists.
pub fn next_action(
    persisted: &PersistedAttempt,
    run: &RunState,
    inspected: Option<Option<ContainerState>>,
    previous_remain: bool,
) -> Action {
    let progress = &persisted.progress;
    let stop = persisted.stop.map(|stop| stop.cause);
    if let Some(action) = action_after_exit(persisted, run) {
        return action;
    }
    // First, so that those files do not count as its own even if it never starts.
    if run.leftovers == Leftovers::OfLostRun {
        return Action::ClearDirectory;
    }
    let state = match (run.turn, inspected) {
        (TurnState::Awaited, None) if run.mounts_ahead && !run.prolog => return Action::MountAhead,
        (TurnState::Awaited, _) if stop.is_none() => {
            let front = run.front.filter(|_| run.may_prepare());
            return front.map_or(Action::WaitForTurn, Action::PrepareStart);
        }
        (_, None) => return Action::Inspect,
        (TurnState::Awaited | TurnState::Recalled, Some(None)) => return Action::GiveBack,
        (_, Some(state)) => state,
    };
    let action = match container_action(progress, state.as_ref(), stop) {
        Action::Finalize(result) => Action::Finalize(check_success(result, &run.spec, progress)),
        action => action,
    };
    let action = fail_if_container_missing(action, run.start_requested, stop);
    let action = wait_if_previous_remain(action, previous_remain);
    let is_first_container = *progress == AttemptProgress::Accepted;
    let is_clear = run.leftovers == Leftovers::None;
    match fail_if_retries_exhausted(action, &run.tries) {
        Action::Create if is_first_container && !is_clear => Action::ClearDirectory,
        Action::Create if is_first_container && run.prolog => Action::Prolog,
        Action::Create if is_first_container && run.stages.inputs => Action::FetchInputs,
        Action::Start if is_first_container && run.stages.barrier => Action::WaitForGang,
        Action::Wait => run.kept_with.map_or(Action::Wait, Action::HoldForDebugging),
        // Without a lease it must not copy its outputs, so its own result does not count.
        Action::Finalize(result) if run.stages.outputs && stop == Some(StopCause::LeaseExpired) => {
            Action::Finalize(limit_exceeded(result, StopCause::LeaseExpired))
        }
        action => action,
    }
}

/// `None` until the outcome is known. A stop request before the outputs are copied changes it.
fn action_after_exit(persisted: &PersistedAttempt, run: &RunState) -> Option<Action> {
    if let AttemptProgress::Finished(_) = persisted.progress {
        return Some(Action::CleanUp);
    }
    let (result, stop) = run.ended.as_ref()?;
    let may_have_run =
        result.started.is_some() || persisted.progress.running().is_some() || run.container_missing;
    let has_outputs = run.stages.outputs && !run.container_missing;
    if has_outputs && may_copy_outputs(result.outcome, &persisted.progress, *stop) {
        let action = if run.stages.exit_barrier && result.outcome == Outcome::Succeeded {
            Action::WaitForRanks
        } else {
            Action::CopyOutputs(result.outcome)
        };
        (*stop == persisted.stop).then_some(action)
    } else if run.stages.checkpoint && may_have_run {
        Some(Action::SaveCheckpoint(result.outcome))
    } else if run.epilog {
        Some(Action::Epilog(result.clone()))
    } else if run.sync {
        Some(Action::SyncFiles(result.clone()))
    } else {
        Some(Action::Report(result.clone()))
    }
}

fn may_copy_outputs(
    outcome: Outcome,
    progress: &AttemptProgress,
    stop: Option<StopCondition>,
) -> bool {
    let is_start_error = matches!(outcome, Outcome::StartFailed | Outcome::ImagePullFailed);
    let has_run = has_ended_by_itself(outcome)
        || outcome == Outcome::TimedOut
        || is_start_error && progress.is_between_steps();
    // After a stop without a grace period, the expiry of the lease would go unnoticed, and this
    // attempt could overwrite the outputs of the next one.
    has_run && stop.is_none_or(|stop| stop.grace > Millis(0))
}

/// What the container needs next. `state` is `None` if it does not exist.
pub(crate) fn container_action(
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

/// Does not create or start an attempt before all previous ones of the same task are removed. If
/// the kill of one hangs, the task would otherwise run twice on one node.
fn wait_if_previous_remain(action: Action, previous_remain: bool) -> Action {
    match action {
        Action::Create | Action::Start if previous_remain => Action::WaitForPrevious,
        other => other,
    }
}

/// Does not recreate a container after a start request: it may have run and been removed since,
/// even if the request timed out.
fn fail_if_container_missing(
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
fn fail_if_retries_exhausted(action: Action, tries: &StartRetries) -> Action {
    let exhausted = tries.count >= START_TRIES;
    match action {
        Action::Create if exhausted => Action::Finalize(not_started(&tries.reason)),
        Action::Start if exhausted => Action::RemoveUnstarted(not_started(&tries.reason)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use model::jobs::attempt::ExitStatus;

    use super::*;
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
        assert_eq!(container_action(&accepted, None, None), Action::Create);
        assert_eq!(
            container_action(&accepted, Some(&ContainerState::Created), None),
            Action::Start
        );
        assert_eq!(
            container_action(&accepted, Some(&running_state), None),
            Action::RecordStarted(StartInfo::default())
        );
        assert_eq!(
            container_action(&running(), Some(&running_state), None),
            Action::Wait
        );
    }

    #[test]
    fn stop_before_the_start_creates_nothing() {
        for state in [None, Some(&ContainerState::Created)] {
            let action =
                container_action(&AttemptProgress::Accepted, state, Some(StopCause::Cancel));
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
                outcome(container_action(&running(), Some(&state), stop)),
                expected,
                "{state:?} {stop:?}"
            );
        }
    }

    #[test]
    fn attempt_waits_until_previous_ones_are_removed() {
        let running_state = ContainerState::Running(StartInfo::default());
        let next = |state, stop| container_action(&AttemptProgress::Accepted, state, stop);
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
            container_action(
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
        let missing = fail_if_retries_exhausted(
            container_action(&AttemptProgress::Accepted, None, None),
            &tries,
        );
        assert_eq!(outcome(missing), Outcome::NotStarted);
        // After a start request it may have run, and must not be reported as not started.
        let removed = fail_if_container_missing(
            container_action(&AttemptProgress::Accepted, None, None),
            true,
            None,
        );
        assert_eq!(
            outcome(fail_if_retries_exhausted(removed, &tries)),
            Outcome::SystemError
        );
        let running_state = ContainerState::Running(StartInfo::default());
        let action = fail_if_retries_exhausted(
            container_action(&AttemptProgress::Accepted, Some(&running_state), None),
            &tries,
        );
        assert_eq!(action, Action::RecordStarted(StartInfo::default()));
    }

    #[test]
    fn exit_counts_even_if_the_start_was_not_recorded() {
        assert_eq!(
            outcome(container_action(
                &AttemptProgress::Accepted,
                Some(&exit(3, false)),
                None
            )),
            Outcome::Failed
        );
    }

    #[test]
    fn missing_container_is_not_recreated_after_a_start_request() {
        let create = || container_action(&AttemptProgress::Accepted, None, None);
        assert_eq!(
            fail_if_container_missing(create(), false, None),
            Action::Create
        );
        let missing = fail_if_container_missing(create(), true, None);
        assert_eq!(outcome(missing), Outcome::SystemError);
        let created = container_action(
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
            |state: ContainerState, stop| match container_action(&running(), Some(&state), stop) {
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
            outcome(container_action(&running(), None, None)),
            Outcome::SystemError
        );
    }
}

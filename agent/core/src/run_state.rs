//! What a worker knows about an attempt only in memory, above all which stages are left.
//!
//! No stage is persisted. After a restart, those before the start run again while there is no
//! container, and those after the exit while that is not persisted.

use std::sync::Arc;

use model::files::checkpoint::Saved;
use model::jobs::assignment::NotStarted;
use model::jobs::attempt::{ExitStatus, Outcome};
use model::jobs::plan::Stages;
use model::jobs::spec::JobSpec;

use crate::attempt_table::AttemptHandle;
use crate::container::ContainerState;
use crate::outcome::AttemptOutcome;
use crate::progress::{AttemptProgress, StopCondition};

/// Whoever executes an action records its result here.
#[derive(Clone, Debug, Default)]
pub struct RunState {
    /// Its job, which says what counts as a success.
    pub(crate) spec: Arc<JobSpec>,
    /// What may be in the place of its directory.
    pub leftovers: Leftovers,
    /// Whether it may use the resources of its chain.
    pub turn: TurnState,
    /// It has not tried to mount its uploads while it waits.
    pub mounts_ahead: bool,
    /// The running task that it follows, once its start can be prepared.
    pub front: Option<model::AttemptId>,
    /// It has tried to prepare its start.
    pub is_prepared: bool,
    /// The prolog is still to run.
    pub prolog: bool,
    /// The stages of its plan that are left.
    pub stages: Stages,
    /// Its checkpoint, for the report.
    pub checkpoint: Option<Saved>,
    /// The epilog is still to run.
    pub epilog: bool,
    /// Its files are still to be made durable.
    pub(crate) sync: bool,
    /// A start was requested, and may have taken effect.
    pub start_requested: bool,
    /// Its failures to start.
    pub tries: StartRetries,
    /// The exit code of its program, once the shim keeps it for debugging.
    pub kept_with: Option<u8>,
    /// It may have started, but its container is missing: processes may still be running.
    pub container_missing: bool,
    /// Its outcome, and the stop request from which that has followed.
    pub(crate) ended: Option<(AttemptOutcome, Option<StopCondition>)>,
    may_have_begun: bool,
}

/// See [`RunState::leftovers`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Leftovers {
    /// Nothing: this process has cleared it.
    #[default]
    None,
    /// The files of a run that the cluster has lost in a restore.
    OfLostRun,
    /// Also its own files, which must stay if it has a container.
    OfAnyRun,
}

/// See [`RunState::turn`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TurnState {
    /// It may, or it is in no chain.
    #[default]
    Taken,
    /// Not yet.
    Awaited,
    /// It must be given back, unless it has a container.
    Recalled,
}

/// Consecutive failed tries to create or start an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartRetries {
    /// Number of tries.
    pub count: u32,
    /// The last error.
    pub reason: String,
}

impl RunState {
    /// The state before the first action, on a node that may have a prolog and an epilog.
    pub fn new(handle: &AttemptHandle, stages: Stages, has_hooks: bool) -> RunState {
        RunState {
            spec: handle.assignment.spec.clone(),
            leftovers: if handle.is_resumed {
                Leftovers::OfAnyRun
            } else {
                Leftovers::OfLostRun
            },
            turn: handle
                .turn
                .as_ref()
                .map_or(TurnState::Taken, |_| TurnState::Awaited),
            prolog: has_hooks,
            stages,
            epilog: has_hooks,
            mounts_ahead: stages.inputs,
            sync: true,
            may_have_begun: handle.may_have_begun,
            ..RunState::default()
        }
    }

    /// Records an inspection, from which the outcome follows anew.
    pub fn on_inspected(&mut self, progress: &AttemptProgress, state: Option<&ContainerState>) {
        let has_started = progress.running().is_some() && !progress.is_between_steps();
        self.container_missing = (has_started || self.start_requested) && state.is_none();
        self.ended = None;
        // It has had its turn before a restart.
        if state.is_some() {
            self.turn = TurnState::Taken;
        }
    }

    /// Records the outcome, once the logs and result files are complete.
    pub fn on_finalized(&mut self, result: AttemptOutcome, stop: Option<StopCondition>) {
        self.ended = Some((result, stop));
    }

    /// True if nothing but its turn must come before its container.
    pub fn may_prepare(&self) -> bool {
        let is_clear = self.leftovers == Leftovers::None;
        is_clear && !self.is_prepared && !self.prolog && !self.stages.inputs
    }

    /// Ends a prefetched task without an attempt. Before a restart, its prolog may have run.
    pub fn give_back(&mut self) {
        self.epilog &= self.may_have_begun;
        self.on_finalized(
            AttemptOutcome::unstarted(NotStarted::GivenBack, String::new()),
            None,
        );
    }

    /// Records that the files are durable, or why they are not. Returns a changed outcome.
    pub fn on_synced(&mut self, synced: Result<(), String>) -> Option<AttemptOutcome> {
        self.sync = false;
        let ((result, _), cause) = self.ended.as_mut().zip(synced.err())?;
        result.lose_files(&cause).then(|| result.clone())
    }

    /// Records that the checkpoint is saved, or why it is not.
    pub fn on_checkpoint(&mut self, saved: Saved) {
        self.stages.checkpoint = false;
        self.checkpoint = Some(saved);
    }

    /// The exit status of the program; empty before its end.
    pub fn exit_status(&self) -> ExitStatus {
        let result = self.ended.as_ref().map(|(result, _)| result.exit);
        result.unwrap_or_default()
    }

    /// Records that the other ranks have succeeded, or that one has lost a process. In that case
    /// the stage stays, since a new stop request lets the outcome follow anew.
    pub fn on_exit_barrier(&mut self, has_oom_kill: bool) {
        match &mut self.ended {
            Some((result, _)) if has_oom_kill => result.lose_process(),
            Some(_) | None => self.stages.exit_barrier = false,
        }
    }

    /// Records that the outputs are copied, or why they are not.
    pub fn on_outputs(&mut self, copied: Result<(), String>) {
        self.stages.outputs = false;
        if let (Some((result, _)), Err(message)) = (&mut self.ended, copied) {
            result.add_note(&message);
            if result.outcome == Outcome::Succeeded {
                result.outcome = Outcome::OutputFailed;
            }
        }
    }
}

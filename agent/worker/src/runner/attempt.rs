//! Runs one attempt, from its assignment to its removal: executes the actions of [`next_action`].
//!
//! An error or timeout of the engine says nothing about the attempt: the call is repeated. Only an
//! attempt that has never started is given up, after a limited number of tries.

mod availability;
mod checkpoint;
mod control;
mod cpus;
mod deadlines;
mod debug;
mod end;
mod extend;
mod hooks;
mod init_steps;
mod leftovers;
mod limits;
mod memory;
mod published;
mod ranks;
mod running;
mod scratch;
mod staging;
mod sync;
mod turn;
mod usage;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::attempt_table::{AttemptHandle, any_remaining};
use agent_core::backoff::Backoff;
use agent_core::clock;
use agent_core::container::ContainerState;
use agent_core::cpu_set::CpuSet;
use agent_core::init_steps::InitStepPhase;
use agent_core::next_action::{Action, next_action};
use agent_core::outcome::terminal_error;
use agent_core::progress::{AttemptProgress, PersistedAttempt, Running, StopCondition};
use agent_core::run_state::{RunState, StartRetries};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, AttemptEvent, AttemptRef};
use model::jobs::attempt::{StartInfo, Usage};
use model::jobs::plan::AttemptPlan;
use runtime::blocking;
use runtime::shim::StopTime;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::prestart::{
    ask_heads, create_dirs, ensure_closed, mount_automounts, mount_secrets, mount_volumes,
};
use super::shared::Shared;
use crate::files::arrays::ArrayFiles;
use crate::files::disk_limit::DiskLimitExcess;
use crate::state_db::StateDbError;

/// Backoff after a failed call.
const BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(200),
    max: Duration::from_secs(5),
};
/// A start that takes longer triggers a health check of the node.
const SLOW_START: Duration = Duration::from_secs(10);

/// Task that runs one attempt.
pub(super) struct AttemptRunner {
    shared: Arc<Shared>,
    assignment: Arc<Assignment>,
    persisted: PersistedAttempt,
    stops: watch::Receiver<Option<StopCondition>>,
    exit_acked: watch::Receiver<bool>,
    /// See [`AttemptHandle::previous_attempts`].
    previous_attempts: Vec<watch::Receiver<bool>>,
    /// See [`AttemptHandle::turn`].
    turn: Option<watch::Receiver<agent_core::chain::Turn>>,
    /// Set if the attempt may share files with the other tasks of its array.
    array_files: Option<Arc<ArrayFiles>>,
    /// Set if a record has replaced its directory: the bytes of its logs.
    recorded_bytes: Option<u64>,
    attempt_dir: AttemptDir,
    attempt_ref: AttemptRef,
    failures: u32,
    run: RunState,
    has_prolog: bool,
    /// Whether the node has an epilog when the attempt ends.
    has_epilog: OnceLock<bool>,
    /// The syncs of the node that had failed before it.
    sync_failures: u64,
    /// What [`Action::Finalize`] has found, for the report.
    exit: end::ExitDetails,
    /// Set once the inputs are fetched.
    inputs: Option<staging::FetchedInputs>,
    volumes_checked_at: Option<Instant>,
    /// Its directory was created before its turn.
    has_dirs: bool,
    /// The secrets are mounted for the runtime.
    secrets_mounted: bool,
    pins: super::image::Pins,
    /// Set while it may have processes that the node must not take for those of others.
    registration: Option<crate::availability::Registration>,
    usage: Usage,
    /// When it started, by the clock of its usage series.
    start_since_boot: Option<model::Millis>,
    /// The port bindings have been reported, or there are none.
    ports_reported: bool,
    /// How it exceeds its disk limit, if it does.
    disk_excess: DiskLimitExcess,
    /// When the stop request was first handled; start of the grace period.
    stopping_since: Option<Instant>,
    /// When the shim would stop the attempt; `None` if that is not known.
    stop_time: Option<StopTime>,
    /// The CPUs that it was started with, until it is watched.
    first_cpus: CpuSet,
    control: control::ControlState,
}

impl AttemptRunner {
    pub(super) fn new(
        shared: Arc<Shared>,
        handle: AttemptHandle,
        array_files: Option<Arc<ArrayFiles>>,
    ) -> AttemptRunner {
        let mut stages = AttemptPlan::of(&handle.assignment).stages;
        stages.inputs &= shared.runtime.uses_workdir();
        stages.outputs &= shared.runtime.uses_workdir();
        stages.checkpoint &= shared.runtime.uses_workdir();
        let mut run = RunState::new(&handle, stages, shared.options.hooks.is_some());
        // Saves an inspection.
        run.prolog &= shared.options.hooks.iter().any(|hooks| hooks.has("prolog"));
        let AttemptHandle {
            assignment,
            state: persisted,
            stop_request: stops,
            desired,
            exit_acked,
            turn,
            previous_attempts,
            may_have_begun: _,
            is_resumed: _,
        } = handle;
        let attempt_ref = assignment.attempt_ref();
        let storage = &shared.options.storage;
        let attempt_dir = if shared.runtime.uses_workdir() && array_files.is_none() {
            storage.attempt_dir(attempt_ref.attempt, attempt_ref.fencing_token)
        } else {
            storage.without_directory(attempt_ref.attempt, attempt_ref.fencing_token)
        };
        let ports_reported = assignment.spec.ports.is_empty();
        let watcher = shared
            .options
            .watcher
            .as_ref()
            .filter(|_| persisted.progress.running().is_some());
        AttemptRunner {
            registration: watcher.and_then(|watcher| watcher.register(&assignment, &attempt_dir)),
            sync_failures: storage.sync_failures(),
            shared,
            assignment,
            control: control::ControlState::new(desired, &persisted),
            persisted,
            stops,
            exit_acked,
            turn,
            array_files,
            recorded_bytes: None,
            previous_attempts,
            attempt_dir,
            attempt_ref,
            failures: 0,
            has_prolog: run.prolog,
            has_epilog: OnceLock::new(),
            run,
            exit: Default::default(),
            inputs: None,
            volumes_checked_at: None,
            has_dirs: false,
            secrets_mounted: false,
            pins: Default::default(),
            usage: Usage::default(),
            start_since_boot: None,
            ports_reported,
            disk_excess: DiskLimitExcess::default(),
            stopping_since: None,
            stop_time: None,
            first_cpus: CpuSet::new(),
        }
    }

    /// Runs the attempt until it is removed. If the state database fails, the process exits; until
    /// then, limits and stop requests are still enforced.
    pub(super) async fn run(mut self) {
        if let Err(error) = self.run_actions().await {
            // A full channel means that another error already ends the process.
            let _ = self.shared.failed.try_send(error);
            self.enforce_stop().await;
        }
    }

    /// Stops the attempt if required, without persisting anything: after a restart, `goagent`
    /// inspects how it ended.
    async fn enforce_stop(&mut self) {
        while let Some(ContainerState::Running(_)) = self.inspect().await {
            self.persisted.stop = *self.stops.borrow_and_update();
            self.watch().await;
        }
        self.shared.table().mark_removed(self.attempt_ref.attempt);
    }

    async fn run_actions(&mut self) -> Result<(), StateDbError> {
        let mut action = self.decide(None).await?;
        while action != Action::CleanUp {
            action = if self.is_local(&action) {
                runtime::in_place(Box::pin(self.run_local_actions(action))).await?
            } else {
                self.run_action(action).await?
            };
        }
        self.clean_up().await
    }

    /// True for the actions of a short task that need no other machine.
    pub(super) fn is_local(&self, action: &Action) -> bool {
        matches!(action, Action::Create | Action::Start | Action::Finalize(_))
            && self.assignment.chain().is_some()
            && self.assignment.mounts.is_empty()
            && !self.reads_in_place()
            && self.shared.runtime.shims().is_some()
            && self
                .shared
                .options
                .storage
                .layers
                .is_local(&self.attempt_dir.dir)
    }

    /// Runs a small step in the job directory. A short task needs no other thread for it.
    async fn in_directory<T>(&self, step: impl Future<Output = T>) -> T {
        if self.is_local(&Action::Create) {
            return runtime::in_place(step).await;
        }
        step.await
    }

    async fn run_local_actions(&mut self, mut action: Action) -> Result<Action, StateDbError> {
        while action == Action::Inspect || self.is_local(&action) {
            action = self.run_action(action).await?;
        }
        Ok(action)
    }

    /// Returns the next action.
    async fn run_action(&mut self, action: Action) -> Result<Action, StateDbError> {
        if self.needs_check(&action) {
            let checked = Box::pin(self.check_availability(&action)).await;
            if !matches!(checked, Some(Ok(()))) {
                if let Some(Err(result)) = checked {
                    Box::pin(self.finalize(result)).await?;
                }
                return self.decide(None).await;
            }
        }
        let mut inspected = None;
        match action {
            Action::Inspect => {
                let state = self.inspect().await;
                self.run
                    .on_inspected(&self.persisted.progress, state.as_ref());
                inspected = Some(state);
            }
            Action::ClearDirectory => Box::pin(self.clear_directory()).await?,
            Action::MountAhead => Box::pin(self.mount_ahead()).await,
            Action::WaitForTurn => self.wait_for_turn().await,
            Action::PrepareStart(front) => Box::pin(self.prepare_start(front)).await,
            Action::GiveBack => self.run.give_back(),
            Action::WaitForPrevious => self.wait_for_previous().await,
            Action::Prolog => Box::pin(self.run_prolog()).await?,
            Action::FetchInputs => Box::pin(self.fetch_inputs()).await?,
            Action::Create => self.create().await?,
            Action::WaitForGang => Box::pin(self.wait_for_gang()).await,
            Action::Start => {
                self.log_input_notes().await;
                self.start().await?;
            }
            Action::RecordStarted(started) => self.record_started(started, None).await?,
            Action::Wait => self.watch().await,
            Action::HoldForDebugging(code) => {
                self.control.kept_with.send_replace(Some(code));
                self.watch().await;
            }
            Action::Finalize(result) => self.end_step(result).await?,
            Action::RemoveInitStep => Box::pin(self.remove_step()).await?,
            Action::RemoveUnstarted(result) => self.remove_unstarted(result).await?,
            Action::WaitForRanks => Box::pin(self.wait_for_ranks()).await,
            Action::CopyOutputs(outcome) => Box::pin(self.copy_outputs(outcome)).await,
            Action::SaveCheckpoint(outcome) => Box::pin(self.save_checkpoint(outcome)).await,
            Action::Epilog(result) => self.run_epilog(&result).await,
            Action::SyncFiles(result) => self.sync_files(result).await,
            Action::Report(result) => {
                self.registration = None;
                self.report_exit(result).await?;
            }
            Action::CleanUp => {}
        }
        self.decide(inspected).await
    }

    async fn decide(
        &mut self,
        inspected: Option<Option<ContainerState>>,
    ) -> Result<Action, StateDbError> {
        // A stop request that has come since does not change how the program has ended.
        if !matches!(inspected, Some(Some(ContainerState::Exited { .. }))) {
            self.apply_stop_request().await?;
        }
        let previous_remain = any_remaining(&self.previous_attempts);
        Ok(next_action(
            &self.persisted,
            &self.run,
            inspected,
            previous_remain,
        ))
    }

    /// Persists a new stop request before it takes effect.
    async fn apply_stop_request(&mut self) -> Result<(), StateDbError> {
        let stop = *self.stops.borrow_and_update();
        if stop != self.persisted.stop {
            self.persisted.stop = stop;
            self.save().await?;
        }
        Ok(())
    }

    async fn save(&self) -> Result<(), StateDbError> {
        self.shared
            .state_db
            .put_state(self.attempt_ref.attempt, self.persisted.clone())
            .await
    }

    /// Returns the container's state. Repeated until the runtime responds.
    async fn inspect(&mut self) -> Option<ContainerState> {
        loop {
            match self.shared.runtime.inspect(&self.attempt_dir).await {
                Ok(status) => return status.map(|status| status.state),
                Err(error) => self.wait_before_retry("inspect", &error).await,
            }
        }
    }

    async fn is_running(&mut self) -> bool {
        matches!(self.inspect().await, Some(ContainerState::Running(_)))
    }

    async fn wait_before_retry(&mut self, what: &str, error: &RuntimeError) {
        self.failures = self.failures.saturating_add(1);
        let attempt = self.attempt_ref.attempt;
        tracing::warn!(%attempt, %error, failures = self.failures, "{what} failed");
        self.shared.health.report_failure();
        // A new stop request ends the backoff.
        tokio::select! {
            () = sleep(BACKOFF.delay(self.failures)) => {}
            _ = self.stops.changed() => {}
        }
    }

    /// Waits until all previous attempts of the task are removed, or for a new stop request.
    async fn wait_for_previous(&mut self) {
        let previous_attempts = &mut self.previous_attempts;
        let removed = async {
            for attempt in previous_attempts {
                // An error means that the entry was dropped, which happens only after removal.
                let _ = attempt.wait_for(|removed| *removed).await;
            }
        };
        tokio::select! {
            () = removed => self.previous_attempts.clear(),
            _ = self.stops.changed() => {}
        }
    }

    /// Waits until every rank has its image and its inputs, or for a new stop request.
    async fn wait_for_gang(&mut self) {
        if let Some(calls) = &self.shared.options.calls {
            let watcher = self.shared.options.watcher.as_ref();
            let probe = async { watcher?.probe_peers(&self.assignment).await };
            // Before the barrier, so that no rank starts much later than the others.
            let warning = tokio::select! {
                warning = probe => warning,
                _ = self.stops.changed() => return,
            };
            if let Some(warning) = warning {
                self.log_error(format!("goagent: {warning}")).await;
            }
            tokio::select! {
                () = calls.wait_for_gang(self.attempt_ref) => {}
                _ = self.stops.changed() => return,
            }
        }
        self.run.stages.barrier = false;
    }

    async fn create(&mut self) -> Result<(), StateDbError> {
        if self.is_between_steps() && !self.may_continue().await {
            return Ok(());
        }
        if let Err(error) = self.create_scratch().await {
            return self.handle_start_error("create", Err(error)).await;
        }
        let shared = self.shared.clone();
        let (attempt_dir, assignment) = (self.attempt_dir.clone(), self.step_assignment());
        let interruption = self.wait_interruption();
        let must_be_closed = assignment.spec.run_as_root && self.is_between_steps();
        let has_dirs = self.has_dirs || self.inputs.is_some() && !self.is_between_steps();
        let result = tokio::select! {
            result = async {
                if let Some(reason) = self.assignment.invalid_reason() {
                    return Err(RuntimeError::InvalidRequest { reason });
                }
                if !shared.runtime.uses_workdir() {
                    return shared.runtime.create(&assignment, &attempt_dir).await;
                }
                Box::pin(runtime::resolve_nodes(&assignment)).await;
                let dir = || attempt_dir.clone();
                if must_be_closed {
                    ensure_closed(shared.clone(), dir()).await?;
                }
                let array = self.array_files.clone();
                if !has_dirs {
                    create_dirs(shared.clone(), dir(), assignment.clone(), array).await?;
                }
                Box::pin(mount_automounts(&shared, &self.assignment)).await;
                let mounted = mount_volumes(shared.clone(), dir(), assignment.clone()).await?;
                let mounted = ask_heads(&shared, attempt_dir.attempt_ref(), mounted).await?;
                let mounted = shared.options.proxy.add_to(mounted);
                let mounted = mount_secrets(shared.clone(), dir(), mounted).await?;
                self.secrets_mounted = true;
                let (job, pins) = (&self.assignment.spec, &mut self.pins);
                let mounted = Box::pin(super::image::settle(&shared, job, mounted, pins)).await?;
                shared.runtime.create(&mounted, &attempt_dir).await
            } => result,
            // Cancels a long image pull. The next inspect shows how far the creation got.
            _ = self.stops.changed() => return Ok(()),
            () = interruption => return Ok(()),
        };
        self.handle_start_error("create", result).await
    }

    async fn start(&mut self) -> Result<(), StateDbError> {
        if self.is_between_steps() && !self.may_continue().await {
            return Ok(());
        }
        if let Err(error) = self.mount_all().await {
            return self.handle_start_error("mount volumes", Err(error)).await;
        }
        self.set_first_cpus().await;
        let first_request = (!self.run.start_requested).then(Instant::now);
        let result = {
            let mut started = self.shared.runtime.start(&self.attempt_dir);
            match timeout(SLOW_START, &mut started).await {
                Ok(result) => result,
                Err(_) => {
                    self.shared.health.report_failure();
                    started.await
                }
            }
        };
        // A missing container cannot have been started.
        self.run.start_requested |= !matches!(result, Err(RuntimeError::NotFound));
        match result {
            Ok(started) => self.record_started(started, first_request).await,
            Err(error) => self.handle_start_error("start", Err(error)).await,
        }
    }

    /// Mounts volumes and secrets at the paths that the container was created with.
    async fn mount_all(&mut self) -> Result<(), RuntimeError> {
        if !self.shared.runtime.uses_workdir() {
            return Ok(());
        }
        // Again, because they may have expired during the pull of the image.
        for warning in Box::pin(mount_automounts(&self.shared, &self.assignment)).await {
            Box::pin(self.log_error(format!("goagent: {warning}"))).await;
        }
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        let mounted =
            mount_volumes(shared.clone(), attempt_dir.clone(), self.step_assignment()).await?;
        if !self.secrets_mounted {
            mount_secrets(shared, attempt_dir, mounted).await?;
            self.secrets_mounted = true;
        }
        Ok(())
    }

    async fn handle_start_error(
        &mut self,
        what: &str,
        result: Result<(), RuntimeError>,
    ) -> Result<(), StateDbError> {
        let Err(error) = result else {
            self.failures = 0;
            self.run.tries = StartRetries::default();
            return Ok(());
        };
        if let Some(result) = terminal_error(&error) {
            // If it runs despite the error, the next action records the start.
            if self.run.start_requested && self.is_running().await {
                return Ok(());
            }
            return self.end_step(result).await;
        }
        // Like a running step, the next one outlasts an outage of the heads.
        let waits =
            self.is_between_steps() && matches!(error, RuntimeError::NoHeadAvailable { .. });
        self.run.tries = StartRetries {
            count: self.run.tries.count.saturating_add((!waits).into()),
            reason: error.to_string(),
        };
        self.wait_before_retry(what, &error).await;
        Ok(())
    }

    /// `age`: how long ago the attempt has started.
    fn set_running(&mut self, started: StartInfo, age: model::Millis) {
        let start = clock::boottime().minus(age);
        self.persisted.progress = AttemptProgress::Running(Running {
            started,
            boot_ms: start.0.saturating_sub(self.input_millis()),
            control: Default::default(),
            steps: Default::default(),
        });
    }

    fn report_start(&self, started: StartInfo) {
        if self.ports_reported {
            self.shared
                .set_report(self.attempt_ref, AttemptEvent::Running(started));
        }
    }

    /// `requested_at`: when the call began that has launched the attempt, if that is known.
    async fn record_started(
        &mut self,
        mut started: StartInfo,
        requested_at: Option<Instant>,
    ) -> Result<(), StateDbError> {
        started.pin.clone_from(&self.pins.found);
        self.failures = 0;
        if let AttemptProgress::Running(running) = &mut self.persisted.progress {
            running.steps.phase = InitStepPhase::Started;
            // The new shim has only the deadlines of its launch.
            self.stop_time = None;
            self.save().await?;
        } else {
            // The start of a task returns late, because it waits for a quick exit.
            let waited = requested_at
                .filter(|_| self.assignment.array.is_some())
                .and_then(|at| u64::try_from(at.elapsed().as_millis()).ok());
            let age = clock::now()
                .since(started.at)
                .min(model::Millis(waited.unwrap_or(0)));
            self.set_running(started.clone(), age);
            if let Some(requested_at) = requested_at {
                self.keep_launch_deadlines(requested_at);
            }
            // If a task has exited already, the record of that follows, and includes the start.
            if !AttemptPlan::of(&self.assignment).reports_start_with_exit || !self.has_shim_exited()
            {
                self.save().await?;
                self.report_start(started);
            } else {
                self.exit.unreported_start = Some(started);
            }
        }
        if !self.assignment.spec.secrets.is_empty() {
            // The running container has a mount of its own, and is never started again.
            let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
            let unmounted = blocking("unmount", move || {
                shared.options.volumes.unmount_secrets(&attempt_dir);
                Ok(())
            });
            let _ = unmounted.await;
        }
        Ok(())
    }
}

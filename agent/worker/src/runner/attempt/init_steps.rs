//! Init steps: gives the runtime one step at a time, and moves on when it has ended.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;

use agent_core::clock;
use agent_core::control::Adjustment;
use agent_core::init_steps::{InitStepPhase, InitStepProgress};
use agent_core::outcome::{AttemptOutcome, continues_after, limit_exceeded};
use agent_core::progress::AttemptProgress;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, StopCause};
use model::jobs::attempt::{Outcome, StartInfo};
use model::jobs::execution::{InitStep, InitStepResult};
use model::{Bytes, Millis};
use runtime::blocking;
use tokio::time::sleep_until;

use super::AttemptRunner;
use crate::files;
use crate::state_db::StateDbError;

/// Permissions of the logs.
const LOG_MODE: u32 = 0o640;

impl AttemptRunner {
    /// `None` before the start of the first step.
    pub(super) fn steps(&self) -> Option<&InitStepProgress> {
        self.persisted.progress.running().map(|it| &it.steps)
    }

    fn step_index(&self) -> usize {
        self.steps().map_or(0, |steps| steps.ended.len())
    }

    /// The current step, unless that is the job's own program.
    pub(super) fn init_step(&self) -> Option<&InitStep> {
        let steps = &self.assignment.spec.execution().init_steps;
        steps.get(self.step_index())
    }

    /// True from the end of a step until the start of the next one is recorded.
    pub(super) fn is_between_steps(&self) -> bool {
        self.persisted.progress.is_between_steps()
    }

    /// The assignment for the runtime: the current step is its program, with the time that is
    /// left and the most memory that it can get, and without placeholders.
    pub(super) fn step_assignment(&self) -> Arc<Assignment> {
        let assignment = &*self.assignment;
        if assignment.spec.execution.is_none() && assignment.spec.auto_memory().is_none() {
            return self.assignment.clone();
        }
        let mut spec = assignment.spec.up_to_step(self.step_index());
        if let Some(auto) = spec.auto_memory() {
            spec.resources.memory = auto.max;
        }
        if let Some(execution) = &mut spec.execution {
            let task = assignment.attempt.task;
            let is_array =
                assignment.array.is_some() && !assignment.spec.placement().first_node_only;
            Arc::make_mut(execution).expand(task, is_array, &assignment.node);
        }
        if let Some(running) = self.persisted.progress.running() {
            let elapsed = running.elapsed(clock::boottime());
            let limit = running.time_limit(&assignment.spec);
            spec.time_limit = limit.map(|limit| limit.minus(elapsed));
        }
        Arc::new(Assignment {
            spec: Arc::new(spec),
            ..assignment.clone()
        })
    }

    /// Handles the end of the current step: goes on to the next one, or finalizes the attempt.
    pub(super) async fn end_step(&mut self, result: AttemptOutcome) -> Result<(), StateDbError> {
        match self.init_step() {
            Some(step) if continues_after(step, &result) => Box::pin(self.advance(result)).await,
            Some(_) | None => self.finalize(result).await,
        }
    }

    async fn advance(&mut self, result: AttemptOutcome) -> Result<(), StateDbError> {
        if result.outcome == Outcome::StartFailed {
            self.log_error(result.message.clone()).await;
        }
        let ended = self.step_result(&result).await;
        let output = Bytes(ended.stdout_end.0.saturating_add(ended.stderr_end.0));
        let limit = self.assignment.spec.output_limit;
        if limit.is_some_and(|limit| output > limit) {
            return self
                .finalize(limit_exceeded(result, StopCause::OutputLimit))
                .await;
        }
        if self.has_left_too_much().await {
            self.stop_for(StopCause::DiskLimit, self.assignment.spec.grace_period);
        }
        let missing_output = self.missing_output().await;
        self.read_usage().await;
        let is_first_report = self.steps().is_none();
        let started = result.started.unwrap_or_else(|| StartInfo {
            at: ended.started_at,
            ..StartInfo::default()
        });
        if is_first_report {
            self.set_running(started.clone(), clock::now().since(started.at));
        }
        if let AttemptProgress::Running(running) = &mut self.persisted.progress {
            running.steps.ended.push(ended);
            running.steps.usage = self.usage;
            running.steps.missing_output = missing_output;
            running.steps.phase = InitStepPhase::Ended;
        }
        self.run.start_requested = false;
        self.run.tries = Default::default();
        self.save().await?;
        if is_first_report {
            self.report_start(started);
        }
        Ok(())
    }

    /// Removes the container of the step that has ended.
    pub(super) async fn remove_step(&mut self) -> Result<(), StateDbError> {
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        let is_frozen = *self.control.suspended.lock().await;
        let removed = async move {
            if is_frozen {
                shared.runtime.set_frozen(&attempt_dir, false).await?;
            }
            shared.runtime.remove(&attempt_dir).await?;
            // If a power failure brought the status file back, it would count for the next step.
            let shims = shared.runtime.shims().cloned();
            blocking("remove", move || shims.map_or(Ok(()), |it| it.sync())).await
        };
        if let Err(error) = removed.await {
            self.wait_before_retry("remove", &error).await;
            return Ok(());
        }
        if let AttemptProgress::Running(running) = &mut self.persisted.progress {
            running.steps.phase = InitStepPhase::Next;
        }
        self.save().await
    }

    /// Between steps, waits while the attempt is suspended. Returns false if it must stop.
    pub(super) async fn may_continue(&mut self) -> bool {
        let mut stops = self.stops.clone();
        let due = tokio::select! {
            biased;
            _ = stops.changed() => return false,
            due = Box::pin(self.follow_desired_state()) => due,
        };
        if due == Adjustment::TimeOut {
            self.stop_for(StopCause::TimeLimit, self.assignment.spec.grace_period);
        }
        due != Adjustment::TimeOut
    }

    /// Between steps, waits for the time limit or a request to suspend the attempt.
    pub(super) fn wait_interruption(&self) -> impl Future<Output = ()> + use<> {
        let (applies, deadline) = (self.is_between_steps(), self.time_limit_deadline(Millis(0)));
        let mut desired = self.control.desired.clone();
        let suspension = desired.borrow().and_then(|state| state.suspension);
        async move {
            let time_limit = async {
                match deadline {
                    Some(deadline) => sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            };
            let suspended = async {
                let changed = desired.wait_for(|it| it.and_then(|it| it.suspension) != suspension);
                changed.await.is_ok()
            };
            tokio::select! {
                () = time_limit => {}
                true = suspended, if applies => {}
            }
        }
    }

    /// Turns the outcome of the last step that was tried into that of the attempt.
    pub(super) fn include_earlier_steps(&self, result: &mut AttemptOutcome) {
        let Some(running) = self.persisted.progress.running() else {
            return;
        };
        if running.steps.ended.is_empty() {
            return;
        }
        // A requeue would repeat the earlier steps.
        if result.outcome == Outcome::NotStarted {
            result.outcome =
                if result.not_started == Some(model::jobs::assignment::NotStarted::LacksImage) {
                    Outcome::ImagePullFailed
                } else {
                    Outcome::SystemError
                };
        }
        let started = result.started.get_or_insert(running.started.clone());
        started.at = running.started.at;
    }

    /// The results of all init steps, of which the current one has ended with `last`. Names that
    /// step in the message.
    pub(super) async fn step_results(&self, last: &mut AttemptOutcome) -> Vec<InitStepResult> {
        let mut results = self.steps().map(|it| it.ended.clone()).unwrap_or_default();
        let has_run = last.started.is_some() || last.exit.code.is_some();
        let name = format!("init step {}", results.len() + 1);
        match (self.init_step(), has_run) {
            (Some(_), true) => {
                results.push(self.step_result(last).await);
                last.add_note(&format!("ended in {name}"));
            }
            (Some(_), false) => last.add_note(&format!("{name} has not run")),
            (None, false) if !results.is_empty() => last.add_note("only the init steps have run"),
            (None, _) => {}
        }
        results
    }

    async fn step_result(&self, result: &AttemptOutcome) -> InitStepResult {
        let finished_at = result.exited_at.unwrap_or_else(clock::now);
        let size = async |path| Bytes(tokio::fs::metadata(path).await.map_or(0, |it| it.len()));
        InitStepResult {
            started_at: result.started.as_ref().map_or(finished_at, |it| it.at),
            finished_at,
            exit_code: result.exit.code,
            stdout_end: size(self.attempt_dir.stdout()).await,
            stderr_end: size(self.attempt_dir.stderr()).await,
        }
    }

    /// Appends a line to the attempt's standard error.
    pub(super) async fn log_error(&self, line: String) {
        let path = self.attempt_dir.stderr();
        let written = blocking("write the log", move || {
            let mut options = files::log_options();
            let file = options.create(true).append(true).mode(LOG_MODE).open(&path);
            let written = file.and_then(|mut file| writeln!(file, "{line}"));
            written.map_err(|source| RuntimeError::Io { path, source })
        });
        if let Err(error) = written.await {
            tracing::warn!(attempt = %self.attempt_ref.attempt, %error, "cannot write the log");
        }
    }
}

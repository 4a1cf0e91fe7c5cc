//! Runs one attempt on one node: carries out the decisions of `next_action`, one at a time.
//!
//! The agent may crash between recording an action and performing it, and the other way round.

use agent_core::attempt_table::any_remaining;
use agent_core::container::{ContainerState, Signal};
use agent_core::next_action::{Action, next_action};
use agent_core::outcome::{AttemptOutcome, exit_report, terminal_error};
use agent_core::progress::{AttemptProgress, Running, StopCondition};
use agent_core::run_state::StartRetries;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{AttemptEvent, AttemptRef};
use model::jobs::attempt::{StartInfo, Usage};
use model::{AttemptId, Bytes};

use super::super::World;
use super::super::engine::{CallFault, Execution, SURVIVED_OOM_CODE};
use super::AttemptRunner;
use super::control::memory_use;

/// Milliseconds between two SIGKILLs.
const KILL_INTERVAL: u64 = 2_000;
/// Longest delay after a failed call, in milliseconds.
pub(super) const BACKOFF_MAX: u64 = 5_000;

impl World {
    /// Runs the next action of an attempt.
    pub(super) fn run_attempt(&mut self, agent: usize, attempt: AttemptId) -> anyhow::Result<()> {
        let now = self.now;
        let Some(run) = self.run(agent, attempt) else {
            return Ok(());
        };
        // A new stop request is handled even during the backoff after a failed call.
        let new_stop = *run.handle.stop_request.borrow() != run.handle.state.stop;
        if run.not_before > now && !new_stop {
            return Ok(());
        }
        let stop = self.record_stop_request(agent, attempt);
        let mut action = self.decide(agent, attempt, None);
        // It takes no time for a new attempt.
        if action == Some(Action::ClearDirectory) {
            self.clear_directory(agent, attempt)?;
            action = self.decide(agent, attempt, None);
        }
        if action == Some(Action::Inspect) {
            let fault = self.next_fault(agent);
            let Ok(seen) = self.agents[agent].engine.inspect(now, fault, attempt) else {
                return self.back_off(agent, attempt);
            };
            action = self.decide(agent, attempt, Some(seen));
        }
        let Some(action) = action else {
            return Ok(());
        };
        if !matches!(action, Action::Wait | Action::WaitForTurn | Action::CleanUp) {
            self.trace_event(|| format!("  {attempt} on agent {agent}: {action:?}"));
        }
        match action {
            Action::Inspect => anyhow::bail!("{attempt} is inspected twice"),
            Action::ClearDirectory => self.clear_directory(agent, attempt),
            Action::WaitForTurn
            | Action::MountAhead
            | Action::PrepareStart(_)
            | Action::GiveBack
            | Action::Prolog
            | Action::FetchInputs
            | Action::WaitForGang
            | Action::WaitForRanks
            | Action::CopyOutputs(_)
            | Action::SyncFiles(_)
            | Action::Epilog(_) => self.run_stage(agent, attempt, &action),
            Action::HoldForDebugging(code) => self.supervise(agent, attempt, stop, Some(code)),
            Action::SaveCheckpoint(outcome) => self.save_checkpoint(agent, attempt, outcome),
            Action::Report(outcome) => self.report_exit(agent, attempt, outcome),
            Action::Create => self.prepare(agent, attempt),
            Action::Start => self.start(agent, attempt),
            Action::WaitForPrevious => {
                self.cover("an attempt waited for the one before it");
                Ok(())
            }
            Action::RecordStarted(started) => self.record_started(agent, attempt, started),
            Action::Wait => self.supervise(agent, attempt, stop, None),
            Action::Finalize(outcome) => self.finalize_attempt(agent, attempt, outcome),
            Action::RemoveUnstarted(outcome) => self.discard(agent, attempt, outcome),
            Action::RemoveInitStep => anyhow::bail!("simulated jobs have no init steps"),
            Action::CleanUp => {
                self.settle_checkpoints(agent, attempt)?;
                self.clean_up(agent, attempt)
            }
        }
    }

    fn decide(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        inspected: Option<Option<ContainerState>>,
    ) -> Option<Action> {
        let AttemptRunner { handle, state, .. } = self.run(agent, attempt)?;
        if let Some(seen) = &inspected {
            state.on_inspected(&handle.state.progress, seen.as_ref());
        }
        Some(next_action(
            &handle.state,
            state,
            inspected,
            any_remaining(&handle.previous_attempts),
        ))
    }

    pub(super) fn run(&mut self, agent: usize, attempt: AttemptId) -> Option<&mut AttemptRunner> {
        self.agents[agent].process.as_mut()?.runs.get_mut(&attempt)
    }

    fn progress(&self, agent: usize, attempt: AttemptId) -> AttemptProgress {
        let record = self.agents[agent].disk.attempts.get(&attempt);
        record.map_or(AttemptProgress::Accepted, |(_, state)| {
            state.progress.clone()
        })
    }

    /// Records a new stop request before acting on it.
    fn record_stop_request(&mut self, agent: usize, attempt: AttemptId) -> Option<StopCondition> {
        let run = self.run(agent, attempt)?;
        let request = *run.handle.stop_request.borrow();
        if run.handle.state.stop != request {
            run.handle.state.stop = request;
            self.save(agent, attempt);
        }
        request
    }

    pub(super) fn save(&mut self, agent: usize, attempt: AttemptId) {
        let Some(state) = self.run(agent, attempt).map(|run| run.handle.state.clone()) else {
            return;
        };
        if let Some(record) = self.agents[agent].disk.attempts.get_mut(&attempt) {
            record.1 = state;
        }
    }

    /// Crashes the agent between two actions with a small probability.
    pub(super) fn crashes(&mut self, agent: usize) -> bool {
        // Otherwise, a node with short tasks would hardly ever be up.
        let crashes = self.has_fault(3) && (!self.users.has_chains || self.rng.chance(10));
        if crashes {
            self.cover("an agent crashed between two actions");
            self.crash_agent(agent);
        }
        crashes
    }

    fn next_fault(&mut self, agent: usize) -> CallFault {
        let fault = if !self.has_fault(40) {
            CallFault::None
        } else if self.rng.chance(60) {
            CallFault::ResponseLost
        } else {
            CallFault::RequestLost
        };
        if fault != CallFault::None {
            self.agents[agent].last_failure = self.now;
            self.cover("a call to an engine failed");
        }
        fault
    }

    fn back_off(&mut self, agent: usize, attempt: AttemptId) -> anyhow::Result<()> {
        let now = self.now;
        self.agents[agent].last_failure = now;
        if let Some(process) = &mut self.agents[agent].process {
            process.probe_requested = true;
        }
        if let Some(run) = self.run(agent, attempt) {
            run.failures = (run.failures + 1).min(10);
            run.not_before = now + (100 << run.failures).min(BACKOFF_MAX);
        }
        Ok(())
    }

    fn prepare(&mut self, agent: usize, attempt: AttemptId) -> anyhow::Result<()> {
        let (now, fault) = (self.now, self.next_fault(agent));
        let Some(run) = self.run(agent, attempt) else {
            return Ok(());
        };
        let assignment = run.handle.assignment.clone();
        match self.settle_image(agent, &assignment)? {
            Some(Ok(())) => {}
            Some(lacks) => return self.after_call(agent, attempt, lacks),
            None => return self.back_off(agent, attempt),
        }
        let fencing_token = assignment.fencing_token;
        let done = self.agents[agent]
            .engine
            .prepare(now, fault, attempt, fencing_token);
        if self.crashes(agent) {
            return Ok(());
        }
        self.after_call(agent, attempt, done)
    }

    fn start(&mut self, agent: usize, attempt: AttemptId) -> anyhow::Result<()> {
        if let Some(outcome) = self.refuse_gpus(agent, attempt)? {
            return self.finalize_attempt(agent, attempt, outcome);
        }
        let (now, fault) = (self.now, self.next_fault(agent));
        let execution = self.execution(agent, attempt);
        let code = execution.code;
        let mut has_started = false;
        let engine = &mut self.agents[agent].engine;
        let done = engine.start(now, fault, attempt, execution, &mut has_started);
        if has_started {
            self.check_stages_before_start(agent, attempt)?;
            self.on_start(agent, attempt, code)?;
        }
        if self.crashes(agent) {
            return Ok(());
        }
        if let Some(run) = self.run(agent, attempt) {
            run.state.start_requested |= !matches!(done, Err(RuntimeError::NotFound));
        }
        match done {
            Ok(started) => self.record_started(agent, attempt, started),
            Err(error) => self.after_call(agent, attempt, Err(error)),
        }
    }

    /// Returns how the program will behave. A job named `endless` never exits by itself, and
    /// neither does a rank that only waits for steps.
    fn execution(&mut self, agent: usize, attempt: AttemptId) -> Execution {
        let now = self.now;
        let clock = self.agents[agent].clock;
        let job = self.run(agent, attempt);
        let endless = job.is_some_and(|run| {
            let spec = &run.handle.assignment.spec;
            spec.name == "endless" || spec.only_waits(attempt.task.index)
        });
        let long = if self.rng.chance(20) { 8_000 } else { 1_500 };
        // The program of a gang must be able to outlast the time until its node is marked as down.
        let job = self.run(agent, attempt);
        let is_gang = job.is_some_and(|run| run.handle.assignment.spec.placement().first_node_only);
        let long = if is_gang { 20_000 } else { long };
        let spec = self
            .run(agent, attempt)
            .map(|run| run.handle.assignment.spec.clone())
            .unwrap_or_default();
        let is_short = spec.name == "short" && self.rng.below(200) > 0;
        let long = if is_short { 100 } else { long };
        let until = if endless {
            u64::MAX
        } else {
            now + 20 + self.rng.below(long)
        };
        Execution {
            started: StartInfo {
                at: clock.wall(now),
                container: format!("c{attempt}"),
                ..StartInfo::default()
            },
            since: now,
            is_debugged: spec.execution().debug,
            until,
            code: if is_short {
                0
            } else if spec.version >= 5 && !spec.execution().debug {
                self.rng.choose([0, 0, 0, 0, 1, 7, 200, SURVIVED_OOM_CODE])
            } else {
                self.rng.choose([0, 0, 0, 1, 7, 200])
            },
            ignores_sigterm: self.rng.chance(30),
        }
    }

    fn after_call(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        done: Result<(), RuntimeError>,
    ) -> anyhow::Result<()> {
        let Err(error) = done else {
            if let Some(run) = self.run(agent, attempt) {
                run.failures = 0;
                run.state.tries = StartRetries::default();
            }
            return Ok(());
        };
        if let Some(outcome) = terminal_error(&error) {
            return self.finalize_attempt(agent, attempt, outcome);
        }
        if let Some(run) = self.run(agent, attempt) {
            run.state.tries.count += 1;
            run.state.tries.reason = error.to_string();
        }
        self.back_off(agent, attempt)
    }

    fn record_started(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        started: StartInfo,
    ) -> anyhow::Result<()> {
        let boot_ms = self.agents[agent].clock.monotonic(self.now).0;
        if let Some(run) = self.run(agent, attempt) {
            run.failures = 0;
            run.handle.state.progress = AttemptProgress::Running(Running {
                started: started.clone(),
                boot_ms,
                control: Default::default(),
                steps: Default::default(),
            });
        }
        self.save(agent, attempt);
        self.publish(agent, attempt, AttemptEvent::Running(started));
        Ok(())
    }

    /// Reports an event that has just been recorded.
    fn publish(&mut self, agent: usize, attempt: AttemptId, event: AttemptEvent) {
        if self.crashes(agent) {
            return;
        }
        let Some(process) = self.agents[agent].process.as_mut() else {
            return;
        };
        let Some(run) = process.runs.get(&attempt) else {
            return;
        };
        let attempt_ref = AttemptRef {
            attempt,
            fencing_token: run.handle.assignment.fencing_token,
        };
        process.attempts.set_update(attempt_ref, event);
        self.report(agent);
    }

    /// Signals a program that has to stop, and checks its time limit.
    fn supervise(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        stop: Option<StopCondition>,
        kept_with: Option<u8>,
    ) -> anyhow::Result<()> {
        let now = self.now;
        let code = self.agents[agent].engine.kept_with(now, attempt);
        if let Some(run) = self
            .run(agent, attempt)
            .filter(|run| run.state.stages.debug_hold)
        {
            run.state.kept_with = code;
        }
        let may_signal = self.control(agent, attempt, kept_with)?;
        let Some(request) = stop.filter(|_| may_signal) else {
            return Ok(());
        };
        let Some(run) = self.run(agent, attempt) else {
            return Ok(());
        };
        let since = *run.stopping_since.get_or_insert(now);
        let kills = now >= since + request.grace.0;
        let kill_due = run.killed_at.is_none_or(|at| now >= at + KILL_INTERVAL);
        let signal = if kills && kill_due {
            run.killed_at = Some(now);
            Signal::Kill
        } else if !kills && !run.sigterm_sent {
            run.sigterm_sent = true;
            request.signal
        } else {
            return Ok(());
        };
        let fault = self.next_fault(agent);
        // The result is ignored: the next inspection shows whether the signal arrived.
        let _ = self.agents[agent]
            .engine
            .signal(now, fault, attempt, signal);
        Ok(())
    }

    fn finalize_attempt(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        outcome: AttemptOutcome,
    ) -> anyhow::Result<()> {
        if let Some(run) = self.run(agent, attempt) {
            run.state.on_finalized(outcome, run.handle.state.stop);
        }
        Ok(())
    }

    fn report_exit(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        outcome: AttemptOutcome,
    ) -> anyhow::Result<()> {
        self.check_epilog(agent, attempt)?;
        let at = outcome
            .exited_at
            .unwrap_or(self.agents[agent].clock.wall(self.now));
        let usage = Usage {
            memory_peak: outcome
                .started
                .as_ref()
                .map_or(Bytes(0), |_| memory_use(attempt)),
            ..Usage::default()
        };
        let mut report = exit_report(outcome, &self.progress(agent, attempt), at, usage);
        if let Some(run) = self.run(agent, attempt) {
            if let Some(saved) = run.state.checkpoint.clone() {
                report.results.get_or_insert_default().checkpoint = Some(saved);
            }
            run.handle.state.progress = AttemptProgress::Finished(report.clone());
        }
        self.save(agent, attempt);
        self.publish(agent, attempt, AttemptEvent::Exited(report));
        Ok(())
    }

    fn discard(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        outcome: AttemptOutcome,
    ) -> anyhow::Result<()> {
        let (now, fault) = (self.now, self.next_fault(agent));
        match self.agents[agent].engine.discard(now, fault, attempt) {
            Ok(true) if !self.crashes(agent) => self.finalize_attempt(agent, attempt, outcome),
            Ok(_) => Ok(()),
            Err(_) => self.back_off(agent, attempt),
        }
    }

    fn clean_up(&mut self, agent: usize, attempt: AttemptId) -> anyhow::Result<()> {
        if self.run(agent, attempt).is_some_and(|run| !run.removed) {
            // A retry rarely arrives before the removal, unless that fails several times.
            let may_be_retried = self
                .run(agent, attempt)
                .is_some_and(|run| run.handle.assignment.spec.retry.is_some());
            if may_be_retried && !self.users.has_preemption && self.has_fault(850) {
                return self.back_off(agent, attempt);
            }
            let (now, fault) = (self.now, self.next_fault(agent));
            let engine = &mut self.agents[agent].engine;
            if engine.remove(now, fault, attempt).is_err() {
                return self.back_off(agent, attempt);
            }
        }
        if let Some(process) = self.agents[agent].process.as_mut() {
            process.attempts.mark_removed(attempt);
        }
        if let Some(run) = self.run(agent, attempt) {
            run.removed = true;
        }
        let acknowledged = self
            .run(agent, attempt)
            .is_some_and(|run| *run.handle.exit_acked.borrow());
        if !acknowledged || self.crashes(agent) {
            return Ok(());
        }
        let worker = &mut self.agents[agent];
        worker.disk.attempts.remove(&attempt);
        if let Some(process) = worker.process.as_mut() {
            process.attempts.remove(attempt);
            process.runs.remove(&attempt);
        }
        Ok(())
    }
}

//! Carries out the decisions of `AttemptReconciler` for a running attempt, and checks that an
//! attempt whose CPUs are released does not use them.

use agent_core::container::Signal;
use agent_core::control::Adjustment;
use agent_core::progress::{AttemptProgress, StopCondition};
use anyhow::{Result, ensure};
use model::jobs::assignment::{AttemptRef, StopCause};
use model::{AttemptId, Bytes, Millis};

use super::super::World;

impl World {
    /// Executes the next adjustment. Returns true if the attempt can receive signals.
    pub(super) fn control(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        kept_with: Option<u8>,
    ) -> Result<bool> {
        let now = self.agents[agent].clock.monotonic(self.now);
        let version = self.log.state().meta().version;
        let Some(run) = self.run(agent, attempt) else {
            return Ok(false);
        };
        let (assignment, state) = (run.handle.assignment.clone(), &mut run.handle.state);
        let AttemptProgress::Running(running) = &mut state.progress else {
            return Ok(false);
        };
        let (spec, before) = (&assignment.spec, running.control);
        running.set_desired(*run.handle.desired.borrow(), spec, state.stop, now);
        let adjustment = run
            .reconciler
            .next_adjustment(running, spec, state.stop.is_some(), now);
        let needed = spec
            .auto_memory()
            .map(|_| memory_use(attempt))
            .filter(|used| *used > spec.resources.memory);
        if let Adjustment::Signal(_) = adjustment {
            run.reconciler.on_signalled(running);
        }
        // The logs of earlier versions have no such event.
        let timed_out = running.timed_out_event(spec, state.stop);
        let timed_out = timed_out.filter(|_| version >= 3);
        let is_known = running
            .control
            .desired
            .is_some_and(|desired| desired.is_timed_out);
        let event = timed_out
            .or(run.reconciler.event(running, Millis(0)))
            .or(running.memory_event(needed))
            .or(running.kept_event(kept_with));
        let growth = running.control.desired.and_then(|desired| desired.growth);
        let is_refused = growth.is_some_and(|growth| growth.granted < growth.needed);
        if running.control != before {
            self.save(agent, attempt);
        }
        let attempt_ref = AttemptRef {
            attempt,
            fencing_token: assignment.fencing_token,
        };
        let Some(process) = &mut self.agents[agent].process else {
            return Ok(false);
        };
        if adjustment == Adjustment::TimeOut {
            let stop = StopCondition {
                cause: StopCause::TimeLimit,
                grace: spec.grace_period,
                signal: Signal::Term,
            };
            process.attempts.request_stop(attempt_ref, stop);
        }
        if is_refused {
            process.attempts.request_stop(
                attempt_ref,
                StopCondition {
                    cause: StopCause::Memory,
                    grace: Millis(0),
                    signal: Signal::Kill,
                },
            );
        }
        if process.attempts.set_control_event(attempt_ref, event) {
            self.report(agent);
        }
        match adjustment {
            Adjustment::TimeOut => self.cover("a job reached its time limit"),
            Adjustment::Freeze | Adjustment::Thaw => {
                self.set_frozen(agent, attempt, adjustment == Adjustment::Freeze)
            }
            Adjustment::Signal(_) => self.cover("a further signal reached an attempt"),
            Adjustment::Wait(_) if is_known => self.cover("the leader knew of a grace period"),
            Adjustment::Warn(_) | Adjustment::Wait(_) => {}
        }
        if is_refused {
            self.cover("automatic memory could not grow");
        } else if growth.is_some() {
            self.cover("automatic memory grew in place");
        }
        self.check_released_cpus(agent, attempt)?;
        Ok(matches!(adjustment, Adjustment::Wait(_)))
    }

    fn set_frozen(&mut self, agent: usize, attempt: AttemptId, frozen: bool) {
        let now = self.now;
        let is_first = frozen && self.agents[agent].engine.computes(now, attempt);
        let fails = is_first && self.has_fault(100);
        self.agents[agent]
            .engine
            .set_frozen(now, attempt, frozen && !fails);
        if fails {
            self.cover("an attempt could not be frozen");
        }
        if self.crashes(agent) {
            return;
        }
        let now = self.agents[agent].clock.monotonic(now);
        if let Some(run) = self.run(agent, attempt)
            && let AttemptProgress::Running(running) = &mut run.handle.state.progress
        {
            match (frozen, fails) {
                (false, _) => run.reconciler.on_thawed(),
                (true, false) => run.reconciler.on_freeze(running, Ok(()), now),
                (true, true) => run.reconciler.on_freeze(running, Err("busy".into()), now),
            }
        }
        self.save(agent, attempt);
    }

    /// Only an attempt that is being stopped may run while the log says that it is frozen.
    fn check_released_cpus(&mut self, agent: usize, id: AttemptId) -> Result<()> {
        let task = self.log.state().task(id.task);
        let attempt = task.and_then(|(_, task)| task.attempt());
        if !attempt.is_some_and(|it| it.number == id.number && it.frozen_at().is_some()) {
            return Ok(());
        }
        self.cover("an attempt was suspended");
        let worker = &mut self.agents[agent];
        let record = worker.disk.attempts.get(&id);
        if record.is_some_and(|(_, state)| state.stop.is_some()) {
            self.cover("a suspended attempt was stopped");
            return Ok(());
        }
        ensure!(
            !worker.engine.computes(self.now, id),
            "suspension: {id} runs although it is suspended in the log"
        );
        Ok(())
    }
}

/// What each attempt of a task uses if its memory is automatic.
pub(super) fn memory_use(attempt: AttemptId) -> Bytes {
    Bytes::mebi(50 + (attempt.task.job.0 + u64::from(attempt.task.index)) % 4 * 1_200)
}

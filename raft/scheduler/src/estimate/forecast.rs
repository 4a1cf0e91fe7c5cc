//! A simulation of the jobs that a cluster has now, with predicted runtimes.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use model::nodes::NodeStatus;
use model::{AttemptId, JobId, Millis, State, Timestamp};

use super::runtime::{Predictor, Scenario};
use crate::Scheduler;
use crate::simulation::Simulation;

/// The work of starting and ending one attempt.
const ATTEMPT_WORK: usize = 40;
/// One in this many attempts may end without a pass in between, which leaves their nodes idle.
const ENDS_PER_PASS_DIVISOR: usize = 100;

/// The caller alternates [`Forecast::pass`] and [`Forecast::advance`].
pub(super) struct Forecast<'a> {
    pub(super) simulation: Simulation,
    /// The work so far, in about microseconds.
    pub(super) work: usize,
    /// The jobs of which a task was preempted.
    pub(super) preempted: BTreeSet<JobId>,
    scheduler: Scheduler,
    predictor: &'a Predictor<'a>,
    scenario: Scenario,
    pass_work: usize,
    /// True if nothing more starts at the current time.
    is_settled: bool,
}

impl<'a> Forecast<'a> {
    pub(super) fn new(
        state: &State,
        now: Timestamp,
        predictor: &'a Predictor<'a>,
        scenario: Scenario,
    ) -> Forecast<'a> {
        let mut simulation = Simulation::new(state.clone(), now);
        for node in state.nodes().filter(|node| node.status != NodeStatus::Down) {
            for (job, task) in state.tasks_on(node.id) {
                let Some(attempt) = task.attempt() else {
                    continue;
                };
                let left = if job.is_stopping(task) {
                    job.spec.grace_period
                } else {
                    predictor.time_left(job, attempt.elapsed(now), scenario)
                };
                simulation.end_at(task.id.attempt(attempt.number), now.plus(left));
            }
        }
        let work = simulation.next_ends().len();
        Forecast {
            simulation,
            work,
            preempted: BTreeSet::new(),
            scheduler: Scheduler::default(),
            predictor,
            scenario,
            pass_work: 20 + 2 * state.pending_classes().count() + state.nodes().count() / 8,
            is_settled: false,
        }
    }

    /// Plans once, and returns the attempts that start.
    pub(super) fn pass(&mut self) -> Vec<AttemptId> {
        let simulation = &mut self.simulation;
        let plan = self.scheduler.plan(
            simulation.state(),
            &simulation.in_backoff(),
            simulation.now(),
        );
        self.is_settled = plan.is_final();
        self.work += self.pass_work;
        if plan.is_empty() {
            return Vec::new();
        }
        self.preempted.extend(
            plan.preemptions
                .iter()
                .map(|victim| victim.attempt.task.job),
        );
        let started = simulation.commit(plan, |job, _| {
            self.predictor.time_left(job, Millis(0), self.scenario)
        });
        self.work += ATTEMPT_WORK * started.len();
        started
    }

    /// Sets the clock to the next pass; `None` if nothing will happen any more.
    pub(super) fn advance(&mut self) -> Option<()> {
        if self.is_settled {
            let simulation = &mut self.simulation;
            let batch = simulation.next_ends().len() / ENDS_PER_PASS_DIVISOR;
            let batch_end = simulation.next_ends().nth(batch).filter(|_| batch > 0);
            simulation.advance_to(batch_end.or(simulation.next_event())?);
        }
        Some(())
    }
}

//! Estimates when a pending task starts, by simulating the cluster with predicted runtimes.
//!
//! Jobs that are submitted later are not foreseen. `goctl simulate --estimates` measures the error.

mod runtime;

use alloc::vec::Vec;

use model::nodes::NodeStatus;
use model::{Millis, State, TaskId, Timestamp};

use crate::class_cache::ClassCache;
use crate::fair_share::FairShare;
use crate::pending_queue::Ranking;
use crate::simulation::Simulation;
use crate::{Scheduler, policy, position};
use runtime::{OUTCOMES, Predictor, Scenario};

/// The work of one simulation, in about microseconds. Beyond it, the start is extrapolated.
const WORK_MAX: usize = 150_000;
/// The work of all mixed scenarios together. Those that would exceed it are left out.
const MIXED_WORK_MAX: usize = 3 * WORK_MAX;
/// The work of starting and ending one attempt.
const ATTEMPT_WORK: usize = 40;
/// One in this many attempts may end without a pass in between, which leaves their nodes idle.
const ENDS_PER_PASS_DIVISOR: usize = 100;

/// When a task is expected to start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StartEstimate {
    /// If attempts run as long as usual, but between the quartiles of several simulations.
    pub expected: Timestamp,
    /// If they all end unusually soon.
    pub earliest: Timestamp,
    /// If they run until their time limits; `None` if that is too far to tell.
    pub latest: Option<Timestamp>,
}

struct Estimator<'a> {
    state: &'a State,
    task: TaskId,
    now: Timestamp,
    predictor: Predictor<'a>,
    /// Of all simulations so far.
    work: usize,
}

/// Estimates the start of a pending task. `None` if it does not start without a change by someone,
/// or is too far back in the queue to tell. Takes up to about a second.
pub fn start(state: &State, task: TaskId, now: Timestamp) -> Option<StartEstimate> {
    let mut estimator = Estimator {
        state,
        task,
        now,
        predictor: Predictor::new(state),
        work: 0,
    };
    let usual = estimator.simulate(Scenario::Usual)?;
    if usual == now {
        return Some(StartEstimate {
            expected: now,
            earliest: now,
            latest: Some(now),
        });
    }
    let (mut starts, usual_work) = (alloc::vec![usual], estimator.work);
    for number in 0..OUTCOMES {
        if estimator.work + (OUTCOMES - number) * usual_work > MIXED_WORK_MAX {
            break;
        }
        starts.extend(estimator.simulate(Scenario::Mixed(number)));
    }
    starts.sort_unstable();
    // One simulation can depend on a coincidence, such as a hole for backfill.
    let quarter = starts.len() / 4;
    let expected = usual.clamp(starts[quarter], starts[starts.len() - 1 - quarter]);
    let [short, long] = [Scenario::Short, Scenario::Long].map(|it| estimator.simulate(it));
    // Backfill can start a job sooner when others run longer.
    starts.extend(short.into_iter().chain(long));
    Some(StartEstimate {
        expected,
        earliest: *starts.iter().min()?,
        latest: long.and(starts.into_iter().max()),
    })
}

impl Estimator<'_> {
    fn simulate(&mut self, scenario: Scenario) -> Option<Timestamp> {
        let (state, task) = (self.state, self.task);
        let (mut simulation, mut scheduler) = (self.with_ends(scenario), Scheduler::default());
        let pass_work = 20 + 2 * state.pending_classes().count() + state.nodes().count() / 8;
        self.work += simulation.next_ends().len();
        let work_max = self.work + WORK_MAX;
        while self.work < work_max {
            let in_backoff = simulation.in_backoff();
            let plan = scheduler.plan(simulation.state(), &in_backoff, simulation.now());
            let (is_final, mut started) = (plan.is_final(), Vec::new());
            if !plan.is_empty() {
                let predictor = &self.predictor;
                started =
                    simulation.commit(plan, |job, _| predictor.time_left(job, Millis(0), scenario));
            }
            self.work += pass_work + ATTEMPT_WORK * started.len();
            if started.iter().any(|attempt| attempt.task == task) {
                return Some(simulation.now());
            }
            simulation.state().job(task.job)?;
            if is_final {
                let batch = simulation.next_ends().len() / ENDS_PER_PASS_DIVISOR;
                let batch_end = simulation.next_ends().nth(batch).filter(|_| batch > 0);
                simulation.advance_to(batch_end.or(simulation.next_event())?);
            }
        }
        extrapolate((state, self.now), &simulation, task)
    }

    /// A simulation in which the attempts that are on nodes end as predicted.
    fn with_ends(&self, scenario: Scenario) -> Simulation {
        let (state, now) = (self.state, self.now);
        let mut simulation = Simulation::new(state.clone(), now);
        for node in state.nodes().filter(|it| it.status != NodeStatus::Down) {
            for (job, task) in state.tasks_on(node.id) {
                let Some(attempt) = task.attempt() else {
                    continue;
                };
                let left = match job.is_stopping(task) {
                    true => job.spec.grace_period,
                    false => (self.predictor).time_left(job, attempt.elapsed(now), scenario),
                };
                simulation.end_at(task.id.attempt(attempt.number), now.plus(left));
            }
        }
        simulation
    }
}

/// Assumes that the tasks ahead go on starting at the rate of the simulation.
fn extrapolate(
    (state, now): (&State, Timestamp),
    simulation: &Simulation,
    task: TaskId,
) -> Option<Timestamp> {
    let tasks_ahead = |state: &State, now| {
        let job = state.job(task.job).filter(|job| job.is_schedulable())?;
        let classes = ClassCache::of(state);
        let policy = policy::configured(state, &classes, FairShare::capacity_of(state), now);
        let ranking = Ranking::new(state, policy);
        Some(position::ahead_of(state, &ranking, job, task.index).tasks)
    };
    let left = tasks_ahead(simulation.state(), simulation.now())?;
    let started = tasks_ahead(state, now)?.checked_sub(left)?;
    let elapsed = Some(simulation.now().since(now).0).filter(|elapsed| *elapsed > 0)?;
    let rest = (u128::from(elapsed) * u128::from(left)).checked_div(started.into())?;
    Some(simulation.now().plus(Millis(rest.try_into().ok()?)))
}

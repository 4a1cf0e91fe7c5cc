//! Estimates when a pending task starts, by simulating the cluster with predicted runtimes.
//!
//! Jobs that are submitted later are not foreseen. `goctl simulate --estimates` measures the error.

mod forecast;
pub mod preview;
mod runtime;

use model::{Millis, State, TaskId, Timestamp};

use crate::class_cache::ClassCache;
use crate::fair_share::FairShare;
use crate::pending_queue::Ranking;
use crate::simulation::Simulation;
use crate::{policy, position};
use forecast::Forecast;
use runtime::{OUTCOMES, Predictor, Scenario};

/// The work of one simulation, in about microseconds. Beyond it, the start is extrapolated.
const WORK_MAX: usize = 150_000;
/// The work of all mixed scenarios together. Those that would exceed it are left out.
const MIXED_WORK_MAX: usize = 3 * WORK_MAX;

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
        let mut forecast = Forecast::new(self.state, self.now, &self.predictor, scenario);
        let start = self.find_start(&mut forecast);
        self.work += forecast.work;
        start
    }

    fn find_start(&self, forecast: &mut Forecast<'_>) -> Option<Timestamp> {
        let work_max = forecast.work + WORK_MAX;
        while forecast.work < work_max {
            if forecast
                .pass()
                .iter()
                .any(|attempt| attempt.task == self.task)
            {
                return Some(forecast.simulation.now());
            }
            forecast.simulation.state().job(self.task.job)?;
            forecast.advance()?;
        }
        extrapolate((self.state, self.now), &forecast.simulation, self.task)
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

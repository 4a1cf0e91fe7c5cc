//! Compares what becomes of the current jobs with and without a change of the cluster.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use model::{JobId, Millis, State, Timestamp};

use super::forecast::Forecast;
use super::runtime::{Predictor, Scenario};
use crate::pending_reason::{self, PendingReason};

/// The work of each simulation, in about microseconds.
const WORK_MAX: usize = 1_000_000;
/// A start that moves by less is not affected.
const SHIFT_MIN: Millis = Millis::seconds(30);

/// When the last pending task of a job starts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Start {
    /// At this time.
    At(Timestamp),
    /// After the end of the simulation.
    Unknown,
    /// Not before someone changes something.
    Never,
}

/// A job whose start moves, or that is preempted.
pub struct Affected {
    /// Its id.
    pub job: JobId,
    /// Its start without the change; `None` if all its tasks have started.
    pub before: Option<Start>,
    /// The same with the change.
    pub after: Option<Start>,
    /// True if a task is preempted only with the change.
    pub is_preempted: bool,
}

/// The result of [`compare`].
pub struct Comparison {
    /// By id.
    pub affected: Vec<Affected>,
    /// Number of jobs that are too far back in the queue to tell.
    pub undecided: u64,
    /// The cluster at the end of the simulation with the change.
    pub last_state: State,
}

struct Future {
    starts: BTreeMap<JobId, Start>,
    preempted: BTreeSet<JobId>,
    last_state: State,
    end: Timestamp,
}

/// Simulates both states with the same runtimes. Takes up to a few seconds.
pub fn compare(current: &State, changed: &State, now: Timestamp) -> Comparison {
    let predictor = Predictor::new(current);
    let [without, with] = [current, changed].map(|state| Future::of(state, now, &predictor));
    let mut comparison = Comparison {
        affected: Vec::new(),
        undecided: 0,
        last_state: with.last_state.clone(),
    };
    for job in current.jobs().map(|job| job.id) {
        let [before, after] = [&without, &with].map(|future| future.starts.get(&job).copied());
        let has_moved = match before.zip(after) {
            Some((Start::At(old), Start::At(new))) => old.0.abs_diff(new.0) >= SHIFT_MIN.0,
            Some((Start::At(old), Start::Unknown)) => old < with.end,
            Some((Start::Unknown, Start::At(new))) => new < without.end,
            Some(_) | None => before != after,
        };
        let is_preempted = with.preempted.contains(&job) && !without.preempted.contains(&job);
        if has_moved || is_preempted {
            comparison.affected.push(Affected {
                job,
                before,
                after,
                is_preempted,
            });
        } else if [before, after].contains(&Some(Start::Unknown)) {
            comparison.undecided += 1;
        }
    }
    comparison
}

impl Future {
    fn of(state: &State, now: Timestamp, predictor: &Predictor<'_>) -> Future {
        let mut forecast = Forecast::new(state, now, predictor, Scenario::Usual);
        // A job that ends without a start, as for a quota or a dependency, keeps this value.
        let mut starts = BTreeMap::from_iter(
            state
                .jobs()
                .filter(|job| job.pending_count() > 0)
                .map(|job| (job.id, Start::Never)),
        );
        let work_max = forecast.work + WORK_MAX;
        let mut has_ended = false;
        while !has_ended && forecast.work < work_max {
            for attempt in forecast.pass() {
                if forecast
                    .simulation
                    .state()
                    .job(attempt.task.job)
                    .is_some_and(|job| job.pending_count() == 0)
                {
                    starts.insert(attempt.task.job, Start::At(forecast.simulation.now()));
                }
            }
            has_ended = forecast.advance().is_none();
        }
        let last = forecast.simulation.state();
        let end = forecast.simulation.now();
        // Prefetched tasks have no predicted end.
        let is_idle = has_ended
            && last
                .nodes()
                .all(|node| last.is_down(node.id) || last.tasks_on(node.id).next().is_none());
        let mut classes = BTreeMap::new();
        for job in last.jobs().filter(|job| job.pending_count() > 0) {
            let is_stuck = || {
                pending_reason::explain(last, job, None, end)
                    .as_ref()
                    .is_some_and(is_permanent)
            };
            let never = is_idle
                || job.held_by.is_some()
                || job.is_schedulable()
                    && *classes
                        .entry((&job.owner, job.spec.scheduling_key()))
                        .or_insert_with(is_stuck);
            starts.insert(job.id, if never { Start::Never } else { Start::Unknown });
        }
        Future {
            starts,
            preempted: forecast.preempted,
            last_state: last.clone(),
            end,
        }
    }
}

/// True if the end of other jobs does not help.
fn is_permanent(reason: &PendingReason) -> bool {
    match reason {
        PendingReason::Blocked(blocked) => !blocked.is_transient(),
        other => matches!(
            other,
            PendingReason::NodesUnavailable { .. }
                | PendingReason::WrongRuntime { .. }
                | PendingReason::MissingLabel(_)
                | PendingReason::NoListedNode
                | PendingReason::MissingImage
                | PendingReason::MissingVolume(_)
                | PendingReason::MissingResource(_)
                | PendingReason::MissingGpus { .. }
                | PendingReason::TooFewNodes { .. }
                | PendingReason::Unsatisfiable { .. }
        ),
    }
}

//! Predicts how long attempts run, as a few equally likely values.
//!
//! The best predictors are the last attempts of the same user in the same project, as Tsafrir,
//! Etsion and Feitelson (2007) found. Besides, an attempt may use any part of its time limit that
//! the last attempts of all users have used.

use alloc::vec::Vec;

use model::jobs::Job;
use model::{Millis, State};

/// The number of predicted values. It is prime, so that any stride visits all of them.
pub(super) const OUTCOMES: usize = 13;
/// The associations whose runtimes predict those of all users.
const POOLED_ASSOCIATIONS_MAX: usize = 256;
/// Fewer runtimes say nothing about jobs with other time limits.
const POOLED_RUNTIMES_MIN: usize = 4;
/// The unit of the parts of a time limit.
const MILLION: u64 = 1_000_000;

/// Which of the predicted runtimes each attempt has in one simulation.
#[derive(Clone, Copy)]
pub(super) enum Scenario {
    /// Half of the shortest.
    Short,
    /// The median.
    Usual,
    /// Its time limit.
    Long,
    /// One of [`OUTCOMES`] mixtures, over which each job has each of its values once (Latin
    /// hypercube sampling).
    Mixed(usize),
}

/// Predicts from the state at the time of the estimate.
pub(super) struct Predictor<'a> {
    state: &'a State,
    /// The millionths of their time limits that attempts have used, in order.
    used_parts: Vec<u64>,
}

impl<'a> Predictor<'a> {
    pub(super) fn new(state: &'a State) -> Predictor<'a> {
        let users = state.users_with_usage();
        let associations = users.flat_map(|user| state.associations_of(user));
        let associations = associations.take(POOLED_ASSOCIATIONS_MAX);
        let samples = associations.flat_map(|(_, it)| &it.runtimes);
        let parts = samples.filter_map(|it| Some(scale(MILLION, it.elapsed.0, it.time_limit?.0)));
        let mut used_parts: Vec<u64> = parts.collect();
        used_parts.sort_unstable();
        Predictor { state, used_parts }
    }

    /// How much longer an attempt runs that has run for `elapsed`.
    pub(super) fn time_left(&self, job: &Job, elapsed: Millis, scenario: Scenario) -> Millis {
        let association = self.state.association(&job.owner, &job.spec.project);
        let samples = association.iter().flat_map(|it| &it.runtimes);
        let samples = samples.filter(|it| it.time_limit == job.spec.time_limit);
        let samples = samples.map(|it| it.elapsed).filter(|it| *it > elapsed);
        let mut own: Vec<Millis> = samples.collect();
        own.sort_unstable();
        let limit = job.spec.time_limit.unwrap_or_else(|| match own.last() {
            Some(longest) => longest.plus(*longest),
            None => (self.state.policy().scheduler.assumed_time_limit).max(elapsed.plus(elapsed)),
        });
        let left = |runtime: Millis| runtime.min(limit).minus(elapsed);
        let outcomes = self.outcomes(&own, elapsed, limit).map(left);
        match scenario {
            Scenario::Short => Millis(outcomes[0].0 / 2),
            Scenario::Usual => outcomes[OUTCOMES / 2],
            Scenario::Long => left(limit),
            Scenario::Mixed(number) => {
                // Fibonacci hashing: the same job gets the same values in each estimate.
                let hash = (job.id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize;
                let stride = 1 + hash % (OUTCOMES - 1);
                outcomes[(hash + number * stride) % OUTCOMES]
            }
        }
    }

    /// The possible runtimes, in order. Those of all users together weigh as much as one of
    /// the user's own. If there are too few of them, any runtime up to the limit is as likely.
    fn outcomes(&self, own: &[Millis], elapsed: Millis, limit: Millis) -> [Millis; OUTCOMES] {
        let runtime = |part: &u64| Millis(scale(limit.0, *part, MILLION));
        let passed = self.used_parts.partition_point(|it| runtime(it) <= elapsed);
        let (parts, pooled) = (&self.used_parts[passed..], OUTCOMES / (own.len() + 1));
        let middle = |index: usize, of: usize, length: u64| {
            scale(length, 2 * index as u64 + 1, 2 * of as u64)
        };
        let mut outcomes = core::array::from_fn(|index| match index.checked_sub(pooled) {
            Some(index) => own[(2 * index + 1) * own.len() / (2 * (OUTCOMES - pooled))],
            None if parts.is_empty() || self.used_parts.len() < POOLED_RUNTIMES_MIN => {
                elapsed.plus(Millis(middle(index, pooled, limit.minus(elapsed).0)))
            }
            None => runtime(&parts[(2 * index + 1) * parts.len() / (2 * pooled)]),
        });
        outcomes.sort_unstable();
        outcomes
    }
}

/// `value * numerator / denominator`, saturating.
fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = u128::from(value) * u128::from(numerator) / u128::from(denominator.max(1));
    scaled.try_into().unwrap_or(u64::MAX)
}

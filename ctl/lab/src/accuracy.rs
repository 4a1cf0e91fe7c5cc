//! Compares the starts that were estimated at submission with the real ones.

use model::Timestamp;
use scheduler::estimate::StartEstimate;
use serde::Serialize;

use crate::statistics::{mean, percentile, seconds};

/// The estimate for the first task of a job, and what came of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prediction {
    pub(crate) submitted: Timestamp,
    pub(crate) estimate: Option<StartEstimate>,
    pub(crate) started: Timestamp,
}

/// How good the estimates were.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Accuracy {
    /// Over the jobs that had to wait.
    pub waited: Errors,
    /// Also over those that started at once, which is easy to foresee.
    pub all: Errors,
}

/// The errors of some estimates. A missing estimate has an infinite error and misses its range.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Errors {
    /// Number of jobs.
    pub jobs: usize,
    /// The median of `|estimated wait - real wait| / real wait`; `None` if it is not finite.
    pub median_error: Option<f64>,
    /// The part of the starts that were inside their range; `None` without jobs.
    pub inside_range: Option<f64>,
    /// The median of `(latest - earliest) / real wait`; `None` if it is not finite.
    pub median_range_width: Option<f64>,
    /// Jobs without an estimate.
    pub missing: usize,
    /// Jobs whose range has no end.
    pub open_ranges: usize,
}

impl Accuracy {
    pub(crate) fn of(predictions: &[Prediction]) -> Accuracy {
        let waited = predictions.iter().filter(|it| it.started > it.submitted);
        Accuracy {
            waited: Errors::of(&waited.copied().collect::<Vec<_>>()),
            all: Errors::of(predictions),
        }
    }
}

impl Errors {
    fn of(predictions: &[Prediction]) -> Errors {
        let median = |value: fn(&Prediction) -> Option<f64>| {
            let values = predictions.iter().map(value);
            let values = values.map(|value| value.unwrap_or(f64::INFINITY));
            percentile(values, 50).filter(|median| median.is_finite())
        };
        let estimates = || predictions.iter().filter_map(|it| it.estimate);
        let inside = predictions.iter().map(|it| f64::from(it.is_inside()));
        Errors {
            jobs: predictions.len(),
            median_error: median(|it| Some(it.relative(it.estimate?.expected, it.started))),
            inside_range: (!predictions.is_empty()).then(|| mean(inside)),
            median_range_width: median(|it| {
                Some(it.relative(it.estimate?.earliest, it.estimate?.latest?))
            }),
            missing: predictions.len() - estimates().count(),
            open_ranges: estimates().filter(|it| it.latest.is_none()).count(),
        }
    }
}

impl Prediction {
    /// The distance between two times, as a multiple of the real wait.
    fn relative(&self, one: Timestamp, other: Timestamp) -> f64 {
        let distance = one.since(other).max(other.since(one));
        match distance.0 {
            0 => 0.0,
            _ => seconds(distance) / seconds(self.started.since(self.submitted)),
        }
    }

    fn is_inside(&self) -> bool {
        self.estimate.is_some_and(|estimate| {
            let latest = estimate.latest.unwrap_or(Timestamp::MAX);
            (estimate.earliest..=latest).contains(&self.started)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prediction(range: Option<[u64; 3]>, started: u64) -> Prediction {
        let estimate = range.map(|[earliest, expected, latest]| StartEstimate {
            expected: Timestamp(expected),
            earliest: Timestamp(earliest),
            latest: Some(Timestamp(latest)),
        });
        Prediction {
            submitted: Timestamp(0),
            estimate,
            started: Timestamp(started),
        }
    }

    #[test]
    fn immediate_starts_count_apart_and_missing_estimates_count_as_wrong() {
        let mut predictions = vec![prediction(Some([0, 0, 0]), 0); 3];
        predictions.extend([
            prediction(Some([1000, 3000, 9000]), 4000),
            prediction(Some([2000, 3000, 3000]), 1000),
            prediction(None, 1000),
        ]);
        let Accuracy { waited, all } = Accuracy::of(&predictions);
        assert_eq!((waited.jobs, waited.missing), (3, 1));
        assert_eq!(waited.median_error, Some(2.0));
        assert_eq!(waited.median_range_width, Some(2.0));
        assert_eq!(waited.inside_range, Some(1.0 / 3.0));
        assert_eq!(all.median_error, Some(0.0));
        assert_eq!(all.inside_range, Some(4.0 / 6.0));
    }
}

//! Recognizes a series of short jobs, as workflow engines submit them. No I/O.
//!
//! A job on its own gains nothing from a warm container.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use model::jobs::assignment::AttemptRef;
use model::jobs::plan::{AttemptPlan, Reuse};
use model::jobs::spec::{ContainerReuse, JobSpec};

use super::Key;
use super::pool::IDLE_MAX;

/// For a longer job, the start of its container hardly matters.
const SHORT_JOB: Duration = Duration::from_secs(10);

/// The single jobs that a node has run lately.
#[derive(Default)]
pub(super) struct Series {
    running: BTreeMap<AttemptRef, (Key, Instant)>,
    /// How many short ones of each kind have ended, and when the last has.
    ended: HashMap<Key, (usize, Instant)>,
}

/// True if a single job may get a warm container without asking for it. A container keeps the
/// secrets of its first job mounted, and the others usually run long.
pub(super) fn may_include(spec: &JobSpec) -> bool {
    let as_warm = || JobSpec {
        container_reuse: ContainerReuse::Warm,
        ..spec.clone()
    };
    spec.container_reuse == ContainerReuse::Default
        && !spec.requeue
        && spec.secrets.is_empty()
        && spec.terminal.is_none()
        && !spec.is_app()
        && !spec.execution().debug
        && AttemptPlan::of_job(&as_warm()).warm_container == Reuse::Allowed
}

impl Series {
    /// Returns true if the attempt follows two with the same key, one of which was short. A retry
    /// follows none, because its container may have been the cause.
    pub(super) fn begin(&mut self, attempt: AttemptRef, key: &Key, now: Instant) -> bool {
        self.running
            .retain(|_, (_, since)| now - *since < SHORT_JOB);
        self.ended.retain(|_, (_, at)| now - *at < IDLE_MAX);
        self.running.insert(attempt, (key.clone(), now));
        let running = self
            .running
            .values()
            .filter(|(other, _)| other == key)
            .count();
        attempt.attempt.number == 1
            && self
                .ended
                .get(key)
                .is_some_and(|(count, _)| count + running > 2)
    }

    pub(super) fn end(&mut self, attempt: AttemptRef, now: Instant) {
        if let Some((key, since)) = self.running.remove(&attempt)
            && now - since < SHORT_JOB
        {
            let count = self.ended.get(&key).map_or(0, |(count, _)| *count);
            self.ended.insert(key, (count + 1, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{FencingToken, JobId};

    use super::*;

    #[test]
    fn only_a_job_soon_after_a_short_one_of_its_kind_follows_it() {
        let job = |id| AttemptRef {
            attempt: JobId(id).task().attempt(1),
            fencing_token: FencingToken(id),
        };
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (end, next, key, follows) in [
            (1, 2, "a", true),
            (1, 2, "b", false),
            (1, 9, "a", false),
            (20, 21, "a", false),
        ] {
            let mut series = Series::default();
            assert!(!series.begin(job(1), &"a".into(), start));
            series.end(job(1), at(end));
            assert!(!series.begin(job(3), &"a".into(), at(end)));
            assert_eq!(series.begin(job(2), &key.into(), at(next)), follows);
        }
    }
}

//! When the jobs of a trace ran under one policy.

use std::collections::BTreeMap;

use model::Millis;
use model::users::UserName;

use crate::accuracy::Prediction;
use crate::statistics::{mean, seconds};
use crate::trace::{Trace, TraceJob};

/// Shorter jobs count as this long in a bounded slowdown, as is usual in the literature.
const SLOWDOWN_BOUND_SECONDS: f64 = 10.0;

/// The result of a replay, or what a cluster has recorded. Times count from the first submission.
#[derive(Clone, Debug, Default)]
pub struct Schedule {
    /// Its name in tables and plots.
    pub policy: String,
    /// The jobs that ran, by their index in the trace.
    pub(crate) jobs: BTreeMap<usize, JobTotals>,
    /// By how many CPUs the allocation changes at each time.
    changes: BTreeMap<Millis, f64>,
    /// The real seconds that each plan took.
    pub(crate) plan_seconds: Vec<f64>,
    /// `None` unless estimates were asked for.
    pub(crate) predictions: Option<Vec<Prediction>>,
    /// How many jobs never ran, by reason.
    pub never_ran: BTreeMap<String, usize>,
    /// By how many GiB the reserved memory changes at each time.
    memory_changes: BTreeMap<Millis, f64>,
    /// The tasks that ran again for more memory.
    pub(crate) reruns: u64,
    /// The CPUs of its cluster, if nodes were added to that.
    pub(crate) cpus: Option<f64>,
}

/// An attempt that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) eligible: Millis,
    pub(crate) start: Millis,
    pub(crate) end: Millis,
    pub(crate) cpus: f64,
    /// For how many attempts it stands.
    pub(crate) weight: f64,
    pub(crate) memory: model::Bytes,
}

/// The sums over the attempts of a job.
#[derive(Clone, Debug)]
pub(crate) struct JobTotals {
    pub(crate) owner: UserName,
    /// See [`TraceJob::cpus`].
    pub(crate) cpus: f64,
    /// The seconds that its tasks have waited, on average.
    pub(crate) wait: f64,
    /// The seconds that they have run, on average.
    runtime: f64,
    cpu_seconds: f64,
}

/// The means over the jobs of a user.
pub(crate) struct UserTotals {
    pub(crate) wait: f64,
    pub(crate) slowdown: f64,
    /// The sum.
    pub(crate) cpu_seconds: f64,
}

impl Schedule {
    pub(crate) fn add(&mut self, trace: &Trace, index: usize, run: &Run) {
        let job: &TraceJob = &trace.jobs[index];
        let totals = self.jobs.entry(index).or_insert_with(|| JobTotals {
            owner: job.owner.clone(),
            cpus: job.cpus(),
            wait: 0.0,
            runtime: 0.0,
            cpu_seconds: 0.0,
        });
        let (part, cpus) = (run.weight / job.task_count() as f64, run.weight * run.cpus);
        let length = seconds(run.end.minus(run.start));
        totals.wait += part * seconds(run.start.minus(run.eligible));
        totals.runtime += part * length;
        totals.cpu_seconds += cpus * length;
        *self.changes.entry(run.start).or_default() += cpus;
        *self.changes.entry(run.end.max(run.start)).or_default() -= cpus;
        let gib = run.weight * run.memory.0 as f64 / f64::from(1 << 30);
        *self.memory_changes.entry(run.start).or_default() += gib;
        *self
            .memory_changes
            .entry(run.end.max(run.start))
            .or_default() -= gib;
    }

    /// When the last attempt ended.
    pub(crate) fn end(&self) -> Millis {
        self.changes.keys().next_back().copied().unwrap_or_default()
    }

    /// The mean number of allocated CPUs in `from..until`.
    pub(crate) fn allocated(&self, from: Millis, until: Millis) -> f64 {
        mean_level(&self.changes, from, until)
    }

    /// The same for the GiB of reserved memory.
    pub(crate) fn reserved(&self, from: Millis, until: Millis) -> f64 {
        mean_level(&self.memory_changes, from, until)
    }

    pub(crate) fn waits(&self) -> impl Iterator<Item = f64> {
        self.jobs.values().map(|job| job.wait)
    }

    pub(crate) fn users(&self) -> Vec<UserTotals> {
        let mut users: BTreeMap<&UserName, Vec<&JobTotals>> = BTreeMap::new();
        for job in self.jobs.values() {
            users.entry(&job.owner).or_default().push(job);
        }
        let totals = users.values().map(|jobs| UserTotals {
            wait: mean(jobs.iter().map(|job| job.wait)),
            slowdown: mean(jobs.iter().map(|job| job.slowdown())),
            cpu_seconds: jobs.iter().map(|job| job.cpu_seconds).sum(),
        });
        totals.collect()
    }
}

impl JobTotals {
    /// The bounded slowdown.
    pub(crate) fn slowdown(&self) -> f64 {
        ((self.wait + self.runtime) / self.runtime.max(SLOWDOWN_BOUND_SECONDS)).max(1.0)
    }
}

fn mean_level(changes: &BTreeMap<Millis, f64>, from: Millis, until: Millis) -> f64 {
    let areas = changes
        .range(..until)
        .map(|(time, change)| change * seconds(until.minus(from.max(*time))));
    areas.fold(0.0, |sum, area| sum + area) / seconds(until.minus(from).max(Millis(1)))
}

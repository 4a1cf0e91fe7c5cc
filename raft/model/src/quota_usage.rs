//! What unfinished jobs count against quotas, and the cost of an attempt.

use crate::job::{Job, TaskState};
use crate::resource::{ResourceTime, Resources};
use crate::spec::JobSpec;
use crate::unit::{Bytes, Millis};

/// Usage by the unfinished jobs of a user or project. Derived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QuotaUsage {
    /// Total resources of placed jobs.
    pub allocated: Resources,
    /// Number of placed jobs.
    pub running: u32,
    /// Number of pending jobs.
    pub pending: u32,
    /// Maximum cost of the current attempts. Jobs without a time limit are not counted.
    pub reserved: ResourceTime,
    /// Total disk limits of placed jobs. Jobs without one are not counted.
    pub disk: Bytes,
}

impl QuotaUsage {
    /// The usage of one job.
    pub fn of(job: &Job) -> QuotaUsage {
        match &job.task {
            TaskState::Pending { .. } => QuotaUsage {
                pending: 1,
                ..QuotaUsage::default()
            },
            TaskState::Allocated(_) => QuotaUsage::started(&job.spec),
        }
    }

    /// The usage of a job once it is placed.
    pub fn started(spec: &JobSpec) -> QuotaUsage {
        QuotaUsage {
            allocated: spec.resources,
            running: 1,
            pending: 0,
            reserved: max_cost(spec).unwrap_or_default(),
            disk: spec.disk_limit.unwrap_or_default(),
        }
    }

    /// The saturating sum of both.
    pub fn plus(&self, other: &QuotaUsage) -> QuotaUsage {
        QuotaUsage {
            allocated: self.allocated.plus(&other.allocated),
            running: self.running.saturating_add(other.running),
            pending: self.pending.saturating_add(other.pending),
            reserved: self.reserved.plus(&other.reserved),
            disk: Bytes(self.disk.0.saturating_add(other.disk.0)),
        }
    }

    /// This less `other`, saturating at zero.
    pub fn minus(&self, other: &QuotaUsage) -> QuotaUsage {
        QuotaUsage {
            allocated: self.allocated.minus(&other.allocated),
            running: self.running.saturating_sub(other.running),
            pending: self.pending.saturating_sub(other.pending),
            reserved: self.reserved.minus(&other.reserved),
            disk: Bytes(self.disk.0.saturating_sub(other.disk.0)),
        }
    }
}

/// Current usage in each scope, from the state or from a plan in progress.
#[derive(Clone, Copy, Debug)]
pub struct UsageScopes<'a> {
    /// Of the job's owner.
    pub user: &'a QuotaUsage,
    /// Of the job's owner in the job's queue.
    pub in_queue: &'a QuotaUsage,
    /// Of the job's project.
    pub project: &'a QuotaUsage,
}

/// The maximum cost of an attempt: until its time limit and grace period have passed. `None`
/// without a time limit.
pub fn max_cost(spec: &JobSpec) -> Option<ResourceTime> {
    let max_runtime = spec.time_limit?.plus(spec.grace_period);
    Some(ResourceTime::of(&spec.resources, max_runtime))
}

/// The cost of an attempt: requested resources multiplied by runtime, at most what was reserved.
pub fn cost(spec: &JobSpec, elapsed: Millis) -> ResourceTime {
    let uncapped = ResourceTime::of(&spec.resources, elapsed);
    max_cost(spec).map_or(uncapped, |max| uncapped.min(&max))
}

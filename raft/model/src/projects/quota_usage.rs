//! What unfinished jobs count against quotas, and the cost of an attempt.

use crate::jobs::Job;
use crate::jobs::attempt::{Attempt, AttemptResult};
use crate::jobs::spec::JobSpec;
use crate::resource::{ResourceTime, Resources};
use crate::unit::{Bytes, Millis};

/// Usage by the unfinished jobs of a user or project. Derived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QuotaUsage {
    /// Total resources of placed tasks.
    pub allocated: Resources,
    /// Number of placed tasks.
    pub running: u32,
    /// Number of pending tasks.
    pub pending: u64,
    /// Maximum cost of the current attempts. Jobs without a time limit are not counted.
    pub reserved: ResourceTime,
    /// Total disk limits of placed tasks. Jobs without one are not counted.
    pub disk: Bytes,
    /// Number of licenses of placed tasks, of any name.
    pub licenses: u64,
}

impl QuotaUsage {
    /// The usage of one job.
    pub fn of(job: &Job) -> QuotaUsage {
        let one = QuotaUsage::started(&job.spec, job.spec.least_resources());
        let count = u64::from(job.placed_count);
        let times = |value: u64| value.saturating_mul(count);
        QuotaUsage {
            allocated: one.allocated.times(job.placed_count),
            running: job.placed_count,
            pending: job.pending_count(),
            reserved: ResourceTime {
                cpu: times(one.reserved.cpu),
                memory: times(one.reserved.memory),
                gpus: times(one.reserved.gpus),
            }
            .plus(&job.control_totals().reserved),
            disk: Bytes(times(one.disk.0)),
            licenses: times(one.licenses),
        }
        .plus(&QuotaUsage::of_extra_resources(job))
    }

    fn of_extra_resources(job: &Job) -> QuotaUsage {
        let allocated = job.extra_resources();
        QuotaUsage {
            allocated,
            reserved: max_cost(&job.spec, allocated).unwrap_or_default(),
            ..QuotaUsage::default()
        }
    }

    /// The usage of a task once it is placed with these resources.
    pub fn started(spec: &JobSpec, resources: Resources) -> QuotaUsage {
        QuotaUsage {
            allocated: resources,
            running: 1,
            pending: 0,
            reserved: max_cost(spec, resources).unwrap_or_default(),
            disk: spec.disk_limit.unwrap_or_default(),
            licenses: license_count(spec),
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
            licenses: self.licenses.saturating_add(other.licenses),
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
            licenses: self.licenses.saturating_sub(other.licenses),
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

/// The number of licenses of a task, of any name.
pub(crate) fn license_count(spec: &JobSpec) -> u64 {
    spec.licenses.values().copied().map(u64::from).sum()
}

/// The maximum cost of an attempt: until its time limit and grace period have passed and its
/// outputs are copied. `None` without a time limit.
pub fn max_cost(spec: &JobSpec, resources: Resources) -> Option<ResourceTime> {
    Some(ResourceTime::of(&resources, spec.max_runtime()?))
}

/// The runtime that an attempt is charged for, without suspensions: at most what was reserved.
pub(crate) fn charged_time(spec: &JobSpec, attempt: &Attempt, result: &AttemptResult) -> Millis {
    let max_runtime = attempt
        .longest_time_limit(spec)
        .map(|limit| limit.plus(spec.max_teardown_time()));
    // The resources are allocated while the inputs are fetched, even if that fails.
    let ran = match spec
        .staging
        .as_ref()
        .is_some_and(|it| !it.inputs.is_empty())
    {
        true => result
            .finished_at
            .since(result.placed_at)
            .minus(result.suspended_for),
        false => result.elapsed(),
    };
    max_runtime.map_or(ran, |max| max.min(ran))
}

/// The cost of running and of being suspended for these times.
pub(crate) fn cost_of(resources: &Resources, ran: Millis, suspended: Millis) -> ResourceTime {
    ResourceTime {
        cpu: ResourceTime::of(resources, ran).cpu,
        ..ResourceTime::of(resources, ran.plus(suspended))
    }
}

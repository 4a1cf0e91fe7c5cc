//! Why a pending job is blocked by its queue, a quota or a license.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;

use crate::jobs::spec::JobSpec;
use crate::projects::quota::{Quota, QuotaSubject};
use crate::projects::quota_usage::{license_count, max_cost};
use crate::resource::Resources;
use crate::unit::MilliCpus;

/// A resource that a quota limits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum QuotaResource {
    /// [`Quota::cpu`].
    Cpu,
    /// [`Quota::memory`].
    Memory,
    /// [`Quota::running`].
    Running,
    /// [`Quota::cpu_time`].
    CpuTime,
    /// [`Quota::memory_time`].
    MemoryTime,
    /// [`Quota::disk`].
    Disk,
    /// [`Quota::gpus`].
    Gpus,
    /// [`Quota::licenses`].
    Licenses,
    /// [`Quota::gpu_time`].
    GpuTime,
}

/// Why a pending job cannot start, regardless of free resources.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BlockedReason {
    /// Its queue is stopped.
    QueueStopped(String),
    /// Its owner has reached the queue's limit of running jobs per user.
    QueueRunning {
        /// The queue.
        queue: String,
        /// The limit.
        limit: u32,
    },
    /// A quota would be exceeded. Amounts are in the unit of the [`Quota`] field.
    Quota {
        /// The user or project that the quota applies to.
        subject: QuotaSubject,
        /// The resource.
        resource: QuotaResource,
        /// The requested amount.
        requested: u64,
        /// The amount in use.
        used: u64,
        /// The limit.
        limit: u64,
    },
    /// Usage over time is limited, and the job has no time limit from which to compute its cost.
    TimeLimitRequired(QuotaSubject),
    /// Too few licenses are free.
    License {
        /// The name of the license.
        name: String,
        /// How many a task requests.
        requested: u32,
        /// How many are in use.
        used: u64,
        /// How many the cluster has.
        total: u32,
    },
    /// The job is no longer permitted, with the reason.
    Denied(String),
}

impl BlockedReason {
    /// True if the job can never start unless the limit is raised.
    pub fn is_unsatisfiable(&self) -> bool {
        match self {
            BlockedReason::Quota {
                requested, limit, ..
            } => requested > limit,
            BlockedReason::License {
                requested, total, ..
            } => requested > total,
            BlockedReason::TimeLimitRequired(_) => true,
            BlockedReason::QueueStopped(_)
            | BlockedReason::QueueRunning { .. }
            | BlockedReason::Denied(_) => false,
        }
    }

    /// True if it ends when enough running attempts have ended.
    pub fn is_transient(&self) -> bool {
        let counts_running = match self {
            BlockedReason::Quota { resource, .. } => !matches!(
                resource,
                QuotaResource::Disk
                    | QuotaResource::CpuTime
                    | QuotaResource::GpuTime
                    | QuotaResource::MemoryTime
            ),
            BlockedReason::QueueRunning { limit, .. } => *limit > 0,
            BlockedReason::License { .. } => true,
            BlockedReason::QueueStopped(_)
            | BlockedReason::TimeLimitRequired(_)
            | BlockedReason::Denied(_) => false,
        };
        counts_running && !self.is_unsatisfiable()
    }
}

impl QuotaResource {
    /// All resources in the order in which they are checked.
    pub(crate) const ALL: [QuotaResource; 9] = [
        QuotaResource::Cpu,
        QuotaResource::Memory,
        QuotaResource::Gpus,
        QuotaResource::Licenses,
        QuotaResource::Running,
        QuotaResource::Disk,
        QuotaResource::CpuTime,
        QuotaResource::MemoryTime,
        QuotaResource::GpuTime,
    ];

    /// The limit that a quota sets.
    pub(crate) fn limit(self, quota: &Quota) -> Option<u64> {
        match self {
            QuotaResource::Cpu => quota.cpu.map(|max| max.0),
            QuotaResource::Memory => quota.memory.map(|max| max.0),
            QuotaResource::Gpus => quota.gpus.map(u64::from),
            QuotaResource::Licenses => quota.licenses.map(u64::from),
            QuotaResource::Running => quota.running.map(u64::from),
            QuotaResource::Disk => quota.disk.map(|max| max.0),
            QuotaResource::CpuTime => quota.cpu_time,
            QuotaResource::MemoryTime => quota.memory_time,
            QuotaResource::GpuTime => quota.gpu_time,
        }
    }

    /// The amount that a task with these resources requests; `None` if it has no time limit.
    pub(crate) fn requested(self, spec: &JobSpec, resources: Resources) -> Option<u64> {
        match self {
            QuotaResource::Cpu => Some(resources.cpu.0),
            QuotaResource::Memory => Some(resources.memory.0),
            QuotaResource::Gpus => Some(resources.rounded_gpus().into()),
            QuotaResource::Licenses => Some(license_count(spec)),
            QuotaResource::Running => Some(1),
            // Without a disk limit a job needs at least some space.
            QuotaResource::Disk => Some(spec.disk_limit.map_or(1, |max| max.0)),
            QuotaResource::CpuTime => Some(max_cost(spec, resources)?.cpu),
            QuotaResource::MemoryTime => Some(max_cost(spec, resources)?.memory),
            QuotaResource::GpuTime if resources.rounded_gpus() == 0 => Some(0),
            QuotaResource::GpuTime => Some(max_cost(spec, resources)?.gpus),
        }
    }

    /// The field of the job request.
    pub(crate) fn field(self) -> &'static str {
        match self {
            QuotaResource::Cpu => "resources.cpu",
            QuotaResource::Memory => "resources.memory",
            QuotaResource::Gpus => "gpus",
            QuotaResource::Licenses => "licenses",
            QuotaResource::Running => "jobs",
            QuotaResource::Disk => "disk_limit",
            QuotaResource::CpuTime | QuotaResource::MemoryTime | QuotaResource::GpuTime => {
                "time_limit"
            }
        }
    }

    /// Formats an amount without its unit, and the unit.
    fn display(self, amount: u64) -> (String, &'static str) {
        match self {
            QuotaResource::Cpu => (MilliCpus(amount).to_string(), " cpu"),
            QuotaResource::Memory => (size(amount), " memory"),
            QuotaResource::Gpus => (amount.to_string(), " gpu"),
            QuotaResource::Licenses => (amount.to_string(), " licenses"),
            QuotaResource::Running => (amount.to_string(), " jobs"),
            QuotaResource::Disk => (size(amount), " disk"),
            QuotaResource::CpuTime => (hours(amount), " core-hours"),
            QuotaResource::MemoryTime => (hours(amount / 1024), " GiB-hours"),
            QuotaResource::GpuTime => (hours(amount), " GPU-hours"),
        }
    }
}

impl fmt::Display for BlockedReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BlockedReason::QueueStopped(queue) => {
                write!(f, "queue {queue} is stopped")
            }
            BlockedReason::QueueRunning { queue, limit } => {
                write!(f, "queue {queue} allows {limit} running jobs per user")
            }
            BlockedReason::License {
                name,
                requested,
                used,
                total,
            } => {
                write!(f, "license {name}: requests {requested}, ")?;
                match requested > total {
                    true => write!(f, "the cluster has {total}"),
                    false => write!(f, "{used} of {total} in use"),
                }
            }
            BlockedReason::Denied(reason) => f.write_str(reason),
            BlockedReason::TimeLimitRequired(subject) => write!(
                f,
                "{subject} has a usage quota, so the job requires a time limit (--time)"
            ),
            BlockedReason::Quota {
                subject,
                resource,
                requested,
                used,
                limit,
            } => {
                let (max, unit) = resource.display(*limit);
                let (requested_text, _) = resource.display(*requested);
                let (used, _) = resource.display(*used);
                if *resource == QuotaResource::Running && *requested == 1 {
                    return write!(f, "quota of {subject}: {used} of {max} jobs running");
                }
                if requested > limit {
                    let request = format!("requests {requested_text}{unit}");
                    return write!(f, "{request}, the quota of {subject} is {max}");
                }
                write!(f, "quota of {subject}: {used} of {max}{unit} in use")?;
                // A job without a disk limit requests 1 byte.
                if *requested > 1 {
                    write!(f, ", requests {requested_text}")?;
                }
                Ok(())
            }
        }
    }
}

/// Formats a size in its largest binary unit with at most one decimal, rounded down: `2.8M`.
fn size(bytes: u64) -> String {
    let units = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')];
    let Some((shift, unit)) = units.into_iter().find(|(shift, _)| bytes >> shift > 0) else {
        return bytes.to_string();
    };
    let tenths = (u128::from(bytes) * 10) >> shift;
    match (tenths / 10, tenths % 10) {
        (whole, 0) => format!("{whole}{unit}"),
        (whole, tenth) => format!("{whole}.{tenth}{unit}"),
    }
}

/// Formats milliseconds as hours with at most two decimals.
fn hours(millis: u64) -> String {
    let (whole, hundredths) = (millis / 3_600_000, millis % 3_600_000 / 36_000);
    match hundredths {
        0 => format!("{whole}"),
        hundredths => format!("{whole}.{hundredths:02}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_sizes_are_not_rounded_to_zero() {
        let reason = BlockedReason::Quota {
            subject: QuotaSubject::User("ada".into()),
            resource: QuotaResource::Disk,
            requested: 1,
            used: 2_936_013,
            limit: 500 << 10,
        };
        let expected = "quota of user ada: 2.8M of 500K disk in use";
        assert_eq!(reason.to_string(), expected);
        let sizes = [0, 1_023, 1 << 10, 3 << 29, 5 << 40].map(size);
        assert_eq!(sizes, ["0", "1023", "1K", "1.5G", "5T"]);
    }
}

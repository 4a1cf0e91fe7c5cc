//! Automatic memory and time: what tasks have used, and the requests that follow from it (ADR 52).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::id::JobId;
use crate::unit::{Bytes, Millis, Timestamp};

/// The last tasks from which requests follow.
const SAMPLES_MAX: usize = 128;
/// Added to every estimate, because small programs vary by more than a share of their size.
const MARGIN_MIB: u64 = 64;
const RUNTIME_MIN: Millis = Millis::seconds(60);
/// Requests have this many significant bits, so that they rarely change.
const SIGNIFICANT_BITS: u32 = 5;

/// What the cluster chooses for a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Sizing {
    /// Set if it chooses the memory. The spec then has that of the next task.
    pub memory: Option<AutoMemory>,
    /// True if it estimates the runtime.
    pub estimates_time: bool,
    /// That estimate, once a similar task has ended.
    pub runtime: Option<Millis>,
    /// What was known at the last choice.
    pub basis: Option<Basis>,
    /// True if the memory is automatic because of the queue, and not at the user's request.
    #[serde(default, with = "versioned::Since::<3>")]
    pub is_memory_default: bool,
}

/// See [`Sizing::memory`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AutoMemory {
    /// The memory while nothing is known. Programs are told this size, so they all behave alike.
    pub initial: Bytes,
    /// The most that a task gets, which is the limit of its cgroup.
    pub max: Bytes,
    /// True if the user has given the maximum. Otherwise it follows from queue, quotas and nodes.
    pub is_max_given: bool,
    /// True if a task that cannot grow in place ends as out of memory, and does not run again.
    #[serde(default, with = "versioned::Since::<3>")]
    pub no_rerun: bool,
}

/// See [`Sizing::basis`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Basis {
    /// The last similar job; `None` if only tasks of the same array count.
    pub job: Option<JobId>,
    /// The number of tasks.
    pub tasks: u64,
    /// Their highest peak of memory.
    pub peak: Bytes,
    /// Their longest runtime.
    pub longest: Millis,
}

/// What the last tasks have used, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Samples {
    peaks_mib: Vec<u32>,
    seconds: Vec<u32>,
}

/// What the similar jobs of a user have used.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsageProfile {
    /// Their last tasks.
    pub samples: Samples,
    /// The job of the last sample.
    pub job: JobId,
    /// When that was added.
    pub at: Timestamp,
    /// The pending job at which resizing continues.
    pub next_resized: JobId,
}

/// What the tasks of an array with a [`Sizing`] have used.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ArrayUsage {
    /// Its last tasks.
    pub samples: Samples,
    /// Tasks that must end before its request changes again, which is expensive for a large array.
    pub tasks_until_change: u64,
}

/// The requests of an attempt for more memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Growth {
    /// Its memory at the start.
    pub first: Bytes,
    /// The use that its node has last reported.
    pub needed: Bytes,
    /// Its memory now. If that is less than `needed`, the node stops the attempt.
    pub granted: Bytes,
}

impl Samples {
    /// Adds a task. A peak of 0 was not measured, and a task that was cut short has no runtime.
    pub fn add(&mut self, peak: Bytes, runtime: Option<Millis>) {
        let mib = (peak.0 > 0).then(|| peak.0.div_ceil(1 << 20));
        let seconds = runtime.map(|time| time.0.div_ceil(1000));
        for (list, value) in [(&mut self.peaks_mib, mib), (&mut self.seconds, seconds)] {
            if let Some(value) = value {
                if list.len() >= SAMPLES_MAX {
                    list.remove(0);
                }
                list.push(value.try_into().unwrap_or(u32::MAX));
            }
        }
    }

    /// The number of tasks.
    pub fn count(&self) -> usize {
        self.peaks_mib.len().max(self.seconds.len())
    }

    /// The memory for the next task: the highest peak, with a margin that is wide while the peaks
    /// are few or far apart.
    pub fn memory(&self) -> Option<Bytes> {
        let mut peaks = self.peaks_mib.clone();
        peaks.sort_unstable();
        let highest = u64::from(*peaks.last()?);
        let median = u64::from(peaks[(peaks.len() - 1) / 2]);
        let count = peaks.len() as u64;
        let for_few = 3 * highest / (count * count);
        let for_spread = 16 * (highest - median) / count;
        Some(Bytes::mebi(round_up(
            highest + highest / 20 + for_few + for_spread + MARGIN_MIB,
        )))
    }

    /// The time within which the next task is expected to end.
    pub fn runtime(&self) -> Option<Millis> {
        let longest = u64::from(*self.seconds.iter().max()?);
        let margin = longest / 10 + longest / self.seconds.len() as u64;
        Some(Millis::seconds(60 * round_up((longest + margin).div_ceil(60))).max(RUNTIME_MIN))
    }

    pub(crate) fn basis(&self, job: Option<JobId>) -> Basis {
        let highest = |list: &[u32]| list.iter().max().copied().map_or(0, u64::from);
        Basis {
            job,
            tasks: self.count() as u64,
            peak: Bytes::mebi(highest(&self.peaks_mib)),
            longest: Millis::seconds(highest(&self.seconds)),
        }
    }
}

/// The memory for a running task that has reached this use.
pub(crate) fn with_room_to_grow(used: Bytes) -> Bytes {
    let mib = used.0.div_ceil(1 << 20);
    Bytes::mebi(round_up(mib + mib / 4))
}

fn round_up(value: u64) -> u64 {
    let bits = u64::BITS - value.leading_zeros();
    value.next_multiple_of(1 << bits.saturating_sub(SIGNIFICANT_BITS))
}

//! Accumulates the usage samples of attempts, and estimates peak memory without the page cache.
//!
//! The kernel's peak includes the page cache, so a job that copies a large file seems to need all
//! of its limit. The samples here give the peak of a running attempt. At its exit, the shim adds
//! what has happened between them. If it could not measure that, the peak errs upwards and
//! can include page cache, because sizes of later jobs are derived from it.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use model::jobs::attempt::Usage;
use model::{AttemptId, Bytes};

use crate::shim::{ShimState, ShimStatus};

/// Resource usage of a cgroup at one time.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct UsageSample {
    /// Usage without page cache; the peak memory is the current value.
    pub usage: Usage,
    /// Size of the page cache that no process has mapped.
    pub page_cache: Bytes,
    /// The kernel's peak memory, including page cache.
    pub total_peak: Bytes,
}

/// Merges two readings: current values of the later one, highest totals and peaks of both.
#[must_use]
pub fn merge(previous: Usage, current: Usage) -> Usage {
    Usage {
        cpu_micros: previous.cpu_micros.max(current.cpu_micros),
        memory: current.memory,
        memory_peak: previous
            .memory_peak
            .max(current.memory_peak)
            .max(current.memory),
        processes: current.processes,
        processes_peak: previous
            .processes_peak
            .max(current.processes_peak)
            .max(current.processes),
        gpu_percent: current.gpu_percent.or(previous.gpu_percent),
        io_read: previous.io_read.max(current.io_read),
        io_written: previous.io_written.max(current.io_written),
    }
}

/// The samples of one attempt so far.
#[derive(Clone, Copy, Default)]
struct Accumulated {
    /// The last one, with the highest totals and peaks of all.
    last: UsageSample,
    /// The peak memory if all page cache has come after it, or gone before it.
    peak_max: Bytes,
}

impl Accumulated {
    /// Adds a later sample of the same cgroup.
    fn add(&mut self, current: UsageSample) {
        let last = self.last;
        let mut usage = merge(last.usage, current.usage);
        let peak_without = |cache: Bytes| Bytes(current.total_peak.0.saturating_sub(cache.0));
        let has_risen = current.total_peak > last.total_peak;
        if has_risen {
            let lower = peak_without(current.page_cache.max(last.page_cache));
            usage.memory_peak = usage.memory_peak.max(lower);
        }
        // At the limit, a peak displaces page cache instead of raising the kernel's peak.
        if has_risen || current.page_cache < last.page_cache {
            let upper = peak_without(current.page_cache.min(last.page_cache));
            self.peak_max = self.peak_max.max(upper);
        }
        self.last = UsageSample {
            usage,
            total_peak: current.total_peak.max(last.total_peak),
            ..current
        };
    }
}

/// The accumulated usage of each attempt. If lost, peak memory becomes less exact.
#[derive(Default)]
pub(crate) struct UsageSamples(Mutex<HashMap<AttemptId, Accumulated>>);

impl UsageSamples {
    /// Adds a sample.
    pub(crate) fn add(&self, attempt: AttemptId, current: UsageSample) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(attempt).or_default().add(current);
    }

    /// The accumulated usage of an attempt, with what its shim has recorded at the exit.
    pub(crate) fn total(&self, attempt: AttemptId, status: Option<&ShimStatus>) -> Usage {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let accumulated = all.get(&attempt).copied().unwrap_or_default();
        let mut usage = accumulated.last.usage;
        if let Some(ShimState::Exited(exit)) = status.map(|status| &status.state) {
            let of_job = exit.memory_peak_bytes.map_or(accumulated.peak_max, Bytes);
            let of_process = Bytes(exit.usage.resident_peak_bytes);
            usage.memory_peak = usage.memory_peak.max(of_job).max(of_process);
            usage.io_written = usage.io_written.max(Bytes(exit.usage.written_bytes));
        }
        usage
    }

    /// Removes an attempt.
    pub(crate) fn remove(&self, attempt: AttemptId) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(&attempt);
    }
}

#[cfg(test)]
mod tests {
    use model::JobId;

    use super::*;

    fn sample(total: u64, page_cache: u64, total_peak: u64) -> UsageSample {
        let memory = Bytes(total - page_cache);
        UsageSample {
            usage: Usage {
                memory,
                memory_peak: memory,
                ..Usage::default()
            },
            page_cache: Bytes(page_cache),
            total_peak: Bytes(total_peak),
        }
    }

    /// Peak memory after samples of total memory, page cache and the kernel's peak.
    fn peak(readings: &[(u64, u64, u64)]) -> u64 {
        let samples = UsageSamples::default();
        let attempt = JobId(1).task().attempt(1);
        for (total, page_cache, total_peak) in readings {
            samples.add(attempt, sample(*total, *page_cache, *total_peak));
        }
        samples.total(attempt, None).memory_peak.0
    }

    #[test]
    fn peak_memory_is_without_page_cache() {
        assert_eq!(
            peak(&[(64, 60, 64)]),
            4,
            "sampled once, after copying a file"
        );
        assert_eq!(peak(&[(5, 0, 5), (64, 60, 64)]), 5);
        assert_eq!(
            peak(&[(5, 0, 5), (64, 60, 64), (3, 0, 64)]),
            5,
            "deletes the file before it exits"
        );
        assert_eq!(
            peak(&[(1, 0, 50)]),
            50,
            "allocates and frees between samples"
        );
        assert_eq!(peak(&[(40, 0, 40), (64, 60, 64)]), 40, "needs less later");
    }
}

//! Accumulates the usage samples of attempts, and estimates peak memory without the page cache.
//!
//! The kernel's peak includes the page cache, so a job that copies a large file seems to need all
//! of its limit. How much of the peak was cache is only known when a sample is taken. The estimate
//! is therefore the highest sample. If the kernel's peak has grown since the last sample, that peak
//! minus the larger cache of both samples counts too, which covers short jobs.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use model::jobs::attempt::Usage;
use model::{AttemptId, Bytes};
use serde::{Deserialize, Serialize};

/// Resource usage of a cgroup at one time.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct UsageSample {
    /// Usage without page cache; the peak memory is the current value.
    pub usage: Usage,
    /// Size of the page cache.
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
        io_read: previous.io_read.max(current.io_read),
        io_written: previous.io_written.max(current.io_written),
    }
}

impl UsageSample {
    /// Adds a later sample of the same cgroup.
    fn add(&mut self, current: UsageSample) {
        let mut usage = current.usage;
        if current.total_peak > self.total_peak {
            let cache = current.page_cache.0.max(self.page_cache.0);
            let peak = Bytes(current.total_peak.0.saturating_sub(cache));
            usage.memory_peak = usage.memory_peak.max(peak);
        }
        *self = UsageSample {
            usage: merge(self.usage, usage),
            page_cache: current.page_cache,
            total_peak: current.total_peak.max(self.total_peak),
        };
    }
}

/// The accumulated usage of each attempt. If lost, peak memory becomes less exact.
#[derive(Default)]
pub(crate) struct UsageSamples(Mutex<HashMap<AttemptId, UsageSample>>);

impl UsageSamples {
    /// Adds a sample and returns the attempt's accumulated usage.
    pub(crate) fn add(&self, attempt: AttemptId, current: UsageSample) -> Usage {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let accumulated = all.entry(attempt).or_default();
        accumulated.add(current);
        accumulated.usage
    }

    /// The accumulated usage of an attempt that can no longer be read.
    pub(crate) fn last(&self, attempt: AttemptId) -> Usage {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&attempt).copied().unwrap_or_default().usage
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
        let mut usage = Usage::default();
        for (total, page_cache, total_peak) in readings {
            usage = samples.add(attempt, sample(*total, *page_cache, *total_peak));
        }
        assert_eq!(samples.last(attempt), usage);
        usage.memory_peak.0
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

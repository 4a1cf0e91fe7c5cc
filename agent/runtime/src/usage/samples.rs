//! Accumulates the usage samples of attempts, and estimates peak memory without the page cache.
//!
//! The kernel's peak includes the page cache, so a job that copies a large file seems to need all
//! of its limit. How much of the peak was cache is only known when a sample is taken. Between two
//! samples, the memory in use is bounded twice: by the kernel's peak minus the smaller cache of
//! both, and by the memory of the first plus what page faults have added since. The estimate is the
//! lower of these bounds. It errs upwards, because sizes of later jobs are derived from it.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use model::jobs::attempt::Usage;
use model::{AttemptId, Bytes};

/// Less new shared memory, such as semaphores, is no growth.
const SHARED_GROWTH_MIN: Bytes = Bytes(1 << 20);

/// Resource usage of a cgroup at one time.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct UsageSample {
    /// Usage without page cache; the peak memory is the current value.
    pub usage: Usage,
    /// Size of the page cache that no process has mapped.
    pub page_cache: Bytes,
    /// The kernel's peak memory, including page cache.
    pub total_peak: Bytes,
    /// The memory that all page faults so far can have allocated. With v1, a huge page counts as a
    /// small one.
    pub faulted: Bytes,
    /// The part of the memory in use that is shared memory. Writes allocate it without page faults.
    pub shared: Bytes,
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

/// The samples of one attempt so far.
#[derive(Clone, Copy, Default)]
struct Accumulated {
    /// The last one, with the highest totals and peaks of all.
    last: UsageSample,
    /// The shared memory was growing then, so it may have gone on before it was freed.
    is_shared_growing: bool,
}

impl Accumulated {
    /// The state before the first sample, in a cgroup that has had these page faults.
    fn new(faulted: Bytes) -> Accumulated {
        let mut empty = Accumulated::default();
        empty.last.faulted = faulted;
        empty
    }

    /// Adds a later sample of the same cgroup.
    fn add(&mut self, current: UsageSample) {
        let last = self.last;
        let peak_without = |cache: Bytes| current.total_peak.0.saturating_sub(cache.0);
        let shared_growth = current.shared.0.saturating_sub(last.shared.0);
        let growth = current
            .faulted
            .0
            .saturating_sub(last.faulted.0)
            .saturating_add(shared_growth);
        let mut peak = peak_without(current.page_cache.min(last.page_cache));
        if !self.is_shared_growing {
            peak = peak.min(last.usage.memory.0.saturating_add(growth));
        }
        // What has raised the kernel's peak and is no cache counts, also without as many faults.
        if current.total_peak > last.total_peak {
            peak = peak.max(peak_without(current.page_cache.max(last.page_cache)));
        }
        let mut usage = merge(last.usage, current.usage);
        usage.memory_peak = usage.memory_peak.max(Bytes(peak));
        self.is_shared_growing = shared_growth >= SHARED_GROWTH_MIN.0;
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
    /// Notes the page faults of an attempt's cgroup at its start, unless it has samples.
    pub(crate) fn begin(&self, attempt: AttemptId, faulted: Bytes) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(attempt).or_insert(Accumulated::new(faulted));
    }

    /// Adds a sample and returns the attempt's accumulated usage.
    pub(crate) fn add(&self, attempt: AttemptId, current: UsageSample) -> Usage {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // After a restart of `goagent`, the faults of hours would bound nothing.
        let accumulated = all
            .entry(attempt)
            .or_insert(Accumulated::new(current.faulted));
        accumulated.add(current);
        accumulated.last.usage
    }

    /// The accumulated usage of an attempt that can no longer be read.
    pub(crate) fn last(&self, attempt: AttemptId) -> Usage {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&attempt).copied().unwrap_or_default().last.usage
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
            ..UsageSample::default()
        }
    }

    /// Peak memory after samples of total memory, page cache, the kernel's peak and page faults.
    fn peak_with_faults(at_start: Option<u64>, readings: &[[u64; 4]]) -> u64 {
        let (samples, attempt) = (UsageSamples::default(), JobId(1).task().attempt(1));
        if let Some(faulted) = at_start {
            samples.begin(attempt, Bytes(faulted));
        }
        for [total, page_cache, total_peak, faulted] in readings {
            let sample = sample(*total, *page_cache, *total_peak);
            samples.add(
                attempt,
                UsageSample {
                    faulted: Bytes(*faulted),
                    ..sample
                },
            );
        }
        samples.last(attempt).memory_peak.0
    }

    #[test]
    fn shared_memory_may_have_grown_after_its_last_sample() {
        let mut accumulated = Accumulated::default();
        let shared = Bytes::mebi(128);
        accumulated.add(UsageSample {
            shared,
            ..sample(shared.0, 0, shared.0)
        });
        accumulated.add(sample(150 << 20, 150 << 20, 200 << 20));
        assert_eq!(accumulated.last.usage.memory_peak, Bytes::mebi(200));
    }

    #[test]
    fn page_cache_hides_no_peak_between_samples() {
        let cases: [(_, &[_], _, _); 6] = [
            (
                Some(0),
                &[[301, 300, 301, 205]],
                205,
                "allocates, frees, then writes",
            ),
            (Some(0), &[[302, 300, 302, 2]], 2, "only writes"),
            (
                Some(900),
                &[[302, 300, 302, 902]],
                2,
                "in the cgroup of earlier tasks",
            ),
            (None, &[[302, 300, 302, 900]], 2, "after a restart"),
            (
                Some(0),
                &[[500, 498, 500, 2], [300, 298, 500, 900]],
                202,
                "displaces the cache",
            ),
            (
                Some(0),
                &[[302, 300, 302, 2], [2, 0, 302, 2], [2, 0, 302, 102]],
                102,
                "stays below an earlier cache",
            ),
        ];
        for (at_start, readings, expected, case) in cases {
            assert_eq!(peak_with_faults(at_start, readings), expected, "{case}");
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

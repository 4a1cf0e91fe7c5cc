//! Measures the peak memory of an attempt, without the page cache that no process has mapped.
//!
//! The kernel's peak includes that cache, and no counter tells how large a file in `/dev/shm` has
//! been. So the shim samples the cgroup, often enough that a job cannot allocate and free much in
//! between. Unlike `goagent`, it runs for as long as the job.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;

use shim::memory_stat::{MemoryStat, key, total_and_peak_files};

use crate::clock::cpu_micros;
use crate::host_files::HostFiles;

/// The statistics are read when the total has changed, and after this many intervals: mapping a
/// cached file does not change it.
const SAMPLE_INTERVALS_MAX: u64 = 10;
/// Sampling takes at most one in this many parts of a core, on kernels where it is slow.
const CPU_SHARE_DIVISOR: u64 = 50;
/// After more intervals without a reading, a whole peak may have been missed.
const GAP_INTERVALS_MAX: u64 = 10;
/// How much memory one process can fill in an interval.
const FILL_BYTES: u64 = 40 << 20;
/// Less new memory, as at the start of a small program, is no growth.
const GROWTH_BYTES_MIN: u64 = 4 << 20;
/// More than the size of `memory.stat`.
const READ_BYTES: usize = 8 << 10;

/// Samples the memory of one cgroup. Times are milliseconds since boot.
pub(crate) struct MemorySampler {
    is_unified: bool,
    stat: Rc<File>,
    total: Rc<File>,
    /// With v2, it needs Linux 5.19.
    total_peak: Option<Rc<File>>,
    /// The time between two readings of the total.
    interval_ms: u64,
    last_total: Option<u64>,
    polled_at: u64,
    sampled_at: u64,
    due_at: u64,
    peak: Peak,
}

/// The memory of a cgroup at one time, in bytes.
#[derive(Clone, Copy, Default)]
struct Sample {
    in_use: u64,
    page_cache: u64,
    /// The kernel's peak, including the page cache.
    total_peak: Option<u64>,
}

/// The peak of the samples so far.
#[derive(Default)]
struct Peak {
    bytes: u64,
    last: Sample,
    /// How much the memory in use had grown at the last sample.
    growth: u64,
}

impl MemorySampler {
    /// Opens the files of the cgroup in `dir`; `None` if it has no memory controller.
    pub(crate) fn open(
        dir: &Path,
        interval_ms: u64,
        files: &mut HostFiles,
    ) -> Option<MemorySampler> {
        let mut open = |name| files.for_reading(&dir.join(name)).ok();
        let stat = open("memory.stat")?;
        let (is_unified, total, total_peak) = [true, false].into_iter().find_map(|is_unified| {
            let (total, peak) = total_and_peak_files(is_unified);
            Some((is_unified, open(total)?, open(peak)))
        })?;
        Some(MemorySampler {
            is_unified,
            stat,
            total,
            total_peak,
            interval_ms: interval_ms.max(1),
            last_total: None,
            polled_at: 0,
            sampled_at: 0,
            due_at: 0,
            peak: Peak::default(),
        })
    }

    /// Sets the time at which the program starts.
    pub(crate) fn starting_at(self, now: u64) -> MemorySampler {
        MemorySampler {
            polled_at: now,
            due_at: now + self.interval_ms,
            ..self
        }
    }

    /// Takes a sample if one is due. Returns when to call this again.
    pub(crate) fn poll(&mut self, now: u64) -> u64 {
        if now < self.due_at {
            return self.due_at;
        }
        let total = read_number(&self.total);
        let interval_max = self.interval_ms * SAMPLE_INTERVALS_MAX;
        let mut interval = self.interval_ms;
        if total != self.last_total || now - self.sampled_at >= interval_max {
            let before = cpu_micros();
            self.sample(now);
            let pause = cpu_micros().saturating_sub(before) * CPU_SHARE_DIVISOR / 1_000;
            interval = pause.clamp(self.interval_ms, interval_max);
        }
        self.last_total = total;
        self.polled_at = now;
        self.due_at = now + interval;
        self.due_at
    }

    /// Returns the peak, in bytes, after the job has exited.
    pub(crate) fn finish(mut self, now: u64) -> u64 {
        // A task that ends before its first sample needs none.
        if self.last_total.is_some() || now >= self.due_at {
            self.sample(now);
        }
        self.peak.bytes
    }

    fn sample(&mut self, now: u64) {
        let Some(stat) = read(&self.stat, |text| MemoryStat::parse(text, self.is_unified)) else {
            return;
        };
        let sample = Sample {
            in_use: stat.in_use(),
            page_cache: stat.reclaimable(),
            total_peak: self.total_peak.as_deref().and_then(read_number),
        };
        self.peak
            .add(sample, (now - self.polled_at) / self.interval_ms);
        self.sampled_at = now;
    }
}

impl Peak {
    /// Adds a sample. `intervals` have passed since the previous reading of the cgroup.
    fn add(&mut self, current: Sample, intervals: u64) {
        let last = self.last;
        let has_stopped_growing = self.growth >= GROWTH_BYTES_MIN && current.in_use < last.in_use;
        // At the limit, a peak displaces page cache instead of raising the kernel's peak.
        let may_have_peaked = current.total_peak > last.total_peak
            || current.page_cache + GROWTH_BYTES_MIN < last.page_cache;
        let has_gap = intervals > GAP_INTERVALS_MAX && may_have_peaked;
        if has_stopped_growing || has_gap {
            // The peak lies between both samples. The kernel's peak and the time each limit it.
            let cache = last.page_cache.min(current.page_cache);
            let by_kernel = match current.total_peak {
                Some(total_peak) => total_peak.saturating_sub(cache),
                None => last.in_use + self.growth,
            };
            let by_time = last.in_use + self.growth.max(intervals.saturating_mul(FILL_BYTES));
            self.bytes = self.bytes.max(by_kernel.min(by_time));
        }
        self.bytes = self.bytes.max(current.in_use);
        self.growth = match current.in_use.saturating_sub(last.in_use) {
            // On a busy node, a job may hardly have run between two samples.
            1..GROWTH_BYTES_MIN if self.growth >= GROWTH_BYTES_MIN => GROWTH_BYTES_MIN,
            growth => growth,
        };
        self.last = current;
    }
}

/// The number of kills in the file with this counter of a cgroup.
pub(crate) fn count_oom_kills(counter: &File) -> Option<u64> {
    read(counter, |text| key(text, "oom_kill"))?
}

fn read_number(file: &File) -> Option<u64> {
    read(file, |text| text.trim().parse().ok())?
}

fn read<T>(file: &File, parse: impl FnOnce(&str) -> T) -> Option<T> {
    let mut buffer = [0; READ_BYTES];
    let length = file.read_at(&mut buffer, 0).ok()?;
    str::from_utf8(&buffer[..length]).ok().map(parse)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// The peak after readings of the time, shared memory, page cache and the kernel's peak, all
    /// sizes in MiB. It must be the same with both versions of cgroups.
    fn peak(readings: &[[u64; 4]]) -> u64 {
        let [v1, v2] = [false, true].map(|is_unified| {
            let dir = tempfile::tempdir().unwrap();
            let write = |reading: [u64; 4]| {
                let [_, shared, cache, peak] = reading.map(|mebi| mebi << 20);
                let total = shared + cache;
                let stat = if is_unified {
                    format!("anon 0\nfile {total}\nshmem {shared}\n")
                } else {
                    format!("total_cache {total}\ntotal_rss 0\ntotal_shmem {shared}\n")
                };
                let (total_file, peak_file) = total_and_peak_files(is_unified);
                std::fs::write(dir.path().join("memory.stat"), stat).unwrap();
                std::fs::write(dir.path().join(total_file), format!("{total}\n")).unwrap();
                std::fs::write(dir.path().join(peak_file), format!("{peak}\n")).unwrap();
            };
            write([0; 4]);
            let sampler = MemorySampler::open(dir.path(), 20, &mut HostFiles::default());
            let mut sampler = sampler.unwrap().starting_at(0);
            let (at_exit, earlier) = readings.split_last().unwrap();
            for reading in earlier {
                write(*reading);
                // The speed of this host must not decide which readings count.
                sampler.due_at = 0;
                sampler.poll(reading[0]);
            }
            write(*at_exit);
            sampler.finish(at_exit[0]) >> 20
        });
        assert_eq!(v1, v2);
        v2
    }

    #[test]
    fn page_cache_does_not_count() {
        let writes_and_deletes = [[20, 2, 30, 32], [40, 2, 60, 62], [60, 1, 0, 80]];
        assert_eq!(peak(&writes_and_deletes), 2);
    }

    #[test]
    fn growth_after_the_last_sample_counts() {
        let frees_then_writes = [[20, 30, 0, 30], [40, 0, 5, 50], [60, 0, 90, 90]];
        assert_eq!(peak(&frees_then_writes), 50);
        let slowed = [[20, 30, 0, 30], [40, 31, 0, 31], [60, 0, 5, 50]];
        assert_eq!(peak(&slowed), 50);
        let after_a_large_file = [[20, 30, 0, 9_000], [40, 0, 0, 9_000]];
        assert_eq!(peak(&after_a_large_file), 70);
    }

    #[test]
    fn peak_is_not_missed_while_the_shim_is_blocked() {
        assert_eq!(peak(&[[20, 1, 100, 101], [900, 1, 400, 401]]), 301);
        assert_eq!(peak(&[[20, 1, 499, 500], [900, 1, 300, 500]]), 200);
        let suspended = [[20, 1, 0, 900], [90_000, 1, 0, 900]];
        assert_eq!(peak(&suspended), 1);
    }

    #[test]
    fn memory_that_displaces_page_cache_counts() {
        let at_the_limit = [[20, 0, 100, 100], [220, 80, 20, 100], [240, 0, 20, 100]];
        assert_eq!(peak(&at_the_limit), 80);
    }
}

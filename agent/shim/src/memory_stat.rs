//! `memory.stat` of cgroups v1 and v2: what the memory of a cgroup consists of.

/// The names of the files with the current and the peak memory, both including the page cache.
pub fn total_and_peak_files(is_unified: bool) -> (&'static str, &'static str) {
    if is_unified {
        ("memory.current", "memory.peak")
    } else {
        ("memory.usage_in_bytes", "memory.max_usage_in_bytes")
    }
}

/// Finds the value of `key` in lines of `key value`.
pub fn key(text: &str, key: &str) -> Option<u64> {
    let mut values = text
        .lines()
        .filter_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
    values.next()?.trim().parse().ok()
}

/// The statistics, in bytes.
pub struct MemoryStat {
    /// `None` if the kernel has no statistics.
    anonymous: Option<u64>,
    /// Pages of files, including shared memory.
    cached: u64,
    /// Shared memory and files on a tmpfs, which are not reclaimable.
    shared: u64,
    /// The cached pages that a process has mapped.
    mapped: u64,
    kernel: u64,
    reclaimable_slab: u64,
    /// Written pages that have not been sent to their disk yet.
    pub dirty: u64,
}

impl MemoryStat {
    /// Parses the text of the file. A missing value is zero.
    pub fn parse(text: &str, is_unified: bool) -> MemoryStat {
        let value = |v1, v2| key(text, if is_unified { v2 } else { v1 });
        let of_v2 = |name| key(text, name).unwrap_or(0);
        MemoryStat {
            anonymous: value("total_rss", "anon"),
            cached: value("total_cache", "file").unwrap_or(0),
            shared: value("total_shmem", "shmem").unwrap_or(0),
            mapped: value("total_mapped_file", "file_mapped").unwrap_or(0),
            kernel: of_v2("kernel"),
            reclaimable_slab: of_v2("slab_reclaimable"),
            dirty: value("total_dirty", "file_dirty").unwrap_or(0),
        }
    }

    /// The mapped pages of files on disks. The kernel does not tell them from mapped shared memory,
    /// so this can be too high by the size of that.
    pub fn mapped_files(&self) -> u64 {
        self.mapped.min(self.cached.saturating_sub(self.shared))
    }

    /// The memory that the job needs: all but what is [`Self::reclaimable`].
    pub fn in_use(&self) -> u64 {
        let listed = self.anonymous.unwrap_or(0) + self.cached - self.unmapped_files();
        listed + self.kernel.saturating_sub(self.reclaimable_slab)
    }

    /// The memory that no process uses: unmapped page cache, and reclaimable slab.
    pub fn reclaimable(&self) -> u64 {
        self.unmapped_files() + self.reclaimable_slab
    }

    /// The part of `total` that no process uses.
    pub fn page_cache(&self, total: u64) -> u64 {
        // The statistics can be two seconds older than the total. What they miss must not count as
        // memory in use, because a peak is never corrected.
        let listed = self
            .anonymous
            .map_or(total, |anonymous| anonymous + self.cached + self.kernel);
        let unlisted = if listed < total / 2 {
            total - listed
        } else {
            0
        };
        self.reclaimable() + unlisted
    }

    fn unmapped_files(&self) -> u64 {
        self.cached.saturating_sub(self.shared) - self.mapped_files()
    }
}

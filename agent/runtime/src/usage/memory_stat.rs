//! `memory.stat` of cgroups v1 and v2: what the memory of a cgroup consists of.

use std::sync::LazyLock;

use nix::unistd::{SysconfVar, sysconf};

use super::files;

/// The size of a page if the C library does not know it.
const PAGE_BYTES_DEFAULT: u64 = 4 << 10;
/// The size of an entry of a page table. A huge page replaces one such table.
const TABLE_ENTRY_BYTES: u64 = 8;

static PAGE_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let bytes = sysconf(SysconfVar::PAGE_SIZE).ok().flatten();
    bytes.map_or(PAGE_BYTES_DEFAULT, |bytes| bytes.unsigned_abs())
});

/// The statistics, in bytes.
pub(super) struct MemoryStat {
    /// `None` if the kernel has no statistics.
    anonymous: Option<u64>,
    /// Pages of files, including shared memory.
    cached: u64,
    /// Shared memory and files on a tmpfs, which are not reclaimable.
    pub(super) shared: u64,
    /// The cached pages that a process has mapped.
    mapped: u64,
    kernel: u64,
    reclaimable_slab: u64,
    /// Written pages that have not been sent to their disk yet.
    pub(super) dirty: u64,
    /// See [`super::UsageSample::faulted`].
    pub(super) faulted: u64,
}

impl MemoryStat {
    pub(super) fn parse(text: &str, is_unified: bool) -> MemoryStat {
        let value = |v1, v2| files::key(text, if is_unified { v2 } else { v1 });
        let of_v2 = |key| files::key(text, key).unwrap_or(0);
        let faults = value("total_pgfault", "pgfault").unwrap_or(0);
        let in_huge_pages =
            of_v2("thp_fault_alloc").saturating_mul(*PAGE_BYTES / TABLE_ENTRY_BYTES);
        MemoryStat {
            anonymous: value("total_rss", "anon"),
            cached: value("total_cache", "file").unwrap_or(0),
            shared: value("total_shmem", "shmem").unwrap_or(0),
            mapped: value("total_mapped_file", "file_mapped").unwrap_or(0),
            kernel: of_v2("kernel"),
            reclaimable_slab: of_v2("slab_reclaimable"),
            dirty: value("total_dirty", "file_dirty").unwrap_or(0),
            faulted: faults
                .saturating_add(in_huge_pages)
                .saturating_mul(*PAGE_BYTES),
        }
    }

    /// The mapped pages of files on disks. The kernel does not tell them from mapped shared memory,
    /// so this can be too high by the size of that.
    pub(super) fn mapped_files(&self) -> u64 {
        self.mapped.min(self.cached.saturating_sub(self.shared))
    }

    /// The part of `total` that no process uses: unmapped page cache, and reclaimable slab.
    pub(super) fn page_cache(&self, total: u64) -> u64 {
        let unmapped = self.cached.saturating_sub(self.shared) - self.mapped_files();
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
        unmapped + self.reclaimable_slab + unlisted
    }
}

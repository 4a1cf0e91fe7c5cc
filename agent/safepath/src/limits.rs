//! Limits of this crate.

/// Bytes of a user's path. The kernel's limit is 4,096 with the terminating NUL.
pub const PATH_BYTES_MAX: usize = 4_095;
/// Bytes of a path component, as in Linux file systems.
pub const COMPONENT_BYTES_MAX: usize = 255;
/// Components of a user's path.
pub const COMPONENTS_MAX: usize = 128;
/// Bytes of a name in an error message; the rest is truncated.
pub const DISPLAY_BYTES_MAX: usize = 200;
/// Supplementary groups of a user, as in Linux (`NGROUPS_MAX`).
pub const GROUPS_MAX: usize = 65_536;
/// Retries of a lookup that the kernel aborts because of concurrent renames.
pub const RETRIES_MAX: usize = 64;

/// Bytes of a bind mount's name.
pub const MOUNT_NAME_BYTES_MAX: usize = 128;
/// Bind mounts that are removed in one pass. The kernel's limit is 100,000 mounts.
pub const MOUNTS_MAX: usize = 16_384;
/// Stacked mounts that are removed from one mount point.
pub const STACKED_MOUNTS_MAX: usize = 8;
/// Bytes read from `/proc/…/mountinfo`.
pub const MOUNTINFO_BYTES_MAX: u64 = 64 << 20;
/// Bytes read of a process's command line, which the process can make gigabytes long.
pub const COMMAND_LINE_BYTES_MAX: u64 = 64 << 10;

/// Entries on one page of a directory listing.
pub const PAGE_MAX: usize = 1_000;
/// Entries of a directory; a larger directory cannot be listed.
pub const SCAN_MAX: usize = 1_000_000;
/// Depth of a tree walk. Each level holds one file descriptor.
pub const WALK_DEPTH_MAX: usize = 128;
/// Names of the top directory that an ordered walk sorts at once. Deeper levels sort fewer.
pub const SORTED_NAMES_MAX: usize = 100_000;
/// Entries visited by one tree walk.
pub const WALK_ENTRIES_MAX: u64 = 10_000_000;
/// Entries of a zip file. Its writer keeps a record of each in memory.
pub const ZIP_ENTRIES_MAX: u64 = 100_000;
/// Niceness of the threads that pack archives: the lowest priority.
pub const ARCHIVE_NICENESS: i32 = 19;
/// Skipped entries that are listed by name. The others are only counted.
pub const SKIPPED_ENTRIES_MAX: usize = packer::LEFT_OUT_LINES_MAX;

/// Buffer size for copying files.
pub const COPY_BUFFER_BYTES: usize = 128 << 10;
/// A copy to a volume removes the partial files to which nothing was written for this long.
pub const PARTIAL_FILE_AGE_MAX: std::time::Duration =
    std::time::Duration::from_secs(7 * 24 * 3_600);
/// Attempts to find an unused temporary name.
pub const TEMPORARY_NAMES_MAX: usize = 16;

/// Depth that a removal descends into. Deeper directories are moved up first.
pub const REMOVE_LEVELS_MAX: usize = 32;
/// Passes of a removal. Each descends [`REMOVE_LEVELS_MAX`] levels further.
pub const REMOVE_PASSES_MAX: usize = 10_000;
/// Passes of a removal that moved nothing up without being the last one. One is normal; more mean
/// that another process adds files.
pub const REMOVE_IDLE_PASSES_MAX: usize = 8;

/// Total size of the files in one in-memory mount.
pub const MEMORY_BYTES_MAX: u64 = 4 << 20;

/// A smaller file is copied about as fast as it is linked and given a stub.
pub(crate) const LINKED_BYTES_MIN: u64 = 1 << 20;

//! The settings of a quota.

use super::Kind::{Count, Cpus, Hours, Size};
use super::{Group, Kind, Setting, group, setting};

/// A limit that may be absent.
pub(crate) const fn limit(path: &'static str, label: &'static str, kind: Kind) -> Setting {
    setting(path, label, kind).or("no limit")
}

/// The quota at a path, which ends with a dot.
pub(crate) const fn quota(heading: &'static str, prefix: &'static str) -> Group {
    const SETTINGS: &[Setting] = &[
        limit("cpu", "CPUs", Cpus).hint("Of all running jobs."),
        limit("memory_bytes", "Memory", Size).hint("For example 64G."),
        limit("gpus", "GPUs", Count),
        limit("licenses", "Licenses", Count),
        limit("running_jobs", "Running jobs", Count),
        limit("pending_jobs", "Pending jobs", Count),
        limit("core_hours", "Core-hours", Hours).hint("Within the usage window."),
        limit("memory_gib_hours", "GiB-hours", Hours).hint("Within the usage window."),
        limit("disk_bytes", "Disk", Size).hint("Of all job directories."),
    ];
    group(heading, SETTINGS).below(prefix)
}

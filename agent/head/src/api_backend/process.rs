//! What this process uses of its machine.

use std::path::Path;
use std::time::Duration;

use api::backend::ProcessUsage;
use nix::sys::statvfs::statvfs;
use nix::time::{ClockId, clock_gettime};

/// `dir` is the directory of the Raft log.
pub(super) fn usage(dir: &Path) -> ProcessUsage {
    let cpu = clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID);
    let disk = statvfs(dir).ok();
    ProcessUsage {
        cpu: cpu.ok().map(Duration::from),
        resident_bytes: resident_bytes(),
        disk_bytes: disk.map(|it| it.blocks().saturating_mul(it.fragment_size())),
        disk_available_bytes: disk
            .map(|it| it.blocks_available().saturating_mul(it.fragment_size())),
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes << 10)
}

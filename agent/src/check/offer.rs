//! Checks that the machine has the cores and the scratch space that the node offers.

use std::path::Path;

use agent_core::cpu_set;
use model::Bytes;

use super::result::CheckResult;
use crate::config::Config;

/// `None` without a list of CPUs.
pub(super) fn cpuset(config: &Config) -> Option<CheckResult> {
    let listed = cpu_set::parse(&config.runtime.cpuset)?;
    let online = std::fs::read_to_string("/sys/devices/system/cpu/online").ok()?;
    let detail = format!("{} of the CPUs {}", config.runtime.cpuset, online.trim());
    Some(if listed.is_subset(&cpu_set::parse(&online)?) {
        CheckResult::ok("cores", detail)
    } else {
        CheckResult::fail("cores", detail, "list only these in runtime.cpuset")
    })
}

/// `None` if it offers none.
pub(super) fn scratch(config: &Config) -> Option<CheckResult> {
    let offered = Bytes(config.storage.scratch_mib.saturating_mul(1 << 20));
    let dir = config.node.data_dir.join(&config.storage.scratch_dir);
    let disk = dir
        .ancestors()
        .find_map(|dir| nix::sys::statvfs::statvfs(dir).ok())
        .filter(|_| offered.0 > 0)?;
    let size = Bytes(disk.blocks() * disk.fragment_size());
    let detail = format!("{offered} in {}, whose disk has {size}", dir.display());
    let has_mkfs =
        std::env::split_paths(runtime::DEFAULT_PATH).any(|dir| dir.join("mkfs.ext4").exists());
    Some(if offered > size {
        CheckResult::warn("scratch", detail, "lower storage.scratch_mib")
    } else if !has_mkfs || !Path::new("/dev/loop-control").exists() {
        CheckResult::warn(
            "scratch",
            "needs mkfs.ext4 and loop devices",
            "install e2fsprogs, and run modprobe loop",
        )
    } else {
        CheckResult::ok("scratch", detail)
    })
}

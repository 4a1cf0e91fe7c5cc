//! The memory of the machine and of attempts, and whom the kernel kills when it runs out.

use agent_core::attempt_dir::AttemptDir;
use model::Bytes;
use runtime::Runtime;

/// The highest `oom_score_adj`. Once root has set it, the job cannot lower it.
const FIRST_VICTIM: &str = "1000";

/// The total and the available memory of the machine, in bytes.
pub fn host_memory() -> Option<(u64, u64)> {
    let number = |text: &str, name, at| {
        let line = text
            .lines()
            .find(|line| line.split(' ').next() == Some(name))?;
        line.split_whitespace().nth(at)?.parse::<u64>().ok()
    };
    let [host, zfs] = ["/proc/meminfo", "/proc/spl/kstat/zfs/arcstats"]
        .map(|path| std::fs::read_to_string(path).unwrap_or_default());
    // The kernel does not count the cache of ZFS, which shrinks on demand too.
    let cache = number(&zfs, "size", 2)
        .zip(number(&zfs, "c_min", 2))
        .map_or(0, |(size, least)| size.saturating_sub(least));
    Some((
        number(&host, "MemTotal:", 1)? << 10,
        (number(&host, "MemAvailable:", 1)? << 10) + cache,
    ))
}

/// Without mapped files: the kernel can reclaim them, so no attempt is stopped for them.
pub(crate) async fn memory_in_use(runtime: &dyn Runtime, dir: &AttemptDir) -> Bytes {
    let used = runtime.usage(dir).await.unwrap_or_default().memory;
    let mapped = runtime
        .cgroup(dir)
        .and_then(|cgroup| cgroup.mapped_files().ok());
    Bytes(used.0.saturating_sub(mapped.unwrap_or_default().0))
}

/// New processes inherit the setting.
pub(crate) fn make_first_victim(runtime: &dyn Runtime, dir: &AttemptDir) {
    for pid in runtime
        .cgroup(dir)
        .map(|cgroup| cgroup.pids())
        .unwrap_or_default()
    {
        // The process may have exited.
        let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), FIRST_VICTIM);
    }
}

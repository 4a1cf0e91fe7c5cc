//! The CPUs of a container of a plugin. The protocol has no cpusets, so they are an affinity.

use agent_core::cpu_set::CpuSet;
use nix::sched;
use nix::unistd::Pid;

/// Moves all threads of a process. Skips those that have exited, and all if `cpus` is empty.
pub(super) fn set(pid: u32, cpus: &CpuSet) {
    let mut mask = sched::CpuSet::new();
    if cpus.is_empty() || cpus.iter().any(|cpu| mask.set((*cpu).into()).is_err()) {
        return;
    }
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    for thread in threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        let _ = sched::sched_setaffinity(Pid::from_raw(thread), &mask);
    }
}

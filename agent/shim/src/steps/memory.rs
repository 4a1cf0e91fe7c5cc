//! The memory limit of a step on one node.
//!
//! A job cannot create cgroups, so the processes are measured at intervals. Only memory that the
//! kernel cannot reclaim counts, and shared pages count once: a step within its limit is never
//! killed.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use rustix::process::getpid;
use shim::step::{MEMORY_VARIABLE, NodeStep};

use crate::processes::processes;

/// The shortest pause between two measurements.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause as a multiple of the duration of a measurement.
const PAUSE_FACTOR: u32 = 50;
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Compares the descendants of this process with their limit.
pub(super) struct MemoryLimit {
    pub(super) bytes: u64,
    /// The task whose standard error gets the messages.
    pub(super) rank: usize,
    measure_at: Instant,
    /// The bytes of each process at the last measurement, if they seemed to exceed the limit.
    previous: BTreeMap<i32, u64>,
}

impl MemoryLimit {
    pub(super) fn of(step: &NodeStep) -> Option<MemoryLimit> {
        let task = step.tasks.first()?;
        let (_, bytes) = task.env.iter().rfind(|(name, _)| name == MEMORY_VARIABLE)?;
        Some(MemoryLimit {
            bytes: bytes.parse().ok()?,
            rank: task.rank,
            measure_at: Instant::now() + PAUSE_MIN,
            previous: BTreeMap::new(),
        })
    }

    /// The time until the next measurement.
    pub(super) fn pause(&self) -> Duration {
        self.measure_at.saturating_duration_since(Instant::now())
    }

    /// Measures if that is due. True if the same processes have exceeded the limit twice in a row:
    /// until it executes a program, the child of a `vfork` reports the memory of its parent.
    pub(super) fn is_exceeded(&mut self) -> bool {
        let started = Instant::now();
        if started < self.measure_at {
            return false;
        }
        let pids = descendants();
        let mut current = BTreeMap::new();
        let resident = pids
            .iter()
            .map(|pid| bytes(*pid, "status", ["RssAnon:", "RssShmem:"]));
        // The proportional size is exact, but slow to read.
        if resident.sum::<u64>() > self.bytes {
            let keys = ["Pss_Anon:", "Pss_Shmem:"];
            current.extend(
                pids.iter()
                    .map(|pid| (*pid, bytes(*pid, "smaps_rollup", keys))),
            );
        }
        let lasting = current
            .iter()
            .filter_map(|(pid, bytes)| Some(*self.previous.get(pid)?.min(bytes)));
        let is_exceeded = lasting.sum::<u64>() > self.bytes;
        self.previous = current;
        self.measure_at =
            Instant::now() + (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        is_exceeded
    }
}

fn descendants() -> Vec<i32> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for process in processes() {
        children
            .entry(process.parent)
            .or_default()
            .push(process.pid);
    }
    let mut found = children.remove(&getpid().as_raw_pid()).unwrap_or_default();
    let mut next = 0;
    while let Some(pid) = found.get(next) {
        found.extend(children.remove(pid).unwrap_or_default());
        next += 1;
    }
    found
}

/// The sum of lines such as `RssAnon: 12 kB` in a file of a process; 0 if it has exited.
fn bytes(pid: i32, file: &str, keys: [&str; 2]) -> u64 {
    let content = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let kibibytes = |line: &str| {
        let value = keys.iter().find_map(|key| line.strip_prefix(key))?;
        value.split_whitespace().next()?.parse::<u64>().ok()
    };
    String::from_utf8_lossy(&content)
        .lines()
        .filter_map(kibibytes)
        .sum::<u64>()
        << 10
}

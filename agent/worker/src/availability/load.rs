//! Measures the CPUs and the memory that other processes use on a shared node.

use std::collections::{HashMap, VecDeque};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use model::{Bytes, MilliCpus};
use nix::unistd::{SysconfVar, geteuid, sysconf};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::{RELEASE_DELAY, Watcher, lock};
use crate::memory::{host_memory, make_first_victim, memory_in_use};

const INTERVAL: Duration = Duration::from_secs(4);
/// A rise is measured again after this time, since the kernel may still be freeing a job.
const CONFIRMATION_DELAY: Duration = Duration::from_millis(500);
/// Memory is withheld in steps of this part of the machine, and CPUs whole, so that few changes
/// enter the log.
const MEMORY_STEPS: u64 = 64;
const MEMORY_STEP_MIN: u64 = 256 << 20;
/// These processes and all below them are jobs, or work for jobs.
const OWN_TREES: [&str; 2] = ["goshim", "goagent"];
/// These work for jobs, but may also be the parents of other people's containers.
const ENGINES: [&str; 4] = ["dockerd", "containerd", "containerd-shim", "runc"];
/// `PF_KTHREAD` among the flags of a process.
const KERNEL_THREAD: u64 = 0x0020_0000;
/// Linux reports CPU time in hundredths of a second.
const TICK_MS: u64 = 10;

/// The readings of the last [`RELEASE_DELAY`] that may yet be the highest.
#[derive(Default)]
pub(super) struct RecentPeak(VecDeque<(Instant, u64)>);

impl RecentPeak {
    fn with(&mut self, value: u64) -> u64 {
        self.0
            .retain(|(at, old)| *old > value && at.elapsed() < RELEASE_DELAY);
        self.0.push_back((Instant::now(), value));
        self.0[0].1
    }
}

impl Watcher {
    pub(super) async fn watch_load(&self) {
        let Some(margin) = self.config.margin else {
            return;
        };
        let cores = sysconf(SysconfVar::_NPROCESSORS_ONLN)
            .ok()
            .flatten()
            .unwrap_or(1)
            .unsigned_abs();
        let (mut last, mut peak) = (None::<(Instant, u64)>, RecentPeak::default());
        loop {
            let used_ms = spawn_blocking(cpu_time_of_others).await.unwrap_or(0);
            if let Some((at, before)) = last.replace((Instant::now(), used_ms)) {
                let elapsed_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
                let used =
                    (used_ms.saturating_sub(before) * 1_000 / elapsed_ms.max(1)).min(cores * 1_000);
                let cpu = excess(
                    used,
                    margin.cpu.0,
                    (self.capacity().cpu.0, cores * 1_000),
                    1_000,
                );
                self.withhold(|withheld| withheld.cpu = MilliCpus(peak.with(cpu)));
            }
            self.read_memory().await;
            for started in self.started() {
                make_first_victim(&*self.runtime, &started.dir);
            }
            sleep(INTERVAL).await;
        }
    }

    /// Updates the withheld memory of a shared node.
    pub(super) async fn read_memory(&self) -> Option<()> {
        let mut memory = self.measure_memory().await?;
        if memory > self.withheld.borrow().memory.0 {
            sleep(CONFIRMATION_DELAY).await;
            memory = memory.min(self.measure_memory().await?);
        }
        self.withhold(|withheld| withheld.memory = Bytes(lock(&self.memory).with(memory)));
        Some(())
    }

    async fn measure_memory(&self) -> Option<u64> {
        let margin = self.config.margin?.memory.0;
        let of_jobs = async || {
            let mut sum = 0;
            for started in self.started() {
                sum += memory_in_use(&*self.runtime, &started.dir).await.0;
            }
            sum
        };
        // Jobs are read twice, so that their growth or their end is not taken for other use.
        let before = timeout(INTERVAL, of_jobs()).await.ok()?;
        let (total, available) = host_memory()?;
        let own = timeout(INTERVAL, of_jobs()).await.ok()?.max(before);
        let step = (total / MEMORY_STEPS)
            .next_multiple_of(MEMORY_STEP_MIN)
            .max(MEMORY_STEP_MIN);
        let sizes = (self.capacity().memory.0, total.saturating_sub(2 * margin));
        Some(excess(
            total.saturating_sub(available + own),
            margin,
            sizes,
            step,
        ))
    }
}

/// What others take of the capacity. They first use the margin, and what the node does not offer.
fn excess(used: u64, margin: u64, (capacity, machine): (u64, u64), step: u64) -> u64 {
    used.saturating_sub(margin + machine.saturating_sub(capacity))
        .next_multiple_of(step)
        .min(capacity)
}

/// The fields of `/proc/PID/stat` that tell whose CPU time it is.
struct Process {
    /// Which of [`OWN_TREES`] and [`ENGINES`] it runs.
    program: Option<&'static str>,
    is_kernel: bool,
    parent: u64,
    ticks: u64,
    /// Those of the children that it has reaped.
    reaped_ticks: u64,
}

/// The CPU time in milliseconds of all processes that are no jobs. Blocks.
fn cpu_time_of_others() -> u64 {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all: HashMap<u64, Process> = entries
        .filter_map(|entry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            Some((
                pid,
                parse_stat(
                    pid,
                    &String::from_utf8_lossy(&fs::read(entry.path().join("stat")).ok()?),
                )?,
            ))
        })
        .collect();
    let others = all.values().filter(|process| {
        let line = std::iter::successors(Some(*process), |it| all.get(&it.parent));
        !process.is_kernel
            && process.program.is_none()
            && !line
                .take(all.len())
                .filter_map(|above| above.program)
                .any(|program| OWN_TREES.contains(&program))
    });
    // The first process also reaps what has run jobs.
    others
        .map(|it| it.ticks + if it.parent == 0 { 0 } else { it.reaped_ticks })
        .sum::<u64>()
        * TICK_MS
}

/// True if a process runs an installed program of this name, whatever it calls itself. Also true
/// once it has exited, or all the time of a job would suddenly count as outside use.
fn runs(pid: u64, program: &str) -> bool {
    // Any other daemon is outside use, such as someone's `goagent dev`.
    if program == "goagent" {
        return pid == u64::from(std::process::id());
    }
    let link = format!("/proc/{pid}/exe");
    let (Ok(path), Ok(file)) = (fs::read_link(&link), fs::metadata(&link)) else {
        return true;
    };
    [0, geteuid().as_raw()].contains(&file.uid())
        && path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().contains(program))
}

fn parse_stat(pid: u64, text: &str) -> Option<Process> {
    let (name, rest) = text.split_once('(')?.1.rsplit_once(") ")?;
    let field = |at| rest.split(' ').nth(at)?.parse::<u64>().ok();
    Some(Process {
        program: OWN_TREES
            .into_iter()
            .chain(ENGINES)
            .find(|program| *program == name && runs(pid, program)),
        is_kernel: field(6)? & KERNEL_THREAD != 0,
        parent: field(1)?,
        ticks: field(11)? + field(12)?,
        reaped_ticks: field(13)? + field(14)?,
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn process_that_only_has_the_name_of_a_shim_is_no_job() {
        let stat = "7 (goshim) R 1 7 7 0 -1 0 0 0 0 0 5 6 0 0";
        let process = super::parse_stat(std::process::id().into(), stat).unwrap();
        assert_eq!((process.program, process.ticks), (None, 11));
        assert!(super::runs(std::process::id().into(), "worker"));
    }

    #[test]
    fn only_this_daemon_is_the_node() {
        let stat = "7 (goagent) R 1 7 7 0 -1 0 0 0 0 0 5 6 0 0";
        let program = |pid: u32| super::parse_stat(pid.into(), stat).unwrap().program;
        assert_eq!(
            [std::process::id(), u32::MAX].map(program),
            [Some("goagent"), None]
        );
    }

    #[test]
    fn others_first_use_the_margin_and_what_is_not_offered() {
        let withheld = |used, offered| super::excess(used, 5, (offered, 80), 10);
        assert_eq!(
            [5, 6, 15, 16, 999].map(|used| withheld(used, 80)),
            [0, 10, 10, 20, 80]
        );
        assert_eq!([45, 46].map(|used| withheld(used, 40)), [0, 10]);
    }
}

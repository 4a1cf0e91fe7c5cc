//! The cgroup of an attempt, for cgroup v1 and v2, on top of cgroups-rs.
//!
//! On hosts with systemd the cgroup is in the attempt's scope ([`super::launch`]), otherwise below
//! [`super::ProcessConfig::cgroup`]. The shim is never in it, so neither the OOM killer nor
//! [`Group::kill`] hits the process that records the exit.

use std::time::{Duration, Instant};

use agent_core::error_chain::error_chain;
use cgroups_rs::CgroupPid;
use cgroups_rs::fs::cpu::CpuController;
use cgroups_rs::fs::memory::MemController;
use cgroups_rs::fs::pid::PidController;
use cgroups_rs::fs::{Cgroup, Controller, MaxValue, hierarchies};
use model::resource::Resources;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::usage::CgroupPaths;

/// CPU quota period in microseconds.
const PERIOD_MICROS: u64 = 100_000;
/// Pause between attempts to kill or delete.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Timeout of killing or deleting.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// Required, because without their limits an attempt could exhaust the host.
const REQUIRED_CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];
const CONTROLLERS_V1: [&str; 6] = ["cpu", "cpuacct", "memory", "pids", "blkio", "freezer"];
const CONTROLLERS_V2: [&str; 4] = ["cpu", "memory", "pids", "io"];

/// Why an operation on a cgroup failed.
#[derive(Debug, thiserror::Error)]
#[error("cgroup {name}: {reason}")]
pub(crate) struct GroupError {
    /// Path relative to the root of every hierarchy.
    pub name: String,
    /// The kernel's message.
    pub reason: String,
}

/// One attempt's cgroup, which may not exist yet.
pub(crate) struct Group {
    name: String,
    cgroup: Cgroup,
}

impl Group {
    /// Opens the cgroup of this name without creating it.
    pub(crate) fn open(name: &str) -> Group {
        let hierarchy = hierarchies::auto();
        let names = controllers(hierarchy.v2());
        let cgroup = Cgroup::load_with_specified_controllers(hierarchy, name, names);
        Group {
            name: name.into(),
            cgroup,
        }
    }

    /// Creates the cgroup with the job's limits: CPU quota, memory without swap, and number of
    /// processes.
    pub(crate) fn create(
        name: &str,
        limits: &Resources,
        processes: u32,
    ) -> Result<Group, GroupError> {
        let group = Group::open(name);
        for required in REQUIRED_CONTROLLERS {
            let mut found = group.cgroup.subsystems().iter();
            if !found.any(|subsystem| subsystem.controller_name() == required) {
                return Err(
                    group.error(format!("the kernel has no `{required}` cgroup controller"))
                );
            }
        }
        group
            .cgroup
            .create()
            .map_err(|error| group.error(error_chain(&error)))?;
        group
            .limit(limits, processes)
            .map_err(|error| group.error(error_chain(&error)))?;
        Ok(group)
    }

    fn limit(&self, limits: &Resources, processes: u32) -> cgroups_rs::fs::error::Result<()> {
        if let Some(cpu) = self.cgroup.controller_of::<CpuController>() {
            let quota = limits.cpu.0.saturating_mul(PERIOD_MICROS / 1_000);
            let quota = i64::try_from(quota).unwrap_or(i64::MAX);
            cpu.set_cfs_quota_and_period(Some(quota), Some(PERIOD_MICROS))?;
        }
        if let Some(memory) = self.cgroup.controller_of::<MemController>() {
            let limit = i64::try_from(limits.memory.0).unwrap_or(i64::MAX);
            memory.set_limit(limit)?;
            // v1 limits memory plus swap, v2 swap alone. The file does not exist if the kernel does
            // not account for swap.
            let file = if memory.v2() {
                "memory.swap.max"
            } else {
                "memory.memsw.limit_in_bytes"
            };
            if memory.path().join(file).exists() {
                memory.set_memswap_limit(if memory.v2() { 0 } else { limit })?;
            }
        }
        if let Some(pids) = self.cgroup.controller_of::<PidController>() {
            pids.set_pid_max(MaxValue::Value(i64::from(processes)))?;
        }
        Ok(())
    }

    /// Moves the calling process into the cgroup, in every hierarchy.
    pub(crate) fn join(&self) -> Result<(), GroupError> {
        let self_pid = CgroupPid::from(u64::from(std::process::id()));
        self.cgroup
            .add_task_by_tgid(self_pid)
            .map_err(|error| self.error(error_chain(&error)))
    }

    /// The paths of its statistics.
    pub(crate) fn paths(&self) -> Result<CgroupPaths, crate::usage::UsageError> {
        CgroupPaths::named(&self.name)
    }

    /// Kills every process in the cgroup and waits until it is empty.
    pub(crate) fn kill(&self) -> Result<(), GroupError> {
        let started = Instant::now();
        if let Ok(paths) = self.paths() {
            // An agent that crashed may have left it frozen, and v1 then delivers no signals.
            paths.thaw();
        }
        loop {
            let processes = self.processes();
            if processes.is_empty() {
                return Ok(());
            }
            for process in processes {
                // Ignored: the process may have exited, and the next round kills the rest.
                let _ = kill(process, Signal::SIGKILL);
            }
            if started.elapsed() > KILL_TIMEOUT {
                let alive = self.processes().len();
                return Err(self.error(format!("{alive} processes survive SIGKILL")));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Deletes the cgroup from every hierarchy. Succeeds if it does not exist.
    pub(crate) fn delete(&self) -> Result<(), GroupError> {
        let started = Instant::now();
        while self.exists() {
            // The kernel removes a killed process from its cgroup with a short delay.
            if let Err(error) = self.cgroup.delete()
                && self.exists()
                && started.elapsed() > KILL_TIMEOUT
            {
                return Err(self.error(error_chain(&error)));
            }
            if self.exists() {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// True if it exists in any hierarchy.
    pub(crate) fn exists(&self) -> bool {
        self.cgroup.exists()
    }

    /// Process ids from all hierarchies, without processes of other pid namespaces.
    fn processes(&self) -> Vec<Pid> {
        let all = self.cgroup.procs();
        let pids = all
            .iter()
            .filter_map(|process| i32::try_from(process.pid).ok());
        pids.filter(|pid| *pid > 1).map(Pid::from_raw).collect()
    }

    fn error(&self, reason: String) -> GroupError {
        GroupError {
            name: self.name.clone(),
            reason,
        }
    }
}

/// Moves a process from a scope's cgroup into a child cgroup: with cgroup v2 only a cgroup without
/// processes can limit its children. Enables no controllers, because with a process still in the
/// scope that would make the children threaded.
pub(super) fn move_below(scope: &str, pid: u32) -> std::io::Result<()> {
    let hierarchy = hierarchies::auto();
    if !hierarchy.v2() {
        return Ok(());
    }
    let group = hierarchy.root().join(scope).join("supervisor");
    std::fs::create_dir_all(&group)?;
    std::fs::write(group.join("cgroup.procs"), pid.to_string())
}

/// The useful controllers that this kernel has.
fn controllers(unified: bool) -> Vec<String> {
    let names: &[&str] = if unified {
        &CONTROLLERS_V2
    } else {
        &CONTROLLERS_V1
    };
    let present = available();
    names
        .iter()
        .map(ToString::to_string)
        .filter(|name| present.contains(name))
        .collect()
}

/// All controllers that this kernel has, by the kernel's names.
pub(crate) fn available() -> Vec<String> {
    let hierarchy = hierarchies::auto();
    if hierarchy.v2() {
        let path = hierarchy.root().join("cgroup.controllers");
        let text = std::fs::read_to_string(path).unwrap_or_default();
        return text.split_whitespace().map(String::from).collect();
    }
    hierarchy
        .subsystems()
        .iter()
        .map(|subsystem| subsystem.controller_name())
        .collect()
}

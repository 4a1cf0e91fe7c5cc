//! Resource usage of cgroups v1 and v2.
//!
//! cgroups-rs finds the hierarchies and reads most values. This module reads the files that it does
//! not support or reports as 0: peak number of processes, page cache, block I/O, and the OOM kills
//! of v2. Reading a deleted cgroup is an error, never a sample of zeros.

mod files;
pub(crate) mod oom;
pub mod processes;
mod samples;

use std::path::{Path, PathBuf};

use cgroups_rs::fs::cgroup::get_cgroups_relative_paths_by_pid;
use cgroups_rs::fs::cpu::CpuController;
use cgroups_rs::fs::cpuacct::CpuAcctController;
use cgroups_rs::fs::hierarchies;
use cgroups_rs::fs::memory::MemController;
use cgroups_rs::fs::pid::PidController;
use model::Bytes;
use model::attempt::Usage;

pub use files::UsageError;
pub(crate) use samples::UsageSamples;
pub use samples::{UsageSample, merge};

/// The directories with the statistics of one cgroup: one per controller with v1, the same for all
/// with v2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CgroupPaths {
    /// True for cgroup v2.
    pub unified: bool,
    /// Directory of the CPU controller.
    pub cpu: PathBuf,
    /// Directory of the memory controller.
    pub memory: PathBuf,
    /// Directory of the pids controller.
    pub processes: PathBuf,
    /// Directory of the block I/O controller, which not every kernel has.
    pub io: Option<PathBuf>,
    /// Directory of the freezer, which not every kernel has.
    pub freezer: Option<PathBuf>,
}

impl CgroupPaths {
    /// The cgroup of a process, by its pid in the caller's pid namespace.
    ///
    /// # Errors
    /// [`UsageError::Gone`] if there is no such process.
    pub fn of_pid(pid: u32) -> Result<CgroupPaths, UsageError> {
        let process_gone = || UsageError::Gone {
            path: PathBuf::from(format!("/proc/{pid}/cgroup")),
        };
        let groups = get_cgroups_relative_paths_by_pid(pid).map_err(|_| process_gone())?;
        if hierarchies::is_cgroup2_unified_mode() {
            let group = groups.get("").ok_or_else(process_gone)?;
            return Ok(CgroupPaths::unified(&below(
                &hierarchies::auto().root(),
                group,
            )));
        }
        let mounts = mounts();
        let path_of = |name: &'static str| {
            let missing = UsageError::Missing { controller: name };
            let group = groups.get(name).ok_or(missing)?;
            let missing = UsageError::Missing { controller: name };
            let mount = mounts
                .iter()
                .find(|mount| mount.name == name)
                .ok_or(missing)?;
            // In a container, only the part of the hierarchy below `root` is mounted.
            let relative = Path::new(group)
                .strip_prefix(&mount.root)
                .unwrap_or(Path::new(group));
            Ok(below(&mount.point, &relative.to_string_lossy()))
        };
        let io = path_of("blkio").ok();
        let freezer = path_of("freezer").ok();
        Ok(CgroupPaths {
            unified: false,
            cpu: path_of("cpuacct")?,
            memory: path_of("memory")?,
            processes: path_of("pids")?,
            io,
            freezer,
        })
    }

    /// A cgroup by its path relative to the root of every hierarchy. It need not exist.
    ///
    /// # Errors
    /// [`UsageError::Missing`] if the kernel lacks a controller.
    pub fn named(name: &str) -> Result<CgroupPaths, UsageError> {
        if hierarchies::is_cgroup2_unified_mode() {
            return Ok(CgroupPaths::unified(&below(
                &hierarchies::auto().root(),
                name,
            )));
        }
        let mounts = mounts();
        let path_of = |controller: &'static str| {
            let mount = mounts.iter().find(|mount| mount.name == controller);
            mount
                .map(|mount| below(&mount.point, name))
                .ok_or(UsageError::Missing { controller })
        };
        let io = path_of("blkio").ok();
        let freezer = path_of("freezer").ok();
        Ok(CgroupPaths {
            unified: false,
            cpu: path_of("cpuacct")?,
            memory: path_of("memory")?,
            processes: path_of("pids")?,
            io,
            freezer,
        })
    }

    /// A v2 cgroup by its directory.
    pub fn unified(dir: &Path) -> CgroupPaths {
        let dir = dir.to_path_buf();
        CgroupPaths {
            unified: true,
            cpu: dir.clone(),
            memory: dir.clone(),
            processes: dir.clone(),
            io: Some(dir.clone()),
            freezer: Some(dir),
        }
    }

    /// Reads the current usage of the cgroup.
    ///
    /// # Errors
    /// [`UsageError`]; `Gone` also if the cgroup is deleted while it is read.
    pub fn read(&self) -> Result<UsageSample, UsageError> {
        let (total, total_peak) = self.read_memory()?;
        let page_cache = self.read_page_cache()?.min(total);
        let (processes, processes_peak) = self.read_processes()?;
        let (io_read, io_written) = self.read_io()?;
        let memory = Bytes(total - page_cache);
        let usage = Usage {
            cpu_micros: self.read_cpu()?,
            memory,
            memory_peak: memory,
            processes,
            processes_peak,
            io_read: Bytes(io_read),
            io_written: Bytes(io_written),
        };
        // cgroups-rs returns 0 for missing files, so check that the cgroup still exists.
        for dir in [&self.cpu, &self.memory, &self.processes] {
            files::check_exists(dir)?;
        }
        Ok(UsageSample {
            usage,
            page_cache: Bytes(page_cache),
            total_peak: Bytes(total_peak),
        })
    }

    /// Number of processes in the cgroup that the OOM killer has killed, for a limit of the cgroup
    /// or for lack of memory on the host.
    ///
    /// # Errors
    /// [`UsageError`].
    pub fn oom_kills(&self) -> Result<u64, UsageError> {
        if self.unified {
            return files::read_value(&self.memory.join("memory.events"), "oom_kill");
        }
        files::check_exists(&self.memory)?;
        // cgroups-rs parses this file by position, and returns 0 if the line is missing.
        files::read_value(&self.memory.join("memory.oom_control"), "oom_kill")
    }

    fn read_cpu(&self) -> Result<u64, UsageError> {
        if !self.unified {
            let controller = CpuAcctController::new(self.cpu.clone(), PathBuf::new());
            return Ok(controller.cpuacct().usage / 1_000);
        }
        let stat = CpuController::new(self.cpu.clone(), PathBuf::new(), true)
            .cpu()
            .stat;
        if stat.is_empty() {
            files::check_exists(&self.cpu)?;
        }
        files::key(&stat, "usage_usec").ok_or_else(|| UsageError::File {
            path: self.cpu.join("cpu.stat"),
            reason: "`usage_usec` is missing".into(),
        })
    }

    fn read_memory(&self) -> Result<(u64, u64), UsageError> {
        files::check_exists(&self.memory)?;
        let memory = MemController::new(self.memory.clone(), PathBuf::new(), self.unified);
        let memory = memory.memory_stat();
        // Before Linux 5.19 there is no `memory.peak`, and cgroups-rs returns 0.
        let peak = memory.max_usage_in_bytes.max(memory.usage_in_bytes);
        Ok((memory.usage_in_bytes, peak))
    }

    /// Reclaimable memory: page cache and slab. The kernel counts shared memory as page cache, but
    /// it is not reclaimable.
    fn read_page_cache(&self) -> Result<u64, UsageError> {
        let (cached_key, shared_key) = if self.unified {
            ("file", "shmem")
        } else {
            ("total_cache", "total_shmem")
        };
        let Some(stat) = files::text(&self.memory.join("memory.stat"))? else {
            return Ok(0);
        };
        let bytes = |key| files::key(&stat, key).unwrap_or(0);
        let slab = bytes("slab_reclaimable");
        Ok(bytes(cached_key).saturating_sub(bytes(shared_key)) + slab)
    }

    fn read_processes(&self) -> Result<(u64, u64), UsageError> {
        files::check_exists(&self.processes)?;
        let pids = PidController::new(self.processes.clone(), PathBuf::new(), self.unified);
        let current = pids.get_pid_current().map_err(|error| UsageError::File {
            path: self.processes.join("pids.current"),
            reason: error.to_string(),
        })?;
        let peak = files::number(&self.processes.join("pids.peak")).unwrap_or(current);
        Ok((current, peak.max(current)))
    }

    fn read_io(&self) -> Result<(u64, u64), UsageError> {
        let Some(dir) = &self.io else {
            return Ok((0, 0));
        };
        if self.unified {
            return files::io_stat(&dir.join("io.stat"));
        }
        files::service_bytes(dir)
    }
}

/// The mount of one v1 controller.
struct Mount {
    name: String,
    point: PathBuf,
    root: PathBuf,
}

fn mounts() -> Vec<Mount> {
    let mount = |subsystem: &cgroups_rs::fs::Subsystem| Mount {
        name: subsystem.controller_name(),
        point: subsystem.to_controller().path().to_path_buf(),
        root: subsystem.to_controller().base().to_path_buf(),
    };
    hierarchies::auto().subsystems().iter().map(mount).collect()
}

fn below(root: &Path, group: &str) -> PathBuf {
    root.join(group.trim_start_matches('/'))
}

#[cfg(test)]
mod tests;

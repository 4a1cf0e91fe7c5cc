//! Resource usage of cgroups v1 and v2.
//!
//! cgroups-rs finds the hierarchies, once per process. This module reads the files itself, and only
//! the few that it needs, because every task is sampled at its end. Reading a deleted cgroup is an
//! error, never a sample of zeros.

mod files;
pub mod gpus;
mod network;
pub(crate) mod oom;
mod open_files;
pub mod processes;
mod samples;

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Weak};

use cgroups_rs::fs::cgroup::get_cgroups_relative_paths_by_pid;
use cgroups_rs::fs::hierarchies;
use model::Bytes;
use model::jobs::attempt::Usage;
use shim::memory_stat::{MemoryStat, total_and_peak_files};

pub use files::UsageError;
pub(crate) use open_files::OpenFiles;
pub(crate) use samples::UsageSamples;
pub use samples::{UsageSample, merge};

/// The hierarchies of this host. They are mounted at boot and do not change.
static HIERARCHIES: LazyLock<Hierarchies> = LazyLock::new(Hierarchies::find);

/// The directories with the statistics of one cgroup: one per controller with v1, the same for all
/// with v2.
#[derive(Clone, Debug)]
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
    /// In a slot: its files, until it goes to the next task.
    pub(crate) slot: Option<Weak<OpenFiles>>,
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
        match &*HIERARCHIES {
            Hierarchies::Unified(root) => {
                let group = groups.get("").ok_or_else(process_gone)?;
                Ok(CgroupPaths::unified(&below(root, group)))
            }
            Hierarchies::PerController(mounts) => CgroupPaths::per_controller(mounts, |mount| {
                let group = Path::new(groups.get(&mount.name)?);
                // In a container, only the part of the hierarchy below `root` is mounted.
                let relative = group.strip_prefix(&mount.root).unwrap_or(group);
                Some(below(&mount.point, &relative.to_string_lossy()))
            }),
        }
    }

    /// A cgroup by its path relative to the root of every hierarchy. It need not exist.
    ///
    /// # Errors
    /// [`UsageError::Missing`] if the kernel lacks a controller.
    pub fn named(name: &str) -> Result<CgroupPaths, UsageError> {
        match &*HIERARCHIES {
            Hierarchies::Unified(root) => Ok(CgroupPaths::unified(&below(root, name))),
            Hierarchies::PerController(mounts) => {
                CgroupPaths::per_controller(mounts, |mount| Some(below(&mount.point, name)))
            }
        }
    }

    /// A v1 cgroup by its directory in each hierarchy.
    fn per_controller(
        mounts: &[Mount],
        dir_in: impl Fn(&Mount) -> Option<PathBuf>,
    ) -> Result<CgroupPaths, UsageError> {
        let path_of = |controller: &'static str| {
            let mount = mounts.iter().find(|mount| mount.name == controller);
            (mount.and_then(&dir_in)).ok_or(UsageError::Missing { controller })
        };
        Ok(CgroupPaths {
            unified: false,
            cpu: path_of("cpuacct")?,
            memory: path_of("memory")?,
            processes: path_of("pids")?,
            io: path_of("blkio").ok(),
            freezer: path_of("freezer").ok(),
            slot: None,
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
            slot: None,
        }
    }

    /// While the result exists, the cgroup goes to no other task.
    ///
    /// # Errors
    /// [`UsageError::Gone`] if it has.
    pub(crate) fn hold(&self) -> Result<Arc<OpenFiles>, UsageError> {
        let Some(slot) = &self.slot else {
            return Ok(Arc::default());
        };
        slot.upgrade().ok_or_else(|| UsageError::Gone {
            path: self.processes.clone(),
        })
    }

    /// Reads the current usage of the cgroup.
    ///
    /// # Errors
    /// [`UsageError`]; `Gone` also if the cgroup is deleted while it is read.
    pub fn read(&self) -> Result<UsageSample, UsageError> {
        let files = self.hold()?;
        let (total, total_peak) = self.read_memory(&files)?;
        let stat = self.read_memory_stat(&files)?;
        let page_cache = stat.page_cache(total).min(total);
        let (processes, processes_peak) = self.read_processes(&files)?;
        let (io_read, io_written) = self.read_io(&files)?;
        let memory = Bytes(total - page_cache);
        let usage = Usage {
            cpu_micros: self.read_cpu(&files)?,
            memory,
            memory_peak: memory,
            processes,
            processes_peak,
            gpu_percent: None,
            io_read: Bytes(io_read),
            io_written: Bytes(io_written.saturating_add(stat.dirty)),
        };
        Ok(UsageSample {
            usage,
            page_cache: Bytes(page_cache),
            total_peak: Bytes(total_peak),
        })
    }

    /// The part of the memory in use that consists of mapped files, which the kernel can reclaim.
    ///
    /// # Errors
    /// [`UsageError`].
    pub fn mapped_files(&self) -> Result<Bytes, UsageError> {
        Ok(Bytes(self.read_memory_stat(&*self.hold()?)?.mapped_files()))
    }

    /// Number of processes in the cgroup that the OOM killer has killed, for a limit of the cgroup
    /// or for lack of memory on the host.
    ///
    /// # Errors
    /// [`UsageError`].
    pub fn oom_kills(&self) -> Result<u64, UsageError> {
        let files = self.hold()?;
        if self.unified {
            return files.read_value(&self.memory.join("memory.events"), "oom_kill");
        }
        files.read_value(&self.memory.join("memory.oom_control"), "oom_kill")
    }

    fn read_cpu(&self, files: &OpenFiles) -> Result<u64, UsageError> {
        if self.unified {
            return files.read_value(&self.cpu.join("cpu.stat"), "usage_usec");
        }
        Ok(files.required_number(&self.cpu.join("cpuacct.usage"))? / 1_000)
    }

    /// Current and peak memory, including the page cache.
    fn read_memory(&self, files: &OpenFiles) -> Result<(u64, u64), UsageError> {
        let (current, peak) = total_and_peak_files(self.unified);
        // With v2, the files are missing if the controller is not enabled. `memory.peak` needs
        // Linux 5.19.
        let current = files.number(&self.memory.join(current))?.unwrap_or(0);
        let peak = files.number(&self.memory.join(peak))?.unwrap_or(0);
        Ok((current, peak.max(current)))
    }

    fn read_memory_stat(&self, files: &OpenFiles) -> Result<MemoryStat, UsageError> {
        let text = files.text(&self.memory.join("memory.stat"))?;
        Ok(MemoryStat::parse(&text.unwrap_or_default(), self.unified))
    }

    fn read_processes(&self, files: &OpenFiles) -> Result<(u64, u64), UsageError> {
        let current = files.required_number(&self.processes.join("pids.current"))?;
        let peak = files
            .number(&self.processes.join("pids.peak"))?
            .unwrap_or(0);
        Ok((current, peak.max(current)))
    }

    fn read_io(&self, files: &OpenFiles) -> Result<(u64, u64), UsageError> {
        let Some(dir) = &self.io else {
            return Ok((0, 0));
        };
        if self.unified {
            return files.io_stat(&dir.join("io.stat"));
        }
        files.service_bytes(dir)
    }
}

/// Where the cgroup file systems are mounted.
enum Hierarchies {
    Unified(PathBuf),
    PerController(Vec<Mount>),
}

/// The mount of one v1 controller.
struct Mount {
    name: String,
    point: PathBuf,
    root: PathBuf,
}

impl Hierarchies {
    fn find() -> Hierarchies {
        let hierarchy = hierarchies::auto();
        if hierarchy.v2() {
            return Hierarchies::Unified(hierarchy.root());
        }
        let mount = |subsystem: &cgroups_rs::fs::Subsystem| Mount {
            name: subsystem.controller_name(),
            point: subsystem.to_controller().path().to_path_buf(),
            root: subsystem.to_controller().base().to_path_buf(),
        };
        Hierarchies::PerController(hierarchy.subsystems().iter().map(mount).collect())
    }
}

fn below(root: &Path, group: &str) -> PathBuf {
    root.join(group.trim_start_matches('/'))
}

/// Converts an error of cgroups-rs, and keeps the kind of its cause.
pub(crate) fn cgroup_error(error: cgroups_rs::fs::error::Error) -> io::Error {
    let cause = error
        .source()
        .and_then(|cause| cause.downcast_ref::<io::Error>());
    io::Error::new(cause.map_or(io::ErrorKind::Other, io::Error::kind), error)
}

#[cfg(test)]
mod tests;

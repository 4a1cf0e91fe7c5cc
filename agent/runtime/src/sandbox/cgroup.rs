//! The cgroup of a sandboxed attempt, for cgroup v1 and v2. Its shim is never in it, so neither the
//! OOM killer nor [`Cgroup::kill`] hits the process that records the exit.
//!
//! cgroups-rs finds the hierarchies and sets the limits; ADR 43 says what it does not do.

mod cpuset;

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use cgroups_rs::fs::cpu::CpuController;
use cgroups_rs::fs::memory::MemController;
use cgroups_rs::fs::pid::PidController;
use cgroups_rs::fs::{Controller, MaxValue, hierarchies};
use model::resource::Resources;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::shim::ignore_missing;
use crate::usage::{CgroupPaths, OpenFiles, UsageError, cgroup_error};

/// The kernel's default period of the CPU quota, in microseconds.
const PERIOD_MICROS: u64 = 100_000;
/// Pause between attempts to kill or delete.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Timeout of killing or deleting.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// The controllers of v1 in which an attempt has its own cgroup.
const CONTROLLERS_V1: [&str; 6] = ["cpu", "cpuacct", "memory", "pids", "blkio", "freezer"];
/// The controllers of v2 that are enabled for an attempt.
const CONTROLLERS_V2: [&str; 4] = ["cpu", "memory", "pids", "io"];
/// What may stay charged to a cgroup that is used again. The kernel charges 256 KiB at a time.
const LEFT_BYTES_MAX: u64 = 1 << 20;
/// The child of a cgroup that holds the processes that belong to no attempt.
const SUPERVISOR: &str = "supervisor";

static HIERARCHIES: LazyLock<Vec<Hierarchy>> = LazyLock::new(find_hierarchies);

/// A mounted cgroup hierarchy.
struct Hierarchy {
    root: PathBuf,
    /// Its controllers; empty for v2.
    controllers: Vec<String>,
}

/// A cgroup by its path relative to the root of every hierarchy. It need not exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Cgroup(pub(crate) String);

impl Cgroup {
    /// A cgroup below this one.
    pub(crate) fn child(&self, name: &str) -> Cgroup {
        Cgroup(format!("{}/{name}", self.0))
    }

    /// The cgroup above this one.
    pub(crate) fn parent(&self) -> Option<Cgroup> {
        let (parent, _) = self.0.rsplit_once('/')?;
        Some(Cgroup(parent.into()))
    }

    /// The last part of its path.
    pub(crate) fn name(&self) -> &str {
        self.0.rsplit('/').next().unwrap_or_default()
    }

    /// Creates the cgroup with a CPU quota, memory without swap, and a number of processes. With
    /// `used`, it exists with these limits, and only what cannot be reset is created again. Returns
    /// the directories that have stayed.
    pub(crate) fn create(
        &self,
        limits: &Resources,
        processes: u32,
        used: Option<&OpenFiles>,
    ) -> io::Result<Vec<PathBuf>> {
        let quota = signed(limits.cpu.0.saturating_mul(PERIOD_MICROS / 1_000));
        let (mut created, mut kept) = (Vec::new(), Vec::new());
        for hierarchy in HIERARCHIES
            .iter()
            .filter(|hierarchy| hierarchy.has_attempt_cgroups())
        {
            let dir = hierarchy.root.join(&self.0);
            if let Some(files) = used {
                if hierarchy.reset(&dir, quota, files) {
                    kept.push(dir);
                    continue;
                }
                files.close_in(&dir);
                delete_dir(&dir)?;
            }
            create_readable_dir(&dir).map_err(|error| with_path(&dir, &error))?;
            created.push(hierarchy);
        }
        if is_unified() {
            self.enable_controllers(&CONTROLLERS_V2);
        }
        let is_new = |controller| created.iter().any(|hierarchy| hierarchy.has(controller));
        // Also fails if the kernel lacks the controller.
        if used.is_none() || is_new("cpu") {
            let cpu = self.controller("cpu", CpuController::new)?;
            cpu.set_cfs_quota(quota).map_err(cgroup_error)?;
        }
        if is_new("memory") {
            self.limit_memory(signed(limits.memory.0))?;
        }
        if is_new("pids") {
            self.controller("pids", PidController::new)?
                .set_pid_max(MaxValue::Value(processes.into()))
                .map_err(cgroup_error)?;
        }
        Ok(kept)
    }

    fn limit_memory(&self, bytes: i64) -> io::Result<()> {
        let memory = self.controller("memory", MemController::new)?;
        memory.set_limit(bytes).map_err(cgroup_error)?;
        // v2 limits swap alone, and v1 the sum of memory and swap.
        let (swap_file, swap_limit) = if is_unified() {
            ("memory.swap.max", 0)
        } else {
            ("memory.memsw.limit_in_bytes", bytes)
        };
        // The file does not exist if the kernel does not account for swap.
        if let Err(error) = memory.set_memswap_limit(swap_limit)
            && memory.path().join(swap_file).exists()
        {
            return Err(cgroup_error(error));
        }

        Ok(())
    }

    /// Its directories, one for each hierarchy in which attempts have their own cgroup.
    pub(crate) fn dirs(&self) -> impl Iterator<Item = PathBuf> {
        let own = HIERARCHIES.iter().filter(|it| it.has_attempt_cgroups());
        own.map(|hierarchy| hierarchy.root.join(&self.0))
    }

    /// The files through which a process with one thread joins the cgroup.
    pub(crate) fn join_files(&self) -> Vec<PathBuf> {
        // A thread that moves itself needs no system-wide lock.
        let name = if is_unified() {
            "cgroup.procs"
        } else {
            "tasks"
        };
        self.dirs().map(|dir| dir.join(name)).collect()
    }

    /// The files through which a process joins this cgroup in the other hierarchies of v1, such as
    /// that of devices.
    pub(crate) fn other_join_files(&self) -> Vec<PathBuf> {
        let others = HIERARCHIES.iter().filter(|it| !it.has_attempt_cgroups());
        let files = others.map(|hierarchy| hierarchy.root.join(&self.0).join("tasks"));
        files.filter(|file| file.exists()).collect()
    }

    /// The file with its number of OOM kills.
    pub(crate) fn oom_counter(&self) -> Option<PathBuf> {
        let name = if is_unified() {
            "memory.events"
        } else {
            "memory.oom_control"
        };
        let memory = self.controller("memory", MemController::new).ok()?;
        Some(memory.path().join(name))
    }

    /// The paths of its statistics.
    pub(crate) fn paths(&self) -> Result<CgroupPaths, UsageError> {
        CgroupPaths::named(&self.0)
    }

    /// Moves a process of this cgroup into a child: with v2, only a cgroup without processes can
    /// limit its children.
    pub(crate) fn move_to_supervisor(&self, pid: u32) -> io::Result<()> {
        if !is_unified() {
            return Ok(());
        }
        let supervisor = self.child(SUPERVISOR);
        supervisor.dirs().try_for_each(fs::create_dir_all)?;
        let pids = supervisor.controller("pids", PidController::new)?;
        pids.add_task_by_tgid(&u64::from(pid).into())
            .map_err(cgroup_error)
    }

    /// Kills every process in the cgroup and waits until it is empty. Blocking.
    pub(crate) fn kill(&self) -> io::Result<()> {
        if let Ok(paths) = self.paths() {
            // With v1, frozen processes receive no signals.
            paths.thaw();
        }
        retry(|| {
            let pids = self.paths().map(|paths| paths.pids()).unwrap_or_default();
            for pid in pids.iter().filter(|pid| **pid > 1) {
                // Ignored: the process may have exited, and the next round kills the rest.
                let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL);
            }
            match pids.len() {
                0 => Ok(()),
                alive => Err(io::Error::other(format!(
                    "{alive} processes of cgroup {} survive SIGKILL",
                    self.0
                ))),
            }
        })
    }

    /// Deletes the empty cgroup and its cpuset. Succeeds if it does not exist. Blocking.
    pub(crate) fn delete(&self) -> io::Result<()> {
        let mut dirs = self.separate_cpuset().into_iter().chain(self.dirs());
        dirs.try_for_each(|dir| delete_dir(&dir))
    }

    /// Enables missing controllers of v2 in all parents. Writing a limit shows whether that worked.
    fn enable_controllers(&self, names: &[&str]) {
        let Some(dir) = self.dirs().next() else {
            return;
        };
        let enabled = fs::read_to_string(dir.join("cgroup.controllers")).unwrap_or_default();
        let is_missing = |name: &&str| !enabled.split_whitespace().any(|it| it == *name);
        let depth = Path::new(&self.0).components().count();
        let parents: Vec<&Path> = dir.ancestors().skip(1).take(depth).collect();
        for controller in names.iter().copied().filter(is_missing) {
            for parent in parents.iter().rev() {
                let _ = fs::write(
                    parent.join("cgroup.subtree_control"),
                    format!("+{controller}"),
                );
            }
        }
    }

    /// Opens a controller without reading the mount table, which `Cgroup::load` would do.
    fn controller<C>(&self, name: &str, new: fn(PathBuf, PathBuf, bool) -> C) -> io::Result<C> {
        let Hierarchy { root, .. } = HIERARCHIES
            .iter()
            .find(|hierarchy| hierarchy.has(name))
            .ok_or_else(|| {
                let reason = format!("the kernel has no cgroup controller `{name}`");
                io::Error::new(ErrorKind::NotFound, reason)
            })?;
        Ok(new(root.join(&self.0), root.clone(), is_unified()))
    }
}

impl Hierarchy {
    fn has(&self, controller: &str) -> bool {
        self.controllers.is_empty() || self.controllers.iter().any(|own| own == controller)
    }

    /// Makes an empty cgroup of v1 count like a new one. Returns false if that is not possible.
    fn reset(&self, dir: &Path, quota: i64, files: &OpenFiles) -> bool {
        let write = |name, text: &str| files.write(&dir.join(name), text).is_ok();
        let number = |name| files.number(&dir.join(name));
        self.controllers
            .iter()
            .all(|controller| match controller.as_str() {
                // This gives back what an earlier task has used of the current period.
                "cpu" => write("cpu.cfs_quota_us", &quota.to_string()),
                "cpuacct" => write("cpuacct.usage", "0"),
                "memory" => {
                    matches!(number("memory.usage_in_bytes"), Ok(Some(..=LEFT_BYTES_MAX)))
                        && write("memory.max_usage_in_bytes", "0")
                }
                // The peak cannot be reset, but every task reaches 1. Older kernels have none.
                "pids" => matches!(number("pids.peak"), Ok(None | Some(..=1))),
                "blkio" => matches!(files.service_bytes(dir), Ok((0, 0))),
                "freezer" => {
                    let state = files.text(&dir.join("freezer.state"));
                    matches!(state, Ok(Some(text)) if text.trim() == "THAWED")
                }
                _ => false,
            })
    }

    fn has_attempt_cgroups(&self) -> bool {
        let is_own = |controller: &String| CONTROLLERS_V1.contains(&controller.as_str());
        self.controllers.is_empty() || self.controllers.iter().any(is_own)
    }
}

/// True for cgroup v2.
pub(crate) fn is_unified() -> bool {
    HIERARCHIES.iter().any(|it| it.controllers.is_empty())
}

fn find_hierarchies() -> Vec<Hierarchy> {
    let mounted = hierarchies::auto();
    if mounted.v2() {
        let (root, controllers) = (mounted.root(), Vec::new());
        return vec![Hierarchy { root, controllers }];
    }
    let mut all: Vec<Hierarchy> = Vec::new();
    for subsystem in mounted.subsystems() {
        let (root, name) = (
            subsystem.to_controller().path(),
            subsystem.controller_name(),
        );
        match all.iter_mut().find(|hierarchy| hierarchy.root == root) {
            Some(hierarchy) => hierarchy.controllers.push(name),
            None => all.push(Hierarchy {
                root: root.to_owned(),
                controllers: vec![name],
            }),
        }
    }
    all
}

/// Jobs read their limits from their cgroup, whatever the agent's umask is.
fn create_readable_dir(dir: &Path) -> io::Result<()> {
    match (fs::create_dir(dir), dir.parent()) {
        (Ok(()), _) => fs::set_permissions(dir, Permissions::from_mode(0o755)),
        (Err(error), _) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => {
            create_readable_dir(parent).and_then(|()| create_readable_dir(dir))
        }
        (Err(error), _) => Err(error),
    }
}

fn delete_dir(dir: &Path) -> io::Result<()> {
    // The kernel removes a killed process from its cgroup with a short delay.
    retry(|| ignore_missing(fs::remove_dir(dir)).map_err(|error| with_path(dir, &error)))
}

fn retry(mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < KILL_TIMEOUT => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

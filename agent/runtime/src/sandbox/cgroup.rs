//! The cgroup of a sandboxed attempt, for cgroup v1 and v2. Its shim is never in it, so neither the
//! OOM killer nor [`Cgroup::kill`] hits the process that records the exit.
//!
//! cgroups-rs finds the hierarchies, once. Its other functions read the mount table at each call,
//! which takes longer than a short task.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use cgroups_rs::fs::hierarchies;
use model::resource::Resources;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::shim::ignore_missing;
use crate::usage::{CgroupPaths, UsageError};

/// CPU quota period in microseconds.
const PERIOD_MICROS: u64 = 100_000;
/// Pause between attempts to kill or delete.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Timeout of killing or deleting.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// The controllers of v1 in which an attempt has its own cgroup.
const CONTROLLERS_V1: [&str; 6] = ["cpu", "cpuacct", "memory", "pids", "blkio", "freezer"];
/// The controllers of v2 that are enabled for an attempt.
const CONTROLLERS_V2: [&str; 4] = ["cpu", "memory", "pids", "io"];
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

    /// Creates the cgroup with a CPU quota, memory without swap, and a number of processes.
    pub(crate) fn create(&self, limits: &Resources, processes: u32) -> io::Result<()> {
        for dir in self.dirs() {
            create_readable_dir(&dir).map_err(|error| with_path(&dir, &error))?;
        }
        let quota = limits.cpu.0.saturating_mul(PERIOD_MICROS / 1_000);
        let memory = limits.memory.0.to_string();
        // The files for swap do not exist if the kernel does not account for it.
        if is_unified() {
            self.enable_controllers();
            self.write("cpu.max", &format!("{quota} {PERIOD_MICROS}"))?;
            self.write("memory.max", &memory)?;
            ignore_missing(self.write("memory.swap.max", "0"))?;
        } else {
            self.write("cpu.cfs_quota_us", &quota.to_string())?;
            self.write("memory.limit_in_bytes", &memory)?;
            ignore_missing(self.write("memory.memsw.limit_in_bytes", &memory))?;
        }
        self.write("pids.max", &processes.to_string())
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
        self.file(match is_unified() {
            true => "memory.events",
            false => "memory.oom_control",
        })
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
        supervisor.write("cgroup.procs", &pid.to_string())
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

    /// Deletes the empty cgroup. Succeeds if it does not exist. Blocking.
    pub(crate) fn delete(&self) -> io::Result<()> {
        // The kernel removes a killed process from its cgroup with a short delay.
        self.dirs().try_for_each(|dir| {
            retry(|| ignore_missing(fs::remove_dir(&dir)).map_err(|it| with_path(&dir, &it)))
        })
    }

    /// Enables missing controllers of v2 in all parents. Writing a limit shows whether that worked.
    fn enable_controllers(&self) {
        let Some(dir) = self.dirs().next() else {
            return;
        };
        let enabled = fs::read_to_string(dir.join("cgroup.controllers")).unwrap_or_default();
        let is_missing = |name: &&str| !enabled.split_whitespace().any(|it| it == *name);
        let depth = Path::new(&self.0).components().count();
        let parents: Vec<&Path> = dir.ancestors().skip(1).take(depth).collect();
        for controller in CONTROLLERS_V2.into_iter().filter(is_missing) {
            for parent in parents.iter().rev() {
                let _ = write(
                    &parent.join("cgroup.subtree_control"),
                    &format!("+{controller}"),
                );
            }
        }
    }

    /// The path of a file whose name begins with that of its controller.
    fn file(&self, name: &str) -> Option<PathBuf> {
        let controller = name.split('.').next().unwrap_or_default();
        let hierarchy = HIERARCHIES.iter().find(|hierarchy| {
            let controllers = &hierarchy.controllers;
            controllers.is_empty() || controllers.iter().any(|it| it == controller)
        });
        hierarchy.map(|hierarchy| hierarchy.root.join(&self.0).join(name))
    }

    fn write(&self, name: &str, value: &str) -> io::Result<()> {
        let path = self.file(name).ok_or_else(|| {
            let reason = format!("the kernel has no cgroup controller for `{name}`");
            io::Error::new(ErrorKind::NotFound, reason)
        })?;
        write(&path, value).map_err(|error| with_path(&path, &error))
    }
}

impl Hierarchy {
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

fn write(path: &Path, value: &str) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    file.write_all(value.as_bytes())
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

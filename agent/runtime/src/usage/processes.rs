//! The processes of a cgroup: finds, freezes and kills them.
//!
//! Users cannot leave their job's cgroup, whatever namespaces and mounts they create.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::thread::sleep;
use std::time::{Duration, Instant};

use safepath::Process;

use cgroups_rs::FreezerState;
use cgroups_rs::fs::freezer::FreezerController;

use super::{CgroupPaths, cgroup_error};

/// Depth of the cgroups below a job's that are searched. Engines create at most one level.
const DEPTH_MAX: usize = 8;
/// Longest wait until all processes have stopped.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(500);
/// The same for a suspension, which fails after it.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Poll interval while waiting for that.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Keeps the processes of a cgroup frozen until it is dropped.
#[derive(Debug)]
pub struct Frozen(CgroupPaths);

impl Drop for Frozen {
    fn drop(&mut self) {
        self.0.thaw();
    }
}

/// Bytes that these processes and their reaped children have written to file systems. Blocks while
/// one of them executes a program.
pub fn written_bytes(pids: &BTreeSet<u32>) -> u64 {
    let of_process = |pid| {
        let text = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
        shim::memory_stat::key(&text, "write_bytes:")
    };
    pids.iter()
        .filter_map(of_process)
        .fold(0, u64::saturating_add)
}

impl CgroupPaths {
    /// The processes in the cgroup and below it, by their pids in the caller's pid namespace.
    pub fn pids(&self) -> BTreeSet<u32> {
        let mut pids = BTreeSet::new();
        let Ok(_held) = self.hold() else {
            return pids;
        };
        let mut dirs = vec![(self.processes.clone(), 0)];
        while let Some((dir, depth)) = dirs.pop() {
            let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
            // A process outside of the caller's pid namespace has the number 0.
            let found = text.lines().filter_map(|line| line.parse::<u32>().ok());
            pids.extend(found.filter(|pid| *pid > 0));
            if depth < DEPTH_MAX {
                let entries = fs::read_dir(&dir).into_iter().flatten().flatten();
                let children = entries
                    .map(|entry| entry.path())
                    .filter(|path| path.is_dir());
                dirs.extend(children.map(|child| (child, depth + 1)));
            }
        }
        pids
    }

    /// Stops all processes until the result is dropped. `None` if that is impossible. A process in
    /// a system call that takes longer than [`FREEZE_TIMEOUT`] stops when it returns. Blocks.
    pub fn freeze(&self) -> Option<Frozen> {
        let frozen = Frozen(self.clone());
        self.freeze_within(FREEZE_TIMEOUT).ok()?;
        Some(frozen)
    }

    /// Stops all processes until further notice, or lets them run again. Blocks.
    ///
    /// # Errors
    /// If the kernel has no freezer, or not all have stopped within [`SUSPEND_TIMEOUT`]. They then
    /// run again.
    pub fn set_frozen(&self, frozen: bool) -> io::Result<()> {
        if !frozen {
            return match self.write_freezer(false) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                result => result,
            };
        }
        let error = match self.freeze_within(SUSPEND_TIMEOUT) {
            Ok(true) => return Ok(()),
            Ok(false) => {
                io::Error::other(format!("a process did not stop within {SUSPEND_TIMEOUT:?}"))
            }
            Err(error) => io::Error::other(format!("cannot use the cgroup freezer: {error}")),
        };
        self.thaw();
        Err(error)
    }

    /// Returns true as soon as all processes have stopped, false after the timeout.
    fn freeze_within(&self, timeout: Duration) -> io::Result<bool> {
        let deadline = Instant::now() + timeout;
        loop {
            // Repeated, because v1 misses new processes until the next write.
            self.write_freezer(true)?;
            let is_frozen = self.is_frozen();
            if is_frozen || Instant::now() >= deadline {
                return Ok(is_frozen);
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Lets all processes run again, if they were frozen.
    pub fn thaw(&self) {
        // Fails if the cgroup does not exist any more.
        let _ = self.write_freezer(false);
    }

    /// Sends SIGKILL to all processes. Returns how many there were.
    ///
    /// # Errors
    /// The error of the kernel.
    pub fn kill(&self) -> io::Result<usize> {
        // v1 delivers no signals to frozen processes.
        self.thaw();
        let opened: Vec<Process> = self.pids().into_iter().filter_map(Process::open).collect();
        // A pid that was reused before it was opened may belong to a process elsewhere.
        let pids = self.pids();
        let mut killed = 0;
        for process in opened.iter().filter(|process| pids.contains(&process.pid)) {
            process.kill()?;
            killed += 1;
        }
        Ok(killed)
    }

    fn freezer(&self) -> io::Result<FreezerController> {
        let dir = self.freezer.as_ref().ok_or(ErrorKind::NotFound)?;
        Ok(FreezerController::new(
            dir.clone(),
            dir.clone(),
            self.unified,
        ))
    }

    fn write_freezer(&self, frozen: bool) -> io::Result<()> {
        let _held = self.hold().map_err(|_| ErrorKind::NotFound)?;
        let freezer = self.freezer()?;
        let written = if frozen {
            freezer.freeze()
        } else {
            freezer.thaw()
        };
        written.map_err(cgroup_error)
    }

    fn is_frozen(&self) -> bool {
        let Some(dir) = &self.freezer else {
            return false;
        };
        // With v2, cgroups-rs reads what was requested, not whether the processes have stopped.
        if self.unified {
            let events = dir.join("cgroup.events");
            let frozen = self.hold().and_then(|it| it.read_value(&events, "frozen"));
            return frozen.is_ok_and(|it| it == 1);
        }
        self.freezer()
            .is_ok_and(|freezer| matches!(freezer.state(), Ok(FreezerState::Frozen)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_of_nested_cgroups_are_found() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("container")).unwrap();
        fs::write(dir.path().join("cgroup.procs"), "7\n0\n").unwrap();
        fs::write(dir.path().join("container/cgroup.procs"), "8\n9\n").unwrap();
        let group = CgroupPaths::unified(dir.path());
        assert_eq!(group.pids(), [7, 8, 9].into());
    }

    #[test]
    fn cgroup_is_frozen_until_the_guard_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        fs::write(dir.path().join("cgroup.events"), "populated 1\nfrozen 1\n").unwrap();
        let v2 = CgroupPaths::unified(dir.path());
        let v1 = CgroupPaths {
            unified: false,
            ..v2.clone()
        };
        for (group, file, frozen, thawed) in [
            (&v2, "cgroup.freeze", "1", "0"),
            (&v1, "freezer.state", "FROZEN", "THAWED"),
        ] {
            let guard = group.freeze().unwrap();
            assert_eq!(read(file), frozen);
            drop(guard);
            assert_eq!(read(file), thawed);
        }
        let without_freezer = CgroupPaths {
            freezer: None,
            ..v1
        };
        assert!(without_freezer.freeze().is_none());
        assert!(without_freezer.set_frozen(true).is_err());
        assert!(without_freezer.set_frozen(false).is_ok());
    }
}

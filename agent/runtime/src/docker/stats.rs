//! Resource usage of attempts, read from cgroups.
//!
//! Every attempt has its own cgroup, the parent of its container's ([`Groups`]). It keeps the
//! totals after the container has exited, until the attempt is removed. If the engine does not
//! support that, the container's cgroup is read while it is running, and the last sample is kept.
//!
//! The shim records OOM kills, unless it is the victim. An engine can miss that. With cgroup v2 the
//! attempt's cgroup counts the kills. With v1 only the container's does, which is deleted with the
//! container, so it is watched.

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::AttemptId;
use model::jobs::attempt::Usage;
use tokio::time::sleep;

use super::groups::Groups;
use crate::shim::ShimStatus;
use crate::systemd;
use crate::usage::oom::OomWatcher;
use crate::usage::{CgroupPaths, UsageError, UsageSample, UsageSamples};

/// Attempts to delete a cgroup; the container's may still be in it for a moment.
const REMOVE_TRIES: usize = 10;
/// Pause between these attempts.
const REMOVE_INTERVAL: Duration = Duration::from_millis(20);

/// Reads and caches the usage of this node's attempts.
pub(crate) struct StatsReader {
    groups: Groups,
    samples: UsageSamples,
    watchers: Mutex<HashMap<AttemptId, Arc<OomWatcher>>>,
}

impl StatsReader {
    /// Creates a reader for attempts with this cgroup layout.
    pub(crate) fn new(groups: Groups) -> StatsReader {
        StatsReader {
            groups,
            samples: UsageSamples::default(),
            watchers: Mutex::default(),
        }
    }

    /// The cgroup parent that the engine must use for the attempt's container.
    pub(crate) fn parent(&self, attempt: AttemptId) -> Option<String> {
        self.groups.parent(attempt)
    }

    /// Drops the attempt's samples and deletes its cgroup.
    pub(crate) async fn remove(&self, attempt_dir: &AttemptDir) {
        self.samples.remove(attempt_dir.attempt);
        lock(&self.watchers).remove(&attempt_dir.attempt);
        let Some(group) = self.groups.path(attempt_dir.attempt) else {
            return;
        };
        if let Some(slice) = self.groups.slice(attempt_dir.attempt) {
            return stop_slice(&slice, &group).await;
        }
        for _ in 0..REMOVE_TRIES {
            if remove_cgroup(&group) {
                return;
            }
            sleep(REMOVE_INTERVAL).await;
        }
        tracing::warn!(group, "cannot delete the cgroup of an exited attempt");
    }

    /// Creates the cgroup of an attempt whose container is about to start, and watches it for OOM
    /// kills.
    pub(crate) async fn start(&self, attempt: AttemptId, container: &str) {
        let Some(group) = self.groups.path(attempt) else {
            return;
        };
        if let Some(slice) = self.groups.slice(attempt) {
            return start_slice(&slice, attempt).await;
        }
        if let Ok(paths) = CgroupPaths::named(&format!("{group}/{container}"))
            && !paths.unified
            && fs::create_dir_all(&paths.memory).is_ok()
        {
            self.watch_oom(attempt, || Some(paths));
        }
    }

    /// Watches the cgroup of a container for OOM kills, unless it is watched already.
    pub(crate) fn watch_oom(
        &self,
        attempt: AttemptId,
        group: impl FnOnce() -> Option<CgroupPaths>,
    ) {
        let mut watchers = lock(&self.watchers);
        if watchers.contains_key(&attempt) {
            return;
        }
        // Fails with cgroup v2, and if the container has exited.
        if let Some(group) = group()
            && let Ok(watcher) = OomWatcher::start(group)
        {
            watchers.insert(attempt, Arc::new(watcher));
        }
    }

    /// True if a process of an exited attempt is known to have been killed by the OOM killer.
    pub(crate) async fn oom_killed(&self, attempt: AttemptId) -> bool {
        let watcher = lock(&self.watchers).get(&attempt).cloned();
        if let Some(watcher) = watcher {
            return watcher.has_killed().await;
        }
        let count_kills = || {
            let group = CgroupPaths::named(&self.groups.path(attempt)?).ok()?;
            Some(group.oom_kills().ok()? > 0)
        };
        count_kills().unwrap_or(false)
    }

    /// Adds a sample of the attempt's usage and returns the accumulated one. If the cgroup is gone,
    /// returns the last known usage.
    pub(crate) fn accumulate(
        &self,
        attempt: AttemptId,
        sample: Result<UsageSample, UsageError>,
        status: Option<&ShimStatus>,
    ) -> Result<Usage, RuntimeError> {
        match sample {
            Ok(sample) => self.samples.add(attempt, sample),
            Err(UsageError::Gone { .. } | UsageError::Missing { .. }) => {}
            Err(UsageError::File { path, reason }) => {
                let source = std::io::Error::other(reason);
                return Err(RuntimeError::Io { path, source });
            }
        }
        Ok(self.samples.total(attempt, status))
    }

    /// Reads the attempt's cgroup, or its container's if that is running.
    pub(crate) fn read(
        &self,
        attempt_dir: &AttemptDir,
        pid: Option<u32>,
    ) -> Result<UsageSample, UsageError> {
        let attempt_sample = self
            .groups
            .path(attempt_dir.attempt)
            .map(|group| CgroupPaths::named(&group)?.read());
        match (attempt_sample, pid) {
            (Some(Ok(usage)), _) => Ok(usage),
            (Some(Err(error)), None) => Err(error),
            (None | Some(Err(_)), Some(pid)) => CgroupPaths::of_pid(pid)?.read(),
            (None, None) => Err(UsageError::Gone {
                path: PathBuf::new(),
            }),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the slice of an attempt, with accounting.
pub(crate) async fn start_slice(slice: &str, attempt: AttemptId) {
    let description = format!("GO-Docker job {attempt}");
    // Without systemd on this host, the engine runs on another one.
    if systemd::is_booted()
        && let Err(error) = systemd::start_slice(slice, &description).await
    {
        // The engine creates the slice instead, but without I/O accounting.
        tracing::warn!(slice, %error, "cannot start the slice of an attempt");
    }
}

async fn stop_slice(slice: &str, group: &str) {
    let Ok(paths) = CgroupPaths::named(group) else {
        return;
    };
    if systemd::is_booted()
        && let Err(error) = systemd::stop(slice, &paths.memory).await
    {
        tracing::warn!(slice, %error, "cannot stop the slice of an exited attempt");
    }
}

/// Deletes the cgroup from every hierarchy. Returns true if none has it any more.
fn remove_cgroup(group: &str) -> bool {
    let Ok(paths) = CgroupPaths::named(group) else {
        return true;
    };
    let depth = Path::new(group).components().count();
    let Some(hierarchy) = paths.memory.ancestors().nth(depth) else {
        return true;
    };
    // Child cgroups created for a container that never started.
    let children = fs::read_dir(&paths.memory).into_iter().flatten().flatten();
    let mut dirs: Vec<PathBuf> = children
        .map(|entry| entry.path())
        .filter(|entry| entry.is_dir())
        .collect();
    dirs.push(hierarchy.join(group));
    // With cgroup v1 each controller has its own hierarchy in the same directory.
    if !paths.unified
        && let Some(controllers_dir) = hierarchy.parent()
        && let Ok(entries) = fs::read_dir(controllers_dir)
    {
        dirs.extend(entries.flatten().map(|entry| entry.path().join(group)));
    }
    let remove_dir = |dir: &PathBuf| match fs::remove_dir(dir) {
        Ok(()) => true,
        Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    };
    dirs.iter().filter(|dir| !remove_dir(dir)).count() == 0
}

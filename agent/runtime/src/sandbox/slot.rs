//! Slots: the shim, the cgroups and the files that a task passes on to the next task of its array.
//!
//! They keep the name of the slot, and stay open. What cannot be reset is created again. Only the
//! process that has created a slot passes it on.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use agent_core::cpu_set::CpuSet;
use model::JobId;
use model::resource::Resources;

use super::TMP;
use super::cgroup::{Cgroup, is_unified};
use crate::shim::{Connection, Shims, SlotFiles, ignore_missing};
use crate::usage::OpenFiles;

/// How long a slot waits for the next task: for the turn of another array, but not as long as its
/// warm container.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// How long a shim may take to become idle, and the interval at which slots expire.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_millis(500);
/// Permissions of `/tmp`: writable for everybody, with the sticky bit.
const TMP_MODE: u32 = 0o1777;
/// A larger directory once had many files, and would count against the next disk limit.
const EMPTY_DIRECTORY_BYTES_MAX: u64 = 4 << 10;

/// The slots that this process has created.
#[derive(Default)]
pub(super) struct Slots(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each with the end of its last task.
    idle: Vec<(Slot, Instant)>,
    by_name: BTreeMap<String, Weak<SlotFiles>>,
    is_expiring: bool,
}

/// What the tasks of a slot have in common.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Kind {
    /// `None` in a series of single jobs, which have the same warm container.
    pub(crate) job: Option<JobId>,
    pub(crate) limits: Resources,
    /// Maximum number of processes and threads.
    pub(crate) pids_max: u32,
    /// The cgroup above those of the tasks.
    pub(crate) parent: Cgroup,
}

/// Dropping a slot deletes it, unless a task may run in it: that outlives this process.
pub(super) struct Slot {
    pub(super) files: Arc<SlotFiles>,
    pub(super) cgroup_files: Arc<OpenFiles>,
    /// Its shim, while that waits for the next task.
    pub(super) shim: Option<Connection>,
    /// The user of that shim, and the targets of its shared mounts.
    pub(super) sandbox: Option<(u32, Vec<PathBuf>)>,
    kind: Kind,
    has_task: bool,
    has_tmp: bool,
    has_cgroup: bool,
    /// Those of its separate cpuset; empty if they are not known.
    cpus: CpuSet,
}

impl Slots {
    /// Takes an idle slot, or names a new one.
    pub(super) fn take(&self, shims: &Shims, kind: &Kind) -> Slot {
        let mut state = self.state();
        if let Some(index) = state.idle.iter().position(|(slot, _)| slot.kind == *kind) {
            return state.idle.remove(index).0;
        }
        let files = Arc::new(SlotFiles::new(shims));
        state.by_name.retain(|_, files| files.strong_count() > 0);
        state
            .by_name
            .insert(files.name().into(), Arc::downgrade(&files));
        Slot {
            files,
            cgroup_files: Arc::default(),
            shim: None,
            sandbox: None,
            kind: kind.clone(),
            has_task: false,
            has_tmp: false,
            has_cgroup: false,
            cpus: CpuSet::new(),
        }
    }

    /// Keeps the slot of a task that has released it. Deletes it if something that was meant for
    /// that task is using its cgroup. Blocking.
    pub(super) fn put_back(self: &Arc<Self>, mut slot: Slot) {
        slot.has_task = false;
        let Some(cgroup_files) = Arc::into_inner(std::mem::take(&mut slot.cgroup_files)) else {
            return;
        };
        if slot.has_cgroup {
            slot.cgroup_files = Arc::new(cgroup_files);
        }
        let mut state = self.state();
        state.idle.push((slot, Instant::now()));
        if !std::mem::replace(&mut state.is_expiring, true) {
            tokio::spawn(self.clone().expire());
        }
    }

    /// False for the slots of an earlier process, and for deleted ones.
    pub(super) fn has(&self, name: &str) -> bool {
        let state = self.state();
        let files = state.by_name.get(name);
        files.is_some_and(|files| files.strong_count() > 0)
    }

    /// Runs as long as there are idle slots.
    async fn expire(self: Arc<Self>) {
        let mut is_expiring = true;
        while is_expiring {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            let mut state = self.state();
            let is_expired = |(_, since): &mut (Slot, Instant)| since.elapsed() >= IDLE_MAX;
            let expired = Vec::from_iter(state.idle.extract_if(.., is_expired));
            is_expiring = !state.idle.is_empty();
            state.is_expiring = is_expiring;
            if !expired.is_empty() {
                tokio::task::spawn_blocking(move || drop(expired));
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// `None` with v2, where each task has its own.
    pub(super) fn cgroup(&self) -> Option<Cgroup> {
        (!is_unified()).then(|| self.kind.parent.child(self.files.name()))
    }

    /// Creates or resets the directories for a task. Returns those that have stayed. Blocking.
    pub(super) fn begin_task(&mut self, cgroup: &Cgroup) -> io::Result<Vec<PathBuf>> {
        self.has_task = true;
        let tmp = self.files.path(TMP);
        let mut kept = Vec::from_iter(self.has_tmp.then(|| tmp.clone()));
        if !self.has_tmp {
            create_tmp(&tmp)?;
            self.has_tmp = true;
        }
        let used = std::mem::take(&mut self.has_cgroup).then_some(&*self.cgroup_files);
        match cgroup.create(&self.kind.limits, self.kind.pids_max, used) {
            Ok(dirs) => kept.extend(dirs),
            Err(error) => {
                // The next try must find neither old counters nor a cgroup without limits.
                self.cgroup_files.close_in(Path::new("/"));
                self.cpus.clear();
                return cgroup.delete().and(Err(error));
            }
        }
        self.has_cgroup = !is_unified();
        if !self.cpus.is_empty() {
            kept.extend(cgroup.separate_cpuset());
        }
        Ok(kept)
    }

    /// Sets the CPUs of the current task. Blocking.
    pub(super) fn set_cpus(&mut self, cgroup: &Cgroup, cpus: &CpuSet) -> io::Result<()> {
        let before = std::mem::take(&mut self.cpus);
        if before.is_empty() {
            cgroup.set_cpus(cpus)?;
        } else if before != *cpus {
            cgroup.change_cpus(cpus, &self.cgroup_files)?;
        }
        if cgroup.separate_cpuset().is_some() {
            self.cpus.clone_from(cpus);
        }
        Ok(())
    }

    /// Must be called before it gets a new shim. The last one may have failed for its cpuset.
    pub(super) fn forget_shim(&mut self) {
        self.files.forget_shim();
        self.cpus.clear();
    }

    /// Moves its `/tmp` to `own`, unless the next task can have it. Returns true if it has.
    pub(super) fn move_used_tmp(&mut self, own: &Path) -> io::Result<bool> {
        let tmp = self.files.path(TMP);
        if is_empty(&tmp) {
            return Ok(false);
        }
        self.has_tmp = false;
        ignore_missing(fs::rename(tmp, own))?;
        Ok(true)
    }

    /// Deletes the slot of a task that has no processes. Blocking.
    pub(super) fn delete(&self) -> io::Result<()> {
        let parent = Some(&self.kind.parent);
        delete(self.files.shims(), self.files.name(), parent)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if !self.has_task {
            // What remains is removed as stale.
            let _ = self.delete();
        }
    }
}

/// Deletes a slot with its cgroups below `parent`. Those are found by its files, so they go first.
pub(super) fn delete(shims: &Shims, name: &str, parent: Option<&Cgroup>) -> io::Result<()> {
    if let Some(parent) = parent {
        parent.child(name).delete()?;
    }
    shims.remove_slot_files(name)?;
    let tmp = shims.file(name, TMP);
    ignore_missing(fs::remove_dir(&tmp))
        .or_else(|_| safepath::remove_all(&tmp).map_err(io::Error::other))
}

/// Creates the directory that a sandbox has as `/tmp`.
pub(super) fn create_tmp(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(TMP_MODE))
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
        && dir
            .metadata()
            .is_ok_and(|dir| dir.len() <= EMPTY_DIRECTORY_BYTES_MAX)
}

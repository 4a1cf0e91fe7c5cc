//! Slots: the shim, the cgroups and the directory for temporary files, which a task passes on to
//! the next task of its array.
//!
//! Directories are renamed, so each path still belongs to one attempt, and a late signal cannot
//! reach the next one. What cannot be reset is created again. Idle slots may be deleted at any
//! time.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use model::JobId;
use model::resource::Resources;

use super::cgroup::Cgroup;
use crate::shim::{Connection, IDLE, SlotFiles};

/// How long a slot waits for the next task: for the turn of another array, but not as long as its
/// warm container.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// How long a shim may take to become idle, and the interval at which slots expire.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_millis(500);
/// Permissions of `/tmp`: writable for everybody, with the sticky bit.
const TMP_MODE: u32 = 0o1777;
/// A larger directory once had many files, and would count against the next disk limit.
const EMPTY_DIRECTORY_BYTES_MAX: u64 = 4 << 10;

/// The idle slots of a node.
#[derive(Default)]
pub(super) struct Slots(Mutex<State>);

/// The slot of an attempt.
pub(super) struct Slot {
    /// `None` in a series of single jobs, which have the same warm container.
    pub(super) job: Option<JobId>,
    pub(super) limits: Resources,
    pub(super) pids_max: u32,
    pub(super) cgroup: Cgroup,
    pub(super) tmp: PathBuf,
    /// The user and the targets of the shared mounts.
    pub(super) sandbox: Option<(u32, Vec<PathBuf>)>,
}

#[derive(Default)]
struct State {
    idle: Vec<Idle>,
    is_expiring: bool,
}

/// A slot without an attempt. Dropping it deletes what the next task has not taken.
pub(super) struct Idle {
    pub(super) shim: Option<(Connection, SlotFiles)>,
    slot: Slot,
    since: Instant,
    is_used_up: bool,
}

impl Slots {
    /// Takes an idle slot from which this one can be created.
    pub(super) fn take(&self, slot: &Slot) -> Option<Idle> {
        let all = &mut self.state().idle;
        all.iter()
            .position(|idle| idle.slot.is_like(slot))
            .map(|index| all.remove(index))
    }

    /// Creates the directories of a slot. Blocking.
    pub(super) fn create(slot: &Slot, mut idle: Option<Idle>) -> io::Result<()> {
        let old = idle.as_ref().map(|idle| &idle.slot);
        let has_tmp = old.is_some_and(|old| fs::rename(&old.tmp, &slot.tmp).is_ok());
        if !has_tmp {
            fs::create_dir_all(&slot.tmp)?;
            fs::set_permissions(&slot.tmp, Permissions::from_mode(TMP_MODE))?;
        }
        let has_cgroup =
            slot.cgroup
                .create(&slot.limits, slot.pids_max, old.map(|old| &old.cgroup))?;
        if let Some(idle) = &mut idle {
            idle.is_used_up = idle.slot.cgroup.rename_cpuset(&slot.cgroup) && has_tmp && has_cgroup;
        }
        Ok(())
    }

    /// Keeps the slot of a task whose processes have all exited. Returns false if the caller must
    /// delete a part that has kept its name. Blocking.
    pub(super) fn release(
        self: &Arc<Self>,
        slot: &Slot,
        shim: Option<(Connection, SlotFiles)>,
    ) -> bool {
        let renamed = Slot {
            cgroup: Cgroup(format!("{}.{IDLE}", slot.cgroup.0)),
            tmp: slot.tmp.with_extension(IDLE),
            sandbox: slot.sandbox.clone(),
            ..*slot
        };
        let has_tmp = is_empty(&slot.tmp) && fs::rename(&slot.tmp, &renamed.tmp).is_ok();
        let has_cgroup = slot.cgroup.rename(&renamed.cgroup);
        slot.cgroup.rename_cpuset(&renamed.cgroup);
        let mut state = self.state();
        state.idle.push(Idle {
            shim,
            slot: renamed,
            since: Instant::now(),
            is_used_up: false,
        });
        if !std::mem::replace(&mut state.is_expiring, true) {
            tokio::spawn(self.clone().expire());
        }
        has_tmp && has_cgroup
    }

    /// Runs as long as there are idle slots.
    async fn expire(self: Arc<Self>) {
        let mut is_expiring = true;
        while is_expiring {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            let mut state = self.state();
            let expired = Vec::from_iter(
                state
                    .idle
                    .extract_if(.., |idle| idle.since.elapsed() >= IDLE_MAX),
            );
            is_expiring = !state.idle.is_empty();
            state.is_expiring = is_expiring;
            tokio::task::spawn_blocking(move || drop(expired));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    fn is_like(&self, other: &Slot) -> bool {
        self.job == other.job
            && self.limits == other.limits
            && self.sandbox == other.sandbox
            && self.pids_max == other.pids_max
            && Path::new(&self.cgroup.0).parent() == Path::new(&other.cgroup.0).parent()
    }
}

impl Drop for Idle {
    fn drop(&mut self) {
        if !self.is_used_up {
            let cgroup = &self.slot.cgroup;
            for dir in cgroup
                .dirs()
                .chain(cgroup.separate_cpuset())
                .chain([self.slot.tmp.clone()])
            {
                // What remains is found by `remove_idle`.
                let _ = fs::remove_dir(dir);
            }
        }
    }
}

/// Deletes the idle slots in a directory, which a killed `goagent` may have left. Blocking.
pub(super) fn remove_idle(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.path().extension().is_some_and(|end| end == IDLE) {
            // A task may have taken it meanwhile.
            let _ = fs::remove_dir(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
    }
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
        && dir
            .metadata()
            .is_ok_and(|dir| dir.len() <= EMPTY_DIRECTORY_BYTES_MAX)
}

//! The end of a sandbox: passes its slot on, or deletes it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{fs, io};

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::attempt::Usage;

use super::slot::{self, Slots};
use super::{Cgroup, Created, SandboxInfo, Sandboxes, TMP, fork_server, unavailable, with_timeout};
use crate::blocking;
use crate::shim::{Connection, Shim, ShimState, Shims, SlotFiles, ignore_missing, io_error};

/// The extension of what belonged to an idle slot before cluster version 4.
const IDLE: &str = "idle";

/// What a task leaves to the next one of its slot.
struct Release {
    usage: Usage,
    shim: Option<Connection>,
    /// Its status file stays, and its name is not launched again.
    is_last_use: bool,
}

impl Sandboxes {
    /// See [`crate::Runtime::release`]. Its usage must have been read after its exit. False if
    /// [`Sandboxes::remove`] must do it.
    pub(crate) async fn release(&self, attempt_dir: &AttemptDir) -> bool {
        if let Some(created) = self.reusable(attempt_dir)
            && !self.is_released(attempt_dir)
            && self.vacate(attempt_dir, true).await.is_ok()
        {
            created.is_released.store(true, Ordering::Relaxed);
        }
        self.is_released(attempt_dir)
    }

    pub(crate) fn is_released(&self, attempt_dir: &AttemptDir) -> bool {
        self.find(attempt_dir)
            .is_some_and(|created| created.is_released.load(Ordering::Relaxed))
    }

    /// Kills the attempt, and removes its cgroup and files. Succeeds if it does not exist.
    pub(crate) async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let shim = self.shims.shim(attempt_dir);
        if self.is_released(attempt_dir) {
            shim.remove_status()?;
        } else {
            let status = self.wait_launched(attempt_dir).await?;
            if status.is_some_and(|status| !matches!(status.state, ShimState::Exited(_))) {
                self.force_kill(attempt_dir).await?;
                with_timeout("remove", shim.wait()).await?;
            }
            self.vacate(attempt_dir, false).await?;
            shim.remove()?;
        }
        self.created().remove(&attempt_dir.attempt_ref());
        self.samples.remove(attempt_dir.attempt);
        Ok(())
    }

    /// Kills the attempts of an earlier node that lost this data directory. Returns their names.
    /// Also deletes the slots that an earlier process has left, with their cgroups below `parent`.
    pub(crate) async fn remove_stale(
        &self,
        parent: Option<Cgroup>,
    ) -> Result<Vec<String>, RuntimeError> {
        let (shims, slots) = (self.shims.clone(), self.slots.clone());
        blocking("list", move || {
            let dir = shims.attempts_dir();
            let cgroups = parent
                .iter()
                .flat_map(|parent| parent.dirs().chain(parent.separate_cpuset()));
            for parent in cgroups.chain([dir.clone()]) {
                remove_idle(&parent);
            }
            let killed = fork_server::kill_orphaned(&dir)?;
            // The next call tries again.
            for name in stale_slots(&shims, &slots).unwrap_or_default() {
                let _ = slot::delete(&shims, &name, parent.as_ref());
            }
            Ok(killed)
        })
        .await
    }

    /// The attempt, if it has exited and another may have its slot.
    pub(super) fn reusable(&self, attempt_dir: &AttemptDir) -> Option<Arc<Created>> {
        let created = self.find(attempt_dir)?;
        let state = &created.exited.get()?.state;
        let is_intact = matches!(state, ShimState::Exited(exit) if !exit.oom_killed);
        (is_intact && created.info.slot.is_some()).then_some(created)
    }

    /// Takes its slot, its cgroup and its `/tmp` from an attempt without processes.
    async fn vacate(
        &self,
        attempt_dir: &AttemptDir,
        is_last_use: bool,
    ) -> Result<(), RuntimeError> {
        let (shims, slots) = (self.shims.clone(), self.slots.clone());
        let (shim, created) = (shims.shim(attempt_dir), self.find(attempt_dir));
        let info = self.info(attempt_dir);
        let mut release = None;
        if let Some(created) = created.as_ref().filter(|it| it.exited.get().is_some()) {
            let shim = created.idle_shim().await;
            if self.reusable(attempt_dir).is_some() {
                let usage = self.sampled_usage(attempt_dir)?;
                release = Some(Release {
                    usage,
                    shim,
                    is_last_use,
                });
            }
        }
        let tmp = shim.path(TMP);
        let vacate = move || {
            let mut may_have_tmp = true;
            match (&created, &info) {
                (Some(created), _) => may_have_tmp = leave_slot(created, &shim, release, &slots)?,
                (None, Some(info)) => delete_earlier_slot(&shims, info)?,
                (None, None) => {}
            }
            if let Some(info) = info.filter(|info| info.cgroup.name() == shim.name()) {
                info.cgroup.delete()?;
            }
            io::Result::Ok(may_have_tmp && ignore_missing(fs::remove_dir(shim.path(TMP))).is_err())
        };
        let has_full_tmp = blocking("remove", || {
            vacate().map_err(|it| unavailable("remove", &it))
        });
        if has_full_tmp.await? {
            // Never in place: the job's directories may be large, and nested deeply.
            let remove = move || {
                safepath::remove_all(&tmp).map_err(|error| io_error(&tmp, io::Error::other(error)))
            };
            tokio::task::spawn_blocking(remove)
                .await
                .map_err(|error| unavailable("remove", &error))??;
        }
        Ok(())
    }
}

/// Passes the slot of an attempt on, or deletes it. Returns false if the attempt is known to have
/// no `/tmp` under its own name. Blocking.
fn leave_slot(
    created: &Created,
    shim: &Shim,
    release: Option<Release>,
    slots: &Arc<Slots>,
) -> io::Result<bool> {
    let mut own = created.slot();
    let Some(slot) = &mut *own else {
        return Ok(true);
    };
    // On a full disk that can fail. The slot is then deleted with its `/tmp`.
    let has_moved_tmp = slot.move_used_tmp(&shim.path(TMP));
    // Without that record, a restarted `goagent` would kill the next task for this one.
    let mut is_released = false;
    if let Some(release) = release
        && has_moved_tmp.is_ok()
    {
        is_released = slot
            .files
            .end_section(&release.usage, release.is_last_use)
            .is_ok();
        slot.shim = release.shim;
    }
    if !is_released {
        slot.delete()?;
    }
    created.has_left_slot.store(true, Ordering::Relaxed);
    if let Some(slot) = own.take()
        && is_released
    {
        slots.put_back(slot);
    }
    Ok(has_moved_tmp.unwrap_or(false))
}

/// Deletes the slot that an attempt of an earlier process still has. Blocking.
fn delete_earlier_slot(shims: &Shims, info: &SandboxInfo) -> io::Result<()> {
    match &info.slot {
        Some(name) if !info.is_released => slot::delete(shims, name, info.cgroup.parent().as_ref()),
        Some(_) | None => Ok(()),
    }
}

/// The slots that neither this process nor a launched attempt has. Blocking.
fn stale_slots(shims: &Shims, slots: &Slots) -> Result<BTreeSet<String>, RuntimeError> {
    let mut stale = BTreeSet::new();
    for entry in fs::read_dir(shims.attempts_dir())
        .into_iter()
        .flatten()
        .flatten()
    {
        if let Some(name) = SlotFiles::name_of(&entry.path())
            && !slots.has(name)
        {
            stale.insert(name.to_owned());
        }
    }
    if stale.is_empty() {
        return Ok(stale);
    }
    for attempt in shims.list()? {
        if let Some(status) = shims.shim_of(attempt).launched()?
            && status.released_with.is_none()
            && let Some(name) = &status.slot
        {
            stale.remove(name);
        }
    }
    Ok(stale)
}

/// Deletes the idle slots that a killed `goagent` of release 0.3.0 has left in a directory.
fn remove_idle(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.path().extension().is_some_and(|end| end == IDLE) {
            let _ = fs::remove_dir(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
    }
}

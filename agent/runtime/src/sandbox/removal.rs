//! The end of a sandbox: passes its slot on, or deletes it.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::attempt::Usage;

use super::{Created, Sandboxes, TMP, unavailable, with_timeout};
use crate::blocking;
use crate::shim::{ShimState, ignore_missing, io_error};

impl Sandboxes {
    /// See [`crate::Runtime::release`]. Its usage must have been read after its exit. False if
    /// [`Sandboxes::remove`] must do it.
    pub(crate) async fn release(&self, attempt_dir: &AttemptDir) -> bool {
        if let Some(created) = self.reusable(attempt_dir)
            && created.is_in_journal()
            && !self.is_released(attempt_dir)
            && let Ok(usage) = self.sampled_usage(attempt_dir)
            && self.vacate(attempt_dir, Some(usage)).await.is_ok()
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
            shim.remove()?;
        } else {
            let status = self.wait_launched(attempt_dir).await?;
            if status.is_some_and(|status| !matches!(status.state, ShimState::Exited(_))) {
                self.force_kill(attempt_dir).await?;
                with_timeout("remove", shim.wait()).await?;
            }
            self.vacate(attempt_dir, None).await?;
        }
        self.created().remove(&attempt_dir.attempt_ref());
        self.samples.remove(attempt_dir.attempt);
        Ok(())
    }

    /// The attempt, if it has exited and another may have its slot.
    pub(super) fn reusable(&self, attempt_dir: &AttemptDir) -> Option<Arc<Created>> {
        let created = self.find(attempt_dir)?;
        let state = &created.exited.get()?.state;
        let is_intact = matches!(state, ShimState::Exited(exit) if !exit.oom_killed);
        (is_intact && created.slot.sandbox.is_some()).then_some(created)
    }

    /// Takes its slot from an attempt. With `usage`, its status file stays and records that.
    async fn vacate(
        &self,
        attempt_dir: &AttemptDir,
        usage: Option<Usage>,
    ) -> Result<(), RuntimeError> {
        let (shim, slots) = (self.shims.shim(attempt_dir), self.slots.clone());
        let (info, reusable) = (self.info(attempt_dir), self.reusable(attempt_dir));
        let idle_shim = match self
            .find(attempt_dir)
            .filter(|created| created.exited.get().is_some())
        {
            Some(created) => created.idle_shim().await,
            None => None,
        };
        let full_tmp = blocking("remove", move || {
            let failed = |error| unavailable("remove", &error);
            let with_journal = usage
                .map_or(Ok(false), |usage| shim.record_released(&usage))
                .map_err(failed)?;
            let is_passed_on = reusable.is_some_and(|created| {
                let files = || shim.pass_on(&created.spec.launch.etc_files, with_journal);
                slots.release(
                    &created.slot,
                    idle_shim.map(|connection| (connection, files())),
                )
            });
            if let Some(info) = &info {
                info.cgroup.delete_cpuset().map_err(failed)?;
            }
            if !is_passed_on {
                info.map_or(Ok(()), |info| info.cgroup.delete())
                    .map_err(failed)?;
            }
            let tmp = shim.path(TMP);
            Ok((!is_passed_on && ignore_missing(fs::remove_dir(&tmp)).is_err()).then_some(tmp))
        });
        if let Some(tmp) = full_tmp.await? {
            // Never in place: the job's directories may be large, and nested deeply.
            let remove = move || {
                safepath::remove_all(&tmp)
                    .map_err(|error| io_error(&tmp, std::io::Error::other(error)))
            };
            tokio::task::spawn_blocking(remove)
                .await
                .map_err(|error| unavailable("remove", &error))??;
        }
        usage.map_or_else(|| self.shims.shim(attempt_dir).remove(), |_| Ok(()))
    }
}

impl Created {
    /// False if it was launched before the cluster had version 3.
    fn is_in_journal(&self) -> bool {
        self.exited.get().is_some_and(|status| status.is_in_journal)
    }
}

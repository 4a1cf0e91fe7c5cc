//! Sandboxes that are set up before the turn of their task (ADR 47).
//!
//! Until its turn, the status file says that the program was not executed, and the attempt does not
//! exist for an inspection. The shim exits when its connection ends.

use std::fs;
use std::sync::{Arc, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::AttemptRef;

use super::{Cgroup, Created, SandboxSpec, Sandboxes, TMP, without_dir};
use crate::blocking;
use crate::shim::{Connection, ignore_missing, io_error};

/// A sandbox that must be given to [`Sandboxes::adopt`] or [`Sandboxes::abandon`].
pub(crate) struct Prepared(Arc<Created>);

impl Sandboxes {
    /// Sets a sandbox up, on the CPUs of the task that it follows.
    pub(crate) async fn prepare(
        &self,
        attempt_dir: &AttemptDir,
        spec: SandboxSpec,
        front: AttemptRef,
    ) -> Result<Prepared, RuntimeError> {
        let created = Created::new(spec)?;
        let front = self
            .find(&without_dir(front))
            .ok_or(RuntimeError::NotFound)?;
        let cpus = front.cpus.borrow().clone();
        created.cpus.send_replace(cpus.clone());
        let mut launch = created.launch_spec();
        launch.launch.waits_for_turn = true;
        // After an error, the start sets it up again.
        if let Ok(Some(connection)) = self.send_launch(attempt_dir, &created, launch).await {
            *created
                .waiting
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = Some((connection, cpus));
        }
        Ok(Prepared(created))
    }

    /// Creates an attempt with its prepared sandbox.
    pub(crate) fn adopt(&self, attempt_dir: &AttemptDir, prepared: Prepared) {
        self.created().insert(attempt_dir.attempt_ref(), prepared.0);
    }

    /// Ends the shim of a prepared sandbox, and removes it.
    pub(crate) async fn abandon(
        &self,
        attempt_dir: &AttemptDir,
        Prepared(created): Prepared,
    ) -> Result<(), RuntimeError> {
        let cgroup = created.info.cgroup.clone();
        blocking("remove", move || {
            // What remains is removed as stale.
            let _ = created.slot().take().map(|slot| slot.delete());
            Ok(())
        })
        .await?;
        self.discard(attempt_dir, Some(cgroup)).await
    }

    /// Removes what a preparation or an interrupted start has left of an attempt that has not run.
    pub(crate) async fn discard(
        &self,
        attempt_dir: &AttemptDir,
        cgroup: Option<Cgroup>,
    ) -> Result<(), RuntimeError> {
        let shim = self.shims.shim(attempt_dir);
        blocking("remove", move || {
            // It has no processes, so it uses nothing if it remains.
            let _ = cgroup.map(|cgroup| cgroup.delete());
            let tmp = shim.path(TMP);
            ignore_missing(fs::remove_dir(&tmp)).map_err(|error| io_error(&tmp, error))?;
            shim.remove()
        })
        .await
    }

    /// True if this process has seen the attempt exit, and not by the OOM killer.
    pub(crate) fn has_exited_normally(&self, attempt_dir: &AttemptDir) -> bool {
        self.reusable(attempt_dir).is_some()
    }
}

impl Created {
    /// The shim that waits for its turn, if it can still run the attempt.
    pub(super) fn take_waiting(&self) -> Option<Connection> {
        let (connection, before) = self
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()?;
        let cpus = self.cpus.borrow().clone();
        let has_cpus = cpus == before
            || !before.is_empty() && !cpus.is_empty() && self.set_cpus(&cpus).is_ok();
        (has_cpus && connection.is_open()).then_some(connection)
    }
}

//! The runtime of a node whose container engine did not respond when the node started.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::ClusterId;
use model::files::image_pin::ImagePin;
use model::jobs::assignment::{Assignment, AttemptRef};
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::sessions::PortBinding;

use super::groups::find_cgroup;
use super::status::{TERMINATED, start_info};
use crate::Runtime;
use crate::sandbox::Sandboxes;
use crate::shim::{ShimState, Shims};
use crate::usage::CgroupPaths;

/// Follows and stops the node's attempts through their shims. Calls that need the engine fail, as
/// with one that has gone down later, so they are repeated.
pub struct AbsentEngine {
    cause: String,
    shims: Shims,
    cluster: ClusterId,
    /// The tasks in warm containers.
    sandboxes: Sandboxes,
    /// The attempts that this node has asked to end.
    signalled: Mutex<BTreeSet<AttemptRef>>,
}

impl AbsentEngine {
    /// `shims` is the directory that the engine's runtime uses.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if that cannot be created.
    pub fn new(
        cause: String,
        cluster: ClusterId,
        shims: &Path,
    ) -> Result<AbsentEngine, RuntimeError> {
        let shims = Shims::open(shims)?;
        Ok(AbsentEngine {
            cause,
            cluster,
            sandboxes: Sandboxes::new(shims.clone(), None),
            shims,
            signalled: Mutex::default(),
        })
    }

    /// Fails where only the engine can tell: for an attempt that has not started, and for one that
    /// the engine may have ended.
    async fn state(&self, attempt_dir: &AttemptDir) -> Result<ContainerState, RuntimeError> {
        let Some(status) = self.shims.shim(attempt_dir).wait_launched().await? else {
            return self.fail("inspect");
        };
        let start_info = match self.sandboxes.info(attempt_dir) {
            Some(info) => info.start_info,
            None => start_info(&status),
        };
        let is_own_signal = self.signalled().contains(&attempt_dir.attempt_ref());
        let is_clear = match &status.state {
            ShimState::Crashed => false,
            ShimState::Exited(end) if end.stopped.is_none() => {
                !status.was_terminated && (is_own_signal || end.program.code != TERMINATED)
            }
            _ => true,
        };
        match status.container_state(start_info) {
            state if is_clear && !matches!(state, ContainerState::Created) => Ok(state),
            _ => self.fail("inspect"),
        }
    }

    fn signalled(&self) -> MutexGuard<'_, BTreeSet<AttemptRef>> {
        self.signalled
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn fail<T>(&self, call: &'static str) -> Result<T, RuntimeError> {
        let reason = self.cause.clone();
        Err(RuntimeError::Unavailable { call, reason })
    }
}

#[async_trait::async_trait]
impl Runtime for AbsentEngine {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn lasting_fault(&self) -> Option<&str> {
        Some(&self.cause)
    }

    fn shims(&self) -> Option<&Shims> {
        Some(&self.shims)
    }

    async fn resolve_image(&self, _: &Assignment) -> Result<Option<ImagePin>, RuntimeError> {
        self.fail("pull")
    }

    async fn create(&self, _: &Assignment, _: &AttemptDir) -> Result<(), RuntimeError> {
        self.fail("create")
    }

    async fn start(&self, _: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        self.fail("start")
    }

    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        if self.sandboxes.has(attempt_dir) {
            return self.sandboxes.cgroup(attempt_dir);
        }
        let status = self.shims.shim(attempt_dir).launched().ok()??;
        find_cgroup(
            self.cluster,
            attempt_dir.attempt,
            &start_info(&status).container,
        )
    }

    async fn set_cpus(&self, _: &AttemptDir, _: &CpuSet) -> Result<(), RuntimeError> {
        self.fail("update")
    }

    async fn ports(&self, _: &AttemptDir) -> Result<Vec<PortBinding>, RuntimeError> {
        self.fail("inspect")
    }

    async fn export_container(
        &self,
        _: &AttemptDir,
        _: &mut (dyn Write + Send),
    ) -> Result<serde_json::Value, RuntimeError> {
        self.fail("export")
    }

    async fn export_files(
        &self,
        _: &AttemptDir,
        _: &mut (dyn Write + Send),
    ) -> Result<(), RuntimeError> {
        self.fail("export")
    }

    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        self.shims.shim(attempt_dir).wait().await?;
        match self.state(attempt_dir).await? {
            ContainerState::Exited { exit, .. } => Ok(exit),
            ContainerState::Created | ContainerState::Running(_) => self.fail("wait"),
        }
    }

    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        self.sandboxes.missing_output(attempt_dir)
    }

    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        if matches!(signal, Signal::Term | Signal::Kill) {
            self.signalled().insert(attempt_dir.attempt_ref());
        }
        self.shims.shim(attempt_dir).signal(signal).await
    }

    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        Ok(Some(ContainerStatus {
            attempt: attempt_dir.attempt,
            fencing_token: attempt_dir.fencing_token,
            state: self.state(attempt_dir).await?,
        }))
    }

    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.fail("list")
    }

    async fn public_images(&self) -> Result<Vec<(String, u64)>, RuntimeError> {
        self.fail("images")
    }

    async fn usage(&self, _: &AttemptDir) -> Result<Usage, RuntimeError> {
        self.fail("stats")
    }

    async fn discard(&self, _: &AttemptDir) -> Result<(), RuntimeError> {
        self.fail("remove")
    }

    async fn remove(&self, _: &AttemptDir) -> Result<(), RuntimeError> {
        self.fail("remove")
    }

    async fn probe(&self) -> Result<(), RuntimeError> {
        self.fail("probe")
    }

    async fn probe_gpus(&self, _: &[String]) -> Result<BTreeMap<String, String>, RuntimeError> {
        self.fail("probe")
    }
}

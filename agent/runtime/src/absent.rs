//! The runtime of a node whose container engine did not respond when the node started.

use std::collections::BTreeMap;
use std::path::Path;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::files::image_pin::ImagePin;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;

use crate::Runtime;
use crate::shim::Shims;

/// Fails every call as an engine does that is down, so the node's attempts wait for it. Their shims
/// still get the lease.
#[derive(Debug)]
pub struct AbsentEngine {
    cause: String,
    shims: Shims,
}

impl AbsentEngine {
    /// `shims` is the directory that the engine's runtime uses.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if that cannot be created.
    pub fn new(cause: String, shims: &Path) -> Result<AbsentEngine, RuntimeError> {
        let shims = Shims::open(shims)?;
        Ok(AbsentEngine { cause, shims })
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

    async fn set_frozen(&self, _: &AttemptDir, _: bool) -> Result<(), RuntimeError> {
        self.fail("freeze")
    }

    async fn set_cpus(&self, _: &AttemptDir, _: &CpuSet) -> Result<(), RuntimeError> {
        self.fail("update")
    }

    async fn wait(&self, _: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        self.fail("wait")
    }

    async fn missing_output(&self, _: &AttemptDir) -> Result<Option<String>, RuntimeError> {
        self.fail("logs")
    }

    async fn signal(&self, _: &AttemptDir, _: Signal) -> Result<(), RuntimeError> {
        self.fail("kill")
    }

    async fn inspect(&self, _: &AttemptDir) -> Result<Option<ContainerStatus>, RuntimeError> {
        self.fail("inspect")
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

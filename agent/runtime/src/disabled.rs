//! The runtime of a node that runs no jobs.

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;

use crate::Runtime;

/// Has no containers and creates none. Always healthy.
#[derive(Debug)]
pub struct DisabledRuntime;

#[async_trait::async_trait]
impl Runtime for DisabledRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::default()
    }

    fn uses_workdir(&self) -> bool {
        false
    }

    async fn create(&self, _: &Assignment, _: &AttemptDir) -> Result<(), RuntimeError> {
        let reason = "this node runs no jobs".to_owned();
        Err(RuntimeError::InvalidRequest { reason })
    }

    async fn start(&self, _: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        Err(RuntimeError::NotFound)
    }

    async fn wait(&self, _: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        Err(RuntimeError::NotFound)
    }

    async fn missing_output(&self, _: &AttemptDir) -> Result<Option<String>, RuntimeError> {
        Err(RuntimeError::NotFound)
    }

    async fn signal(&self, _: &AttemptDir, _: Signal) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn inspect(&self, _: &AttemptDir) -> Result<Option<ContainerStatus>, RuntimeError> {
        Ok(None)
    }

    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        Ok(Vec::new())
    }

    async fn usage(&self, _: &AttemptDir) -> Result<Usage, RuntimeError> {
        Err(RuntimeError::NotFound)
    }

    async fn remove(&self, _: &AttemptDir) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn probe(&self) -> Result<(), RuntimeError> {
        Ok(())
    }
}

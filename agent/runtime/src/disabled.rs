//! The runtime of a node that runs no jobs.

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::store::BoxFuture;

use crate::Runtime;

/// Has no containers and creates none. Always healthy.
#[derive(Debug)]
pub struct DisabledRuntime;

impl Runtime for DisabledRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::default()
    }

    fn uses_workdir(&self) -> bool {
        false
    }

    fn create<'a>(
        &'a self,
        _: &'a Assignment,
        _: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        let reason = "this node runs no jobs".to_owned();
        Box::pin(async { Err(RuntimeError::InvalidRequest { reason }) })
    }

    fn start<'a>(&'a self, _: &'a AttemptDir) -> BoxFuture<'a, Result<StartInfo, RuntimeError>> {
        Box::pin(async { Err(RuntimeError::NotFound) })
    }

    fn wait<'a>(&'a self, _: &'a AttemptDir) -> BoxFuture<'a, Result<ExitStatus, RuntimeError>> {
        Box::pin(async { Err(RuntimeError::NotFound) })
    }

    fn missing_output<'a>(
        &'a self,
        _: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<String>, RuntimeError>> {
        Box::pin(async { Err(RuntimeError::NotFound) })
    }

    fn signal<'a>(
        &'a self,
        _: &'a AttemptDir,
        _: Signal,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(async { Ok(()) })
    }

    fn inspect<'a>(
        &'a self,
        _: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<ContainerStatus>, RuntimeError>> {
        Box::pin(async { Ok(None) })
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ContainerStatus>, RuntimeError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn usage<'a>(&'a self, _: &'a AttemptDir) -> BoxFuture<'a, Result<Usage, RuntimeError>> {
        Box::pin(async { Err(RuntimeError::NotFound) })
    }

    fn remove<'a>(&'a self, _: &'a AttemptDir) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(async { Ok(()) })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(async { Ok(()) })
    }
}

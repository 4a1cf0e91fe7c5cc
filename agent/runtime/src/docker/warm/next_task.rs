//! The next task of a chain sets up its sandbox in the container of the running one (ADR 47).
//!
//! It executes nothing there until it has that container from the pool, like any other task.

use std::sync::Arc;
use std::time::Instant;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::AttemptId;
use model::jobs::assignment::Assignment;

use super::container::WarmContainer;
use super::{Key, Task, WarmContainers};
use crate::docker::DockerRuntime;
use crate::docker::responses::Image;
use crate::sandbox::Prepared;
use crate::{blocking, script};

/// A task with a prepared sandbox.
pub(super) struct NextTask {
    /// The task that it follows.
    front: AttemptId,
    container: Arc<WarmContainer>,
    template: Arc<(Assignment, Image)>,
    sandbox: Prepared,
}

impl DockerRuntime {
    /// See [`crate::Runtime::prepare`].
    pub(in crate::docker) async fn prepare_warm_task(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        front: AttemptId,
    ) -> Option<()> {
        let (warm, own) = (&self.warm, attempt_dir.attempt_ref());
        if !self.shims.launched_as(own.attempt).is_empty() {
            return None;
        }
        let (front, container, template) = {
            let state = warm.state();
            let (front, task) = state.in_use.iter().find(|(key, _)| key.attempt == front)?;
            (*front, task.pooled.container.clone(), task.template.clone())
        };
        let ids = assignment.runs_as(self.config.default_ids);
        script::write_files(attempt_dir, assignment, (ids.uid, ids.gid))
            .await
            .ok()?;
        let spec = self
            .task_spec(assignment, attempt_dir, &template.1, &container)
            .ok()?;
        let sandbox = warm
            .sandboxes
            .prepare(attempt_dir, spec, front)
            .await
            .ok()?;
        warm.state().next.insert(
            own,
            NextTask {
                front: front.attempt,
                container,
                template,
                sandbox,
            },
        );
        Some(())
    }
}

impl WarmContainers {
    /// See [`crate::Runtime::can_prepare`]. A task that waits for a container would get it first.
    pub(in crate::docker) fn can_prepare(&self, front: AttemptId) -> bool {
        self.queue.try_lock().is_ok() && self.state().in_use.keys().any(|key| key.attempt == front)
    }

    /// See [`crate::Runtime::hand_over`].
    pub(in crate::docker) async fn hand_over(&self, attempt_dir: &AttemptDir) -> bool {
        let is_followed = self
            .state()
            .next
            .values()
            .any(|next| next.front == attempt_dir.attempt);
        let shim = self.sandboxes.shims().shim(attempt_dir);
        if is_followed
            && self.sandboxes.has_exited_normally(attempt_dir)
            && let Some(container) = self.container_of(attempt_dir)
            && let Ok(true) = blocking("remove", move || {
                Ok(container.baseline.is_current() && shim.record_left_container().is_ok())
            })
            .await
        {
            self.release(attempt_dir, true);
            return true;
        }
        false
    }

    /// Creates a task with its prepared sandbox, if its container is free.
    pub(super) fn use_prepared(&self, attempt_dir: &AttemptDir, key: &Key) -> Option<()> {
        let (state, own) = (&mut *self.state(), attempt_dir.attempt_ref());
        let container = &state.next.get(&own)?.container;
        let pooled = state.pool.acquire_if(key, |idle| {
            Arc::ptr_eq(idle, container) && idle.is_running()
        })?;
        let NextTask {
            template, sandbox, ..
        } = state.next.remove(&own)?;
        state.in_use.insert(
            own,
            Task {
                since: Instant::now(),
                key: key.clone(),
                pooled,
                template,
            },
        );
        self.sandboxes.adopt(attempt_dir, sandbox);
        Some(())
    }

    /// Removes a sandbox that this process has prepared.
    pub(in crate::docker) async fn discard_prepared(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let Some(next) = self.state().next.remove(&attempt_dir.attempt_ref()) else {
            return Ok(());
        };
        self.sandboxes.abandon(attempt_dir, next.sandbox).await
    }
}

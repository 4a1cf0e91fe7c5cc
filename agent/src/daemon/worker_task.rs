//! The worker part of a node: runs jobs. It starts before the rest and outlives it after a failure:
//! tasks that may be requeued must end with their lease, and only garbage collection frees a full
//! disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use worker::{HeadClient, StateDbError};

use super::{disk_pressure, worker_setup};
use crate::config::Config;
use crate::error::AgentError;
use crate::identity::{DataDir, NodeRecord};

/// How long a failed node keeps trying to stop attempts whose lease has expired.
const ENFORCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a stopping node waits for the calls that its attempts are in.
const DETACH_TIMEOUT: Duration = Duration::from_secs(30);

/// A worker that is starting or has started.
pub(super) struct WorkerTask {
    starting: Option<AbortOnDropHandle<Result<Started, AgentError>>>,
    started: Option<Started>,
}

/// A running worker that enforces its lease.
struct Started {
    head_client: Arc<HeadClient>,
    _lease: AbortOnDropHandle<()>,
}

impl WorkerTask {
    /// Starts the worker in a background task.
    pub(super) fn start(
        config: Config,
        dir: DataDir,
        file: NodeRecord,
        endpoint: Arc<transport::Endpoint>,
        blobs: Arc<blobs::Client>,
        failed: mpsc::Sender<StateDbError>,
    ) -> WorkerTask {
        let starting = async move {
            let head_client =
                worker_setup::start(&config, &dir, file, endpoint, blobs, failed).await?;
            let lease = tokio::spawn(head_client.clone().enforce_lease());
            Ok(Started {
                head_client,
                _lease: AbortOnDropHandle::new(lease),
            })
        };
        WorkerTask {
            starting: Some(AbortOnDropHandle::new(tokio::spawn(starting))),
            started: None,
        }
    }

    /// Waits until the worker has started. Cancel-safe, and may be called again.
    pub(super) async fn started(&mut self) -> Result<Arc<HeadClient>, AgentError> {
        if let Some(started) = &self.started {
            return Ok(started.head_client.clone());
        }
        let failed = |reason: String| AgentError::Runtime { reason };
        let Some(starting) = &mut self.starting else {
            return Err(failed("the worker did not start".into()));
        };
        let started = starting.await;
        self.starting = None;
        let started = started.map_err(|error| failed(error.to_string()))??;
        let head_client = started.head_client.clone();
        self.started = Some(started);
        Ok(head_client)
    }

    /// Must be called while the sessions with the heads still run.
    pub(super) async fn prepare_stop(&self) {
        if let Some(started) = &self.started {
            started.head_client.give_back_prefetched().await;
        }
    }

    /// Stops following the attempts, which continue to run.
    pub(super) async fn detach(mut self) {
        if let Ok(Ok(head_client)) = timeout(Duration::ZERO, self.started()).await
            && timeout(DETACH_TIMEOUT, head_client.detach()).await.is_err()
        {
            tracing::error!("an attempt is blocked in a call of the kernel");
        }
    }

    /// Waits until a failed node can restart: until its disk has free space, or until no attempt
    /// with an expired lease is running.
    pub(super) async fn enforce_leases(&mut self, error: &AgentError, dir: &Path) {
        if let AgentError::DiskFull { .. } = error {
            return disk_pressure::wait_for_space(dir).await;
        }
        let stopped = async {
            // A worker that never started has nothing to stop.
            if let Ok(head_client) = self.started().await {
                head_client.wait_expired_stopped().await;
            }
        };
        if timeout(ENFORCE_TIMEOUT, stopped).await.is_err() {
            tracing::error!("cannot stop attempts whose lease has expired");
        }
    }
}

//! Client for [`CallRequest`]s. Any connected head may respond.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use model::files::checkpoint::Standing;
use model::files::volume_view::{MountPoints, VolumeOrder};
use model::jobs::assignment::AttemptRef;
use model::users::UserName;
use model::{JobId, Millis, NodeId};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};
use transport::message::{CallError, CallRequest};
use transport::{ConnectionPool, Endpoint, Protocol, Stream, TransportError};

use crate::secrets::SecretsClient;

/// Timeout for the response of one head, which may wait for another node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for a head that reads a kept copy back.
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long a call is repeated.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before all heads are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The connections of this node for calls, which are opened when they are needed.
pub struct CallClient {
    /// Knows which heads are connected.
    sessions: Arc<SecretsClient>,
    connections: ConnectionPool,
}

impl std::fmt::Debug for CallClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallClient").finish_non_exhaustive()
    }
}

impl CallClient {
    /// Creates a client for the heads that `sessions` knows.
    pub fn new(endpoint: Arc<Endpoint>, sessions: Arc<SecretsClient>) -> Arc<CallClient> {
        Arc::new(CallClient {
            sessions,
            connections: ConnectionPool::new(endpoint, Protocol::Calls),
        })
    }

    /// Calls one head after the other. Calls with the same `affinity` begin with the same head, so
    /// that a job reads what it has written.
    pub(crate) async fn call(
        &self,
        request: &CallRequest,
        affinity: u64,
    ) -> Result<Stream, CallError> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        let mut result = Err(CallError::unavailable("the node is connected to no head"));
        while Instant::now() < deadline {
            let mut heads = self.sessions.head_addrs();
            let first = usize::try_from(affinity).unwrap_or(0) % heads.len().max(1);
            heads.rotate_left(first);
            for head in heads {
                result = self.call_head(head, request).await;
                if !matches!(result, Err(CallError::Unavailable(_))) {
                    return result;
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
        result
    }

    /// Waits until all ranks of the attempt's gang are ready to start.
    pub(crate) async fn wait_for_gang(&self, attempt: AttemptRef) {
        let request = CallRequest::Barrier(attempt);
        while self.call_all_heads(&request).await.is_none() {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Waits until all ranks of the attempt's gang have succeeded. Returns true if one of them has
    /// lost a process for lack of memory.
    pub(crate) async fn wait_for_ranks(&self, attempt: AttemptRef) -> bool {
        let request = CallRequest::ExitBarrier(attempt);
        loop {
            if let Some(mut stream) = self.call_all_heads(&request).await
                && let Ok(Ok(Some(has_oom_kill))) =
                    timeout(RESPONSE_TIMEOUT, stream.receiver.receive()).await
            {
                return has_oom_kill;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Calls all heads at once, and returns the first call that succeeds.
    async fn call_all_heads(&self, request: &CallRequest) -> Option<Stream> {
        let heads = self.sessions.head_addrs();
        if heads.is_empty() {
            return None;
        }
        let calls = heads
            .into_iter()
            .map(|head| Box::pin(self.call_head(head, request)));
        let (stream, _others) = select_ok(calls).await.ok()?;
        Some(stream)
    }

    /// Whether the folder of an ended attempt counts; `None` if the cluster cannot tell. Waits as
    /// long as no head responds.
    pub(crate) async fn acceptance(&self, attempt: AttemptRef) -> Option<bool> {
        self.wait_response(&CallRequest::Acceptance(attempt)).await
    }

    /// What the cluster has recorded about an attempt. Waits as long as no head responds.
    pub(crate) async fn standing(&self, owner: &UserName, attempt: AttemptRef) -> Option<Standing> {
        self.wait_response(&CallRequest::Standing(attempt, owner.clone()))
            .await
    }

    async fn wait_response<T: DeserializeOwned>(&self, request: &CallRequest) -> Option<T> {
        loop {
            match self.call(request, 0).await {
                Ok(mut stream) => {
                    let answer = timeout(RESPONSE_TIMEOUT, stream.receiver.receive()).await;
                    if let Ok(Ok(Some(response))) = answer {
                        return Some(response);
                    }
                }
                Err(CallError::Refused(_)) => return None,
                Err(CallError::Unavailable(_)) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// The jobs whose results other jobs still need; `None` if no head responds.
    pub(crate) async fn needed_results(&self) -> Option<BTreeSet<JobId>> {
        let mut stream = self.call(&CallRequest::NeededResults, 0).await.ok()?;
        let mut jobs = BTreeSet::new();
        loop {
            let list: Vec<JobId> = timeout(RESPONSE_TIMEOUT, stream.receiver.receive())
                .await
                .ok()?
                .ok()??;
            if list.is_empty() {
                return Some(jobs);
            }
            jobs.extend(list);
        }
    }

    /// See [`CallRequest::Evictable`]. Also `None` if no head responds.
    pub(crate) async fn evictable(&self, jobs: &[JobId]) -> Option<JobId> {
        let request = CallRequest::Evictable(jobs.into());
        let mut stream = self.call(&request, 0).await.ok()?;
        let response = stream.receiver.receive::<Option<JobId>>();
        timeout(VERIFICATION_TIMEOUT, response).await.ok()?.ok()??
    }

    /// The time until the volumes are to be requested again, the volumes, and the mount points that
    /// this node has seen; `None` if no head responds.
    pub(crate) async fn volumes(&self) -> Option<(Millis, Vec<VolumeOrder>, MountPoints)> {
        let mut stream = self.call(&CallRequest::Volumes, 0).await.ok()?;
        let receive = async {
            let (pause, mut orders) = (stream.receiver.receive().await.ok()??, Vec::new());
            while let Some(order) = stream.receiver.receive().await.ok()?? {
                orders.push(order);
            }
            let mut points = MountPoints::default();
            loop {
                let part: MountPoints = stream.receiver.receive().await.ok()??;
                if part.0.is_empty() {
                    return Some((pause, orders, points));
                }
                points.0.extend(part.0);
            }
        };
        timeout(RESPONSE_TIMEOUT, receive).await.ok()?
    }

    async fn call_head(
        &self,
        (head, address): (NodeId, SocketAddr),
        request: &CallRequest,
    ) -> Result<Stream, CallError> {
        let exchange = Box::pin(async {
            let connection = self.connections.get(head, &address.to_string()).await?;
            let mut stream = connection.open().await?;
            stream.sender.send(request).await?;
            let response: Option<Result<(), CallError>> = stream.receiver.receive().await?;
            response
                .map(|response| response.map(|()| stream))
                .ok_or(TransportError::Malformed("the head sent no response"))
        });
        timeout(RESPONSE_TIMEOUT, exchange)
            .await
            .map_err(|_| CallError::unavailable("a head does not respond"))?
            .map_err(CallError::unavailable)?
    }
}

//! Client for the heads: one session per head. Each carries heartbeats; the leader's session also
//! carries commands and status updates. A head's requests have a second connection.

mod client;
mod credit_sender;
mod data_connection;
mod disks;
mod file_limits;
mod files;
mod free_space;
mod job_session;
mod requests;
mod samples;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_core::backoff::Backoff;
use model::NodeId;
use tokio::task::JoinSet;
use transport::Refusal;
use transport::TransportError;
use transport::message::HeadAddr;

pub use client::{HeadClient, HeadClientConfig, PersistHeads, ReadDiagnostics};

/// Backoff before reconnecting to a head.
const RECONNECT_BACKOFF: Backoff = Backoff {
    min: Duration::from_millis(50),
    max: Duration::from_secs(2),
};

impl HeadClient {
    /// Keeps a session with every known head, until dropped. [`HeadClient::enforce_lease`] must run
    /// beside it.
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.runner.clone().run_health_checks());
        tasks.spawn(self.runner.clone().report_disk_usage());
        tasks.spawn(self.runner.clone().prepare_containers());
        tasks.spawn(self.clone().measure_disks());
        let runner = self.runner.clone();
        tasks.spawn(async move { runner.reconcile().await });
        let mut sessions: BTreeMap<NodeId, (String, tokio::task::AbortHandle)> = BTreeMap::new();
        let mut changes = self.heads.subscribe();
        loop {
            let heads = changes.borrow_and_update().clone();
            sessions.retain(|node, (addr, session)| {
                let unchanged = heads.get(node) == Some(addr);
                if !unchanged {
                    session.abort();
                }
                unchanged
            });
            for (node, addr) in heads {
                sessions.entry(node).or_insert_with(|| {
                    let session = tasks.spawn(self.clone().session_loop(node, addr.clone()));
                    (addr, session)
                });
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Keeps a session with one head, with exponential backoff between attempts to connect.
    async fn session_loop(self: Arc<Self>, node: NodeId, addr: String) {
        let mut failures: u32 = 1;
        let mut last_error = String::new();
        loop {
            let started = tokio::time::Instant::now();
            match session::run(&self, node, &addr).await {
                Ok(()) => {}
                Err(session::SessionError::StateDb(error)) => {
                    let _ = self.failed.try_send(error);
                    return;
                }
                // A newer head has the address: the cluster may have been restored there.
                Err(session::SessionError::Transport(TransportError::WrongNode {
                    addr,
                    found,
                    ..
                })) if found > node && !self.heads.borrow().contains_key(&found) => {
                    self.update_heads(&[HeadAddr { node: found, addr }], false);
                }
                Err(session::SessionError::Transport(error)) => {
                    if let TransportError::OwnExpired { .. } | TransportError::Untrusted { .. } =
                        error
                    {
                        self.endpoint.request_renewal();
                    }
                    let is_unreachable = matches!(
                        error,
                        TransportError::Unreachable { .. } | TransportError::PeerExpired { .. }
                    );
                    let reason = error.to_string();
                    let refusal = error.refusal();
                    if refusal == Some(Refusal::DuplicateNode) {
                        return self.is_duplicate.notify_one();
                    }
                    // A machine that was cloned with its memory has the same instance.
                    if refusal == Some(Refusal::SessionReplaced)
                        && let Ok(instance) = getrandom::u64()
                    {
                        self.instance.store(instance, Ordering::Relaxed);
                    }
                    if reason != last_error && refusal == Some(Refusal::NodeRemoved) {
                        let hint = "join again with an empty data directory";
                        tracing::error!(
                            head = %node, reason, hint, "node removed from the cluster"
                        );
                    } else if reason != last_error && refusal == Some(Refusal::IncompatibleRelease)
                    {
                        tracing::error!(head = %node, reason, "incompatible releases");
                    } else if reason != last_error && is_unreachable {
                        let hint = "if no head is at its address any more: goagent reconnect";
                        tracing::warn!(head = %node, addr, reason, hint, "cannot reach a head");
                    } else {
                        tracing::debug!(head = %node, addr, reason, "session ended");
                    }
                    last_error = reason;
                }
            }
            let was_stable = started.elapsed() > RECONNECT_BACKOFF.max;
            failures = if was_stable {
                1
            } else {
                failures.saturating_add(1)
            };
            tokio::time::sleep(RECONNECT_BACKOFF.delay(failures)).await;
        }
    }

    /// See [`crate::Runner::give_back_prefetched`].
    pub async fn give_back_prefetched(&self) {
        self.runner.give_back_prefetched().await;
    }

    /// See [`crate::Runner::detach`].
    pub async fn detach(&self) {
        self.runner.detach().await;
    }

    /// Waits until no attempt is running whose lease has expired.
    pub async fn wait_expired_stopped(&self) {
        if !self.lease.is_valid() {
            self.runner.wait_requeueable_removed().await;
        }
    }

    /// Stops attempts that may be requeued whenever the lease expires. Never returns, and must run
    /// independently of the sessions.
    pub async fn enforce_lease(self: Arc<Self>) {
        loop {
            self.lease.wait_expired().await;
            let count = self.runner.stop_on_lease_expiry();
            if count > 0 {
                tracing::warn!(
                    count,
                    "lease expired, stopping attempts that may be requeued"
                );
            }
            self.lease.wait_renewed().await;
        }
    }
}

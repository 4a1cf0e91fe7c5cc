//! Refuses a copy of a node, such as a cloned virtual machine. Both would run all its attempts.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::NodeId;
use tokio::time::{Instant, timeout};
use transport::Connection;
use transport::Refusal;
use transport::limits::IDLE_TIMEOUT;

use super::{LeaderStatus, Session, Sessions};

/// How long a refused copy is reported.
const REPORT_TIME: Duration = Duration::from_secs(3_600);

/// The last refused copy of each node.
#[derive(Default)]
pub(crate) struct Duplicates(Mutex<BTreeMap<NodeId, Duplicate>>);

#[derive(Clone, Copy)]
pub(crate) struct Duplicate {
    pub(crate) address: IpAddr,
    /// Its instance, and the session that was alive beside it.
    instance: u64,
    session: u64,
    at: Instant,
}

impl Duplicates {
    pub(crate) fn recent(&self) -> MutexGuard<'_, BTreeMap<NodeId, Duplicate>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, duplicate| duplicate.at.elapsed() < REPORT_TIME);
        all
    }
}

impl Sessions {
    /// Returns true if a connection may open the session of its node. Otherwise it is closed.
    pub(super) async fn admit(
        &self,
        node: NodeId,
        instance: u64,
        connection: &Connection,
        status: &dyn LeaderStatus,
    ) -> bool {
        // A clone of the memory has the same instance.
        let is_other = |known: &Session| {
            let has_moved = known.connection.remote_addr().ip() != connection.remote_addr().ip();
            known.instance != instance || has_moved
        };
        while let Some(current) = self.get(node)
            && is_other(&current)
            && current.connection.is_open()
        {
            let known = self.duplicates.recent().get(&node).copied();
            let is_known =
                known.is_some_and(|copy| (copy.instance, copy.session) == (instance, current.id));
            if !is_known && !is_alive(&current.connection).await {
                continue;
            }
            let duplicate = Duplicate {
                address: connection.remote_addr().ip().to_canonical(),
                instance,
                session: current.id,
                at: Instant::now(),
            };
            if !is_known {
                tracing::warn!(%node, address = %duplicate.address, "refused a copy of a node");
            }
            self.duplicates.recent().insert(node, duplicate);
            // Heads may have chosen different copies, so only the leader stops one for good.
            let reason = status
                .leader_lease()
                .map(|_| Refusal::DuplicateNode.phrase());
            connection.close(reason.unwrap_or(Refusal::SessionExists.phrase()));
            return false;
        }
        connection.is_open()
    }
}

/// True if the peer still sends after the last packets of a stopped machine would have arrived.
async fn is_alive(connection: &Connection) -> bool {
    let _ = timeout(IDLE_TIMEOUT, connection.closed()).await;
    let received = connection.received_datagrams();
    let _ = timeout(IDLE_TIMEOUT, connection.closed()).await;
    connection.is_open() && connection.received_datagrams() > received
}

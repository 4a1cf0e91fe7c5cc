//! Accepts incoming connections: runs handshakes and checks the client's certificate.
//!
//! One lock guards both the set of removed nodes and the list of open connections. Otherwise a
//! removed node could connect between the two updates.

use std::collections::{HashSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::nodes::NodeRole;
use model::{ClusterId, NodeId};
use tokio::sync::mpsc;

use super::connection::{self, Connection, FORBIDDEN, WeakConnection};
use super::handshakes::{self, Handshakes};
use crate::error::{Refusal, TransportError};
use crate::limits;
use crate::protocol::Protocol;
use crate::tls::{self, Peer};

const NODE_REMOVED: &str = Refusal::NodeRemoved.phrase();
const CA_REPLACED: &str = "the CA of the cluster was replaced";
/// Minimum number of connections before closed ones are removed from the list.
const SWEEP_MIN: usize = 64;

/// Accepts connections and closes those of removed nodes.
pub(super) struct Acceptor {
    cluster: ClusterId,
    connections: Mutex<Connections>,
}

#[derive(Default)]
struct Connections {
    removed: HashSet<NodeId>,
    /// How often the trusted CA was replaced.
    epoch: u64,
    /// Connections of nodes, including closed ones that are not yet removed.
    open: Vec<WeakConnection>,
    /// Length of `open` at which closed connections are removed next.
    sweep_at: usize,
    /// Connections of joining nodes with their network, oldest first.
    joining: VecDeque<(IpAddr, WeakConnection)>,
}

impl Connections {
    /// Removes closed connections whenever the list has doubled, in amortized constant time.
    fn sweep(&mut self) {
        if self.open.len() >= self.sweep_at {
            self.open.retain(WeakConnection::is_open);
            self.sweep_at = 2 * self.open.len() + SWEEP_MIN;
        }
    }

    /// Adds a join connection. At the limit it closes the oldest, so idle clients cannot block
    /// others.
    fn add_joining(&mut self, connection: &Connection) {
        self.joining.retain(|(_, open)| open.is_open());
        let network = handshakes::network(connection.remote_addr().ip());
        let evicted = handshakes::eviction_index(
            self.joining.iter().map(|(from, _)| *from),
            network,
            limits::JOINS_PER_NETWORK_MAX,
            limits::JOINS_MAX,
        );
        let evicted = evicted.and_then(|index| self.joining.remove(index));
        if let Some(oldest) = evicted.and_then(|(_, oldest)| oldest.upgrade()) {
            oldest.close("too many concurrent joins");
        }
        let new = (network, connection.downgrade());
        self.joining.push_back(new);
    }
}

impl Acceptor {
    pub(super) fn new(cluster: ClusterId) -> Acceptor {
        Acceptor {
            cluster,
            connections: Mutex::default(),
        }
    }

    fn connections(&self) -> MutexGuard<'_, Connections> {
        (self.connections.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Identifies the CA that is trusted now. Read it before a handshake begins.
    pub(super) fn epoch(&self) -> u64 {
        self.connections().epoch
    }

    /// Closes the connections of all nodes, because they were verified with a CA that is no longer
    /// trusted.
    pub(super) fn end_epoch(&self) {
        let mut connections = self.connections();
        connections.epoch += 1;
        for connection in connections.open.drain(..).filter_map(|open| open.upgrade()) {
            connection.close(CA_REPLACED);
        }
    }

    /// Registers a connection, or closes it if its node was removed, or if the CA was replaced
    /// during its handshake.
    pub(super) fn register(
        &self,
        connection: &Connection,
        epoch: u64,
    ) -> Result<(), TransportError> {
        let mut connections = self.connections();
        let Some(peer) = connection.peer() else {
            connections.add_joining(connection);
            return Ok(());
        };
        if connections.removed.contains(&peer.node) {
            connection.forbid(NODE_REMOVED);
            return Err(TransportError::Forbidden(NODE_REMOVED.into()));
        }
        if epoch != connections.epoch {
            connection.close(CA_REPLACED);
            return Err(TransportError::Closed(CA_REPLACED.into()));
        }
        connections.sweep();
        connections.open.push(connection.downgrade());
        Ok(())
    }

    pub(super) fn revoke(&self, nodes: HashSet<NodeId>) {
        let mut connections = self.connections();
        connections.removed = nodes;
        connections.open.retain(WeakConnection::is_open);
        for connection in connections.open.iter().filter_map(WeakConnection::upgrade) {
            let node = connection.peer().map(|peer| peer.node);
            if node.is_some_and(|node| connections.removed.contains(&node)) {
                connection.forbid(NODE_REMOVED);
            }
        }
    }

    /// Runs the handshake with one client.
    async fn handshake(&self, incoming: quinn::Incoming, epoch: u64) -> Option<Connection> {
        let from = incoming.remote_address();
        let handshake = tokio::time::timeout(limits::HANDSHAKE_TIMEOUT, incoming).await;
        let quic = match handshake {
            Ok(Ok(quic)) => quic,
            Ok(Err(error)) => {
                tracing::debug!(%from, %error, "handshake failed");
                return None;
            }
            Err(_) => {
                tracing::debug!(%from, "handshake timed out");
                return None;
            }
        };
        let accepted = self.check(&quic).and_then(|(protocol, peer)| {
            if peer.is_some() {
                connection::raise_limits(&quic, protocol);
            }
            let connection = Connection::new(quic.clone(), protocol, peer);
            self.register(&connection, epoch).map(|()| connection)
        });
        match accepted {
            Ok(connection) => Some(connection),
            Err(error) => {
                // The daemon limits the rate of this target.
                tracing::warn!(target: "activity", %from, %error, "connection rejected");
                // If it is already closed, the first reason stays.
                quic.close(FORBIDDEN.into(), close_reason(&error).as_bytes());
                None
            }
        }
    }

    /// Returns the negotiated protocol and the client's identity, or why the client is rejected.
    fn check(&self, quic: &quinn::Connection) -> Result<(Protocol, Option<Peer>), TransportError> {
        let forbidden = |reason: &str| Err(TransportError::Forbidden(reason.into()));
        let Some((protocol, _)) = connection::negotiated(quic) else {
            return forbidden("no ALPN protocol was negotiated");
        };
        let peer = match connection::certificate(quic) {
            None => None,
            Some(certificate) => match tls::peer_from_certificate(&certificate) {
                Some((peer, cluster)) if cluster == self.cluster => Some(peer),
                Some(_) | None => return forbidden("not a node certificate of this cluster"),
            },
        };
        match (protocol, peer.map(|peer| peer.role)) {
            (Protocol::Raft, Some(NodeRole::Worker)) => {
                forbidden("a worker certificate is not allowed for Raft")
            }
            (
                Protocol::Data
                | Protocol::Images
                | Protocol::Raft
                | Protocol::Uploads
                | Protocol::Calls
                | Protocol::Worker,
                None,
            ) => forbidden("a node certificate is required"),
            (Protocol::Raft, Some(NodeRole::Head))
            | (
                Protocol::Images | Protocol::Uploads | Protocol::Calls,
                Some(NodeRole::Head | NodeRole::Worker),
            )
            | (Protocol::Worker | Protocol::Data, Some(NodeRole::Head | NodeRole::Worker)) => {
                Ok((protocol, peer))
            }
            // A node joins without its certificate, even if it had one before.
            (Protocol::Join | Protocol::Renew, None) => Ok((protocol, None)),
            (Protocol::Join | Protocol::Renew, Some(NodeRole::Head | NodeRole::Worker)) => {
                forbidden("the node is already in the cluster: join without a certificate")
            }
        }
    }
}

/// Accepts connections until the endpoint is closed, with a limited number of concurrent
/// handshakes.
pub(super) async fn accept_loop(
    acceptor: Arc<Acceptor>,
    quic: quinn::Endpoint,
    sender: mpsc::Sender<Connection>,
) {
    let mut handshakes = Handshakes::default();
    while let Some(incoming) = quic.accept().await {
        if handshakes.need_validation() && !incoming.remote_address_validated() {
            // On an error, the connection attempt is dropped and thereby refused.
            let _ = incoming.retry();
            continue;
        }
        let epoch = acceptor.epoch();
        let (acceptor, sender) = (acceptor.clone(), sender.clone());
        handshakes.spawn(incoming.remote_address(), async move {
            if let Some(connection) = acceptor.handshake(incoming, epoch).await {
                // An error means that the endpoint was dropped; the connection is dropped too.
                let _ = sender.send(connection).await;
            }
        });
    }
}

fn close_reason(error: &TransportError) -> String {
    match error {
        TransportError::Forbidden(reason) => reason.clone(),
        other => other.to_string(),
    }
}

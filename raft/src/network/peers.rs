//! Connections to the other heads: one per peer, opened on demand and shared by all requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::NodeId;
use model::cluster::recovery::Fence;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::{Connection, Endpoint, Protocol, TransportError};

use super::message::{PeerHello, PeerHelloAck, Request};
use crate::RaftStatus;
use crate::env::Env;
use crate::error::RaftError;
use crate::limits;
use crate::log_store::LogStore;
use crate::snapshot::Snapshots;
use crate::state_machine::StateMachine;

/// Priority of a stream; higher values are sent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Priority {
    Snapshot = -1,
    Append = 0,
    Request = 1,
    Heartbeat = 2,
}

/// Why a request failed.
#[derive(Debug)]
pub(crate) enum RpcError {
    /// The request was not sent.
    NotSent(TransportError),
    /// The request may have been received.
    NoResponse(TransportError),
}

pub(crate) struct Peers {
    endpoint: Arc<Endpoint>,
    log: LogStore,
    state_machine: StateMachine,
    links: Mutex<BTreeMap<u64, Link>>,
    /// The newest cluster version that each head supports, as of its last connection.
    versions: Mutex<BTreeMap<u64, u8>>,
    /// The addresses in the membership. openraft keeps its clients when one changes.
    member_addresses: watch::Sender<BTreeMap<NodeId, String>>,
    /// The addresses that heads have reported themselves, which take precedence.
    pub(crate) reported_addresses: watch::Sender<BTreeMap<NodeId, String>>,
    failed: watch::Sender<Option<RaftError>>,
    tasks: TaskTracker,
    /// The runtime of the raft node: connections belong to it, whichever runtime requests them.
    runtime: tokio::runtime::Handle,
    cancel: CancellationToken,
}

type ConnectResult = Option<Result<Connection, TransportError>>;

/// State of the connection to one peer.
enum Link {
    Connecting(watch::Receiver<ConnectResult>),
    Open(Connection),
}

impl Peers {
    pub(crate) fn new(
        endpoint: Arc<Endpoint>,
        log: LogStore,
        state_machine: StateMachine,
        failed: watch::Sender<Option<RaftError>>,
        tasks: TaskTracker,
        cancel: CancellationToken,
    ) -> Arc<Peers> {
        let links = Mutex::new(BTreeMap::new());
        Arc::new(Peers {
            endpoint,
            log,
            state_machine,
            links,
            versions: Mutex::default(),
            member_addresses: watch::Sender::default(),
            reported_addresses: watch::Sender::default(),
            failed,
            tasks,
            runtime: tokio::runtime::Handle::current(),
            cancel,
        })
    }

    /// The snapshots of this head.
    pub(crate) fn snapshots(&self) -> &Snapshots {
        self.state_machine.snapshots()
    }

    pub(crate) fn env(&self) -> &Env {
        self.log.env()
    }

    /// Returns a connection to a head. Connecting continues in the background after the timeout.
    pub(crate) async fn connection(
        self: &Arc<Self>,
        node: u64,
        addr: &str,
        timeout: Duration,
    ) -> Result<Connection, TransportError> {
        let mut connecting = match self.link(node, addr) {
            Link::Open(connection) => return Ok(connection),
            Link::Connecting(connecting) => connecting,
        };
        let timed_out = || TransportError::Unreachable {
            addr: addr.into(),
            reason: "still connecting".into(),
        };
        let result = tokio::time::timeout(timeout, connecting.wait_for(Option::is_some)).await;
        match result {
            Ok(Ok(result)) => result.clone().unwrap_or_else(|| Err(timed_out())),
            Ok(Err(_)) | Err(_) => Err(timed_out()),
        }
    }

    /// Keeps a connection to every other member open, so that votes and forwarded commands do not
    /// wait for a handshake. Runs until cancelled.
    pub(crate) async fn maintain(
        self: Arc<Self>,
        me: NodeId,
        mut status: watch::Receiver<RaftStatus>,
    ) {
        loop {
            let members = status.borrow_and_update().members.clone();
            let addresses = members
                .iter()
                .map(|member| (member.node, member.addr.clone()));
            self.member_addresses.send_replace(addresses.collect());
            for member in members.iter().filter(|member| member.node != me) {
                drop(self.link(member.node.0, &member.addr));
            }
            tokio::select! {
                changed = status.changed() => if changed.is_err() {
                    return;
                },
                () = tokio::time::sleep(limits::RECONNECT_INTERVAL) => {}
                () = self.cancel.cancelled() => return,
            }
        }
    }

    /// Returns the existing connection, or starts a new one in the background.
    fn link(self: &Arc<Self>, node: u64, addr: &str) -> Link {
        let mut links = self.lock();
        match links.get(&node) {
            Some(Link::Open(connection)) if connection.is_open() => {
                return Link::Open(connection.clone());
            }
            // A closed channel without a result means that the connecting task panicked.
            Some(Link::Connecting(connecting))
                if connecting.borrow().is_none() && connecting.has_changed().is_ok() =>
            {
                return Link::Connecting(connecting.clone());
            }
            Some(Link::Open(_) | Link::Connecting(_)) | None => {}
        }
        let (result_tx, connecting) = watch::channel(None);
        links.insert(node, Link::Connecting(connecting.clone()));
        let mut known = [&self.reported_addresses, &self.member_addresses].into_iter();
        let latest = known.find_map(|known| known.borrow().get(&NodeId(node)).cloned());
        let (peers, addr) = (self.clone(), latest.unwrap_or_else(|| addr.into()));
        let dial = async move {
            let result = tokio::select! {
                result = tokio::time::timeout(limits::CONNECT_TIMEOUT, peers.dial(node, &addr)) => {
                    let timed_out =
                        || TransportError::Unreachable { addr, reason: "timed out".into() };
                    result.unwrap_or_else(|_| Err(timed_out()))
                }
                () = peers.cancel.cancelled() => {
                    Err(TransportError::Closed("shutting down".into()))
                }
            };
            if let Ok(connection) = &result {
                peers.lock().insert(node, Link::Open(connection.clone()));
            }
            result_tx.send_replace(Some(result));
        };
        self.tasks.spawn_on(dial, &self.runtime);
        Link::Connecting(connecting)
    }

    async fn dial(&self, node: u64, addr: &str) -> Result<Connection, TransportError> {
        let expect = Some(NodeId(node));
        let connection = self.endpoint.connect(addr, expect, Protocol::Raft).await?;
        let owner = self.log.owner();
        let hello = PeerHello {
            node: owner.node,
            incarnation: owner.incarnation,
            known: self.log.known_incarnation(node),
        };
        let mut stream = connection.open().await?;
        stream.sender.set_priority(Priority::Heartbeat as i32)?;
        stream.sender.send(&Request::Hello(hello)).await?;
        stream.sender.finish()?;
        match stream.receiver.receive::<PeerHelloAck>().await? {
            Some(PeerHelloAck::Accepted {
                incarnation,
                version,
            }) => {
                self.versions().insert(node, version);
                let known = self.log.is_known_incarnation(node, incarnation).await;
                match known {
                    Ok(true) => Ok(connection),
                    Ok(false) => {
                        tracing::error!(node, "peer has a replaced data directory, ignoring it");
                        Err(TransportError::Forbidden(format!(
                            "node {node} has a replaced data directory"
                        )))
                    }
                    Err(error) => Err(TransportError::Closed(error.to_string())),
                }
            }
            Some(PeerHelloAck::IdentityConflict) => {
                let error = RaftError::IdentityConflict {
                    node: NodeId(owner.node),
                };
                tracing::error!(%error, "rejected by node {node}");
                error.report(&self.failed);
                Err(TransportError::Forbidden(
                    "this head has a replaced data directory".into(),
                ))
            }
            Some(PeerHelloAck::Fenced(fence)) => {
                self.obey(NodeId(node), fence);
                Err(TransportError::Forbidden("this head is fenced".into()))
            }
            None => Err(TransportError::Closed("no response to hello".into())),
        }
    }

    /// Stops this head if the fence that `sender` has sent excludes it, and is valid.
    pub(crate) fn obey(&self, sender: NodeId, fence: Fence) {
        if !fence.excludes(NodeId(self.log.owner().node)) {
            return;
        }
        let (view, now) = (self.state_machine.view(), self.env().now());
        match crate::node::fence::check(&view.state, view.index, now, sender, fence) {
            Ok(()) => RaftError::Fenced(fence).report(&self.failed),
            Err(reason) => tracing::warn!(%sender, reason, "ignored the fence of another head"),
        }
    }

    /// Sends a request and waits for the response. The timeout starts when the request is sent.
    pub(crate) async fn call<T: DeserializeOwned>(
        self: &Arc<Self>,
        node: u64,
        addr: &str,
        priority: Priority,
        request: &Request,
        timeout: Duration,
    ) -> Result<T, RpcError> {
        let send_deadline = tokio::time::Instant::now() + timeout.min(limits::STREAM_TIMEOUT);
        let connection = self.connection(node, addr, timeout).await;
        let connection = connection.map_err(RpcError::NotSent)?;
        let open = tokio::time::timeout_at(send_deadline, connection.open()).await;
        let timed_out = || TransportError::Closed("request timed out".into());
        let mut stream = match open {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Err(RpcError::NotSent(error)),
            Err(_) => return Err(RpcError::NotSent(timed_out())),
        };
        let response = async {
            stream.sender.set_priority(priority as i32)?;
            stream.sender.send(request).await?;
            stream.sender.finish()?;
            let response = stream.receiver.receive::<T>().await?;
            response.ok_or_else(|| TransportError::Closed("no response".into()))
        };
        // A new timeout, so that time spent connecting does not count.
        match tokio::time::timeout(timeout, response).await {
            Ok(result) => result.map_err(RpcError::NoResponse),
            Err(_) => Err(RpcError::NoResponse(timed_out())),
        }
    }

    /// The newest cluster version that a head supports; `None` while it is not connected.
    pub(crate) fn version(&self, node: u64) -> Option<u8> {
        let connected = matches!(self.lock().get(&node), Some(Link::Open(c)) if c.is_open());
        connected.then(|| self.versions().get(&node).copied())?
    }

    /// Fails if a head could not read a snapshot of the state.
    pub(crate) async fn check_reads_state(
        self: &Arc<Self>,
        node: u64,
        addr: &str,
    ) -> Result<(), TransportError> {
        let connection = self.connection(node, addr, limits::CONNECT_TIMEOUT).await?;
        let supported = connection.version();
        let needed = self.state_machine.view().state.meta().version;
        if supported < needed {
            return Err(TransportError::PeerOutdated { needed, supported });
        }
        Ok(())
    }

    /// True if there is an open connection to a head.
    pub(crate) fn is_connected(&self, node: u64) -> bool {
        matches!(self.lock().get(&node), Some(Link::Open(connection)) if connection.is_open())
    }

    fn versions(&self) -> MutexGuard<'_, BTreeMap<u64, u8>> {
        self.versions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Link>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes all connections.
    pub(crate) fn close(&self) {
        for link in std::mem::take(&mut *self.lock()).into_values() {
            match link {
                Link::Open(connection) => connection.close("shutting down"),
                Link::Connecting(_) => {}
            }
        }
    }

    /// The number of datagrams received on each open connection, by node.
    pub(crate) fn received_datagrams(&self) -> BTreeMap<u64, u64> {
        let links = self.lock();
        let open = links.iter().filter_map(|(node, link)| match link {
            Link::Open(connection) => Some((*node, connection.received_datagrams())),
            Link::Connecting(_) => None,
        });
        open.collect()
    }

    /// Closes the connection to a head; the next request opens a new one.
    pub(crate) fn disconnect(&self, node: u64, reason: &str) {
        let mut links = self.lock();
        if let Some(Link::Open(connection)) = links.get(&node) {
            connection.close(reason);
            links.remove(&node);
        }
    }
}

impl RpcError {
    pub(crate) fn into_inner(self) -> TransportError {
        match self {
            RpcError::NotSent(error) | RpcError::NoResponse(error) => error,
        }
    }
}

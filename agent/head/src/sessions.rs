//! Sessions of a head with workers: who is connected, the last heartbeat of each node, and the
//! attempts that each is known to have.
//!
//! A session ends with its connection, and a node that reconnects replaces its session. Sessions
//! make no decisions; the leader loops read them and send through them.

mod changes;
mod data_connection;
mod duplicates;
mod secrets;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::update_inbox::UpdateInbox;
use agent_core::worker_view::{Acks, WorkerView};
use agent_core::{activity, clock};
use model::cluster::certificate::{CertificateProfile, NodeCertificate};
use model::files::disk_usage::DiskUsage;
use model::jobs::assignment::StatusUpdate;
use model::nodes::{NodeInfo, NodeRole};
use model::text::truncated;
use model::unit::Millis;
use model::{NodeId, State, Timestamp};
use tokio::sync::{mpsc, watch};
use transport::message::{
    DiskSpace, HeadAddr, HeartbeatAck, LeaderLease, NodeWarnings, SecretRequest, SecretResponse,
    ToHead, ToWorker, WorkerCommand,
};
use transport::{Connection, FrameReceiver, Protocol, Refusal, TransportError};

pub use changes::ChangedNodes;
use changes::Subscribers;
use data_connection::DataConnection;
use duplicates::Duplicates;
use secrets::serve_secrets;
use streams::{open, write};

/// Maximum number of commands queued for a slow worker; beyond it the session is closed.
const OUTGOING_CAPACITY: usize = 1_024;
/// Timeout for a connected node to open its session, and for one secret request.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// What a head reports about itself in heartbeat responses.
pub trait LeaderStatus: Send + Sync {
    /// The lease that this head may grant; `None` unless it is leader with a recent quorum.
    fn leader_lease(&self) -> Option<LeaderLease>;
    /// The time of this head.
    fn now(&self) -> Timestamp {
        clock::now()
    }
    /// Heartbeat interval for workers.
    fn heartbeat(&self) -> Millis;
    /// When workers report idle attempts.
    fn idle_policy(&self) -> model::jobs::idle::IdlePolicy;
    /// The idle timeout of apps.
    fn app_idle_timeout(&self) -> model::Millis;
    /// The certificate that nodes should have.
    fn certificate(&self) -> CertificateProfile;
    /// The cluster version; `None` until this head has received the state.
    fn cluster_version(&self) -> Option<u8>;
    /// Addresses of the heads.
    fn heads(&self) -> Vec<HeadAddr>;
    /// Handles a request for an attempt's secrets by the node that it is assigned to.
    fn secrets(&self, node: NodeId, request: SecretRequest) -> SecretResponse;
}

/// All sessions of this head.
pub struct Sessions {
    open: Mutex<BTreeMap<NodeId, Arc<Session>>>,
    changed: Subscribers,
    /// Notified when a worker has sent status updates.
    updates_received: Subscribers,
    opened: AtomicU64,
    /// Time of the last message of each node. Outlives the session, as the node's lease does.
    last_heartbeats: Mutex<BTreeMap<NodeId, Arc<AtomicU64>>>,
    /// Nodes that are about to be marked as down: they get no lease and no commands.
    suspended: Mutex<BTreeSet<NodeId>>,
    pub(crate) duplicates: Duplicates,
    /// The addresses that connected heads report. The state has them only once a quorum has
    /// committed them, for which the heads must reach each other.
    pub head_addresses: watch::Sender<BTreeMap<NodeId, String>>,
}

/// Session with one worker.
pub struct Session {
    /// The node.
    pub node: NodeId,
    /// Info that the node has sent.
    pub info: NodeInfo,
    /// The connection of the session. Requests about attempts use [`Session::open_stream`].
    pub connection: Connection,
    data: DataConnection,
    id: u64,
    instance: u64,
    warnings: watch::Sender<Option<NodeWarnings>>,
    outgoing: mpsc::Sender<ToWorker>,
    /// Response to the latest heartbeat. It covers earlier ones, and is sent before any command.
    heartbeat_ack: watch::Sender<Option<HeartbeatAck>>,
    inbox: Mutex<UpdateInbox>,
    last_heartbeat: Arc<AtomicU64>,
    view: Mutex<WorkerView>,
    condition: Mutex<Option<String>>,
    disk_usage: Mutex<Option<Arc<DiskUsage>>>,
    certificate: watch::Sender<Option<NodeCertificate>>,
}

impl Sessions {
    /// Creates an empty set of sessions.
    pub fn new() -> Arc<Sessions> {
        Arc::new(Sessions {
            open: Mutex::default(),
            changed: Subscribers::default(),
            updates_received: Subscribers::default(),
            opened: AtomicU64::new(0),
            last_heartbeats: Mutex::default(),
            suspended: Mutex::default(),
            duplicates: Duplicates::default(),
            head_addresses: watch::Sender::default(),
        })
    }

    /// Serves one worker's connection until it closes.
    pub async fn serve(self: Arc<Self>, connection: Connection, status: Arc<dyn LeaderStatus>) {
        let Some(peer) = connection.peer() else {
            return;
        };
        if connection.protocol() == Protocol::Data {
            return match self.get(peer.node) {
                Some(session) => session.serve_data(connection).await,
                None => connection.close("the node has no session"),
            };
        }
        let opened = tokio::time::timeout(OPEN_TIMEOUT, open(&connection)).await;
        let Ok(Ok((hello, sender, receiver))) = opened else {
            connection.close("no session opened");
            return;
        };
        let mut info = hello.info;
        if let Some(reason) = refusal(&info, status.cluster_version()) {
            tracing::warn!(node = peer.node.0, reason, "rejected a session");
            connection.close(&reason);
            return;
        }
        if !self
            .admit(peer.node, hello.instance, &connection, &*status)
            .await
        {
            return;
        }
        if peer.role == NodeRole::Worker {
            // Only heads accept connections.
            (info.peer_addr, info.api_addr) = (String::new(), String::new());
            info.ssh_addr.clear();
        }
        let (outgoing, commands) = mpsc::channel(OUTGOING_CAPACITY);
        let (heartbeat_ack, acks) = watch::channel(None);
        let last_heartbeat = self.heartbeats().entry(peer.node).or_default().clone();
        last_heartbeat.fetch_max(clock::monotonic().0, Ordering::Relaxed);
        let session = Arc::new(Session {
            node: peer.node,
            info,
            connection: connection.clone(),
            data: DataConnection::default(),
            id: self.opened.fetch_add(1, Ordering::Relaxed),
            instance: hello.instance,
            warnings: watch::Sender::new(None),
            outgoing,
            heartbeat_ack,
            inbox: Mutex::default(),
            last_heartbeat,
            view: Mutex::default(),
            condition: Mutex::default(),
            disk_usage: Mutex::default(),
            certificate: watch::Sender::new(None),
        });
        self.insert(session.clone());
        let result = tokio::select! {
            result = write(sender, commands, acks) => result,
            result = self.read(&session, receiver, status.clone()) => result,
            result = serve_secrets(&session, status) => result,
        };
        if let Err(error) = result {
            let reason = truncated(error.to_string());
            tracing::info!(node = session.node.0, reason, "session ended");
        }
        self.remove(&session);
        connection.close("session ended");
    }

    /// Records the address at which a head listens now.
    pub fn set_head_address(&self, node: NodeId, addr: &str) {
        self.head_addresses
            .send_modify(|known| drop(known.insert(node, addr.into())));
    }

    /// The heads, at their latest addresses.
    fn heads(&self, status: &dyn LeaderStatus) -> Vec<HeadAddr> {
        let mut heads = status.heads();
        let reported = self.head_addresses.borrow();
        for head in &mut heads {
            if let Some(addr) = reported.get(&head.node) {
                head.addr.clone_from(addr);
            }
        }
        heads
    }

    fn insert(&self, session: Arc<Session>) {
        let node = session.node;
        if !session.info.peer_addr.is_empty() {
            self.set_head_address(node, &session.info.peer_addr);
        }
        let previous = self.sessions().insert(node, session);
        if let Some(previous) = previous {
            previous.connection.close(Refusal::SessionReplaced.phrase());
        }
        self.changed.notify(node);
    }

    fn remove(&self, session: &Session) {
        let mut sessions = self.sessions();
        let same = sessions
            .get(&session.node)
            .is_some_and(|current| current.id == session.id);
        if same {
            sessions.remove(&session.node);
            (self.head_addresses).send_if_modified(|known| known.remove(&session.node).is_some());
        }
        drop(sessions);
        self.changed.notify(session.node);
    }

    fn sessions(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Session>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn heartbeats(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<AtomicU64>>> {
        self.last_heartbeats
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns [`Session::last_heartbeat`] of each node, also if its session has closed.
    pub fn last_heartbeats(&self) -> Vec<(NodeId, Millis)> {
        self.heartbeats()
            .iter()
            .map(|(node, time)| (*node, Millis(time.load(Ordering::Relaxed))))
            .collect()
    }

    /// Returns the nodes with an open session.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.sessions().keys().copied().collect()
    }

    /// Returns the number of open sessions.
    pub fn count(&self) -> usize {
        self.sessions().len()
    }

    /// Returns a node's session.
    pub fn get(&self, node: NodeId) -> Option<Arc<Session>> {
        self.sessions().get(&node).cloned()
    }

    /// Replaces the set of nodes that get no lease and no commands. A heartbeat received before
    /// this call may still be answered with a lease.
    pub fn suspend_leases(&self, nodes: Vec<NodeId>) {
        let mut suspended = self
            .suspended
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let previous = std::mem::replace(&mut *suspended, nodes.into_iter().collect());
        drop(suspended);
        for node in previous {
            self.changed.notify(node);
        }
    }

    /// True if the node gets no lease and no commands.
    pub fn lease_suspended(&self, node: NodeId) -> bool {
        let suspended = self
            .suspended
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        suspended.contains(&node)
    }

    /// Subscribes to the nodes that send status updates. It begins with all open sessions.
    pub fn updates(&self) -> Arc<ChangedNodes> {
        self.subscribe(&self.updates_received)
    }

    /// Subscribes to the nodes whose session opens, closes, reports attempts, condition or disk
    /// usage, or whose lease is no longer suspended. It begins with all open sessions.
    pub fn changes(&self) -> Arc<ChangedNodes> {
        self.subscribe(&self.changed)
    }

    fn subscribe(&self, subscribers: &Subscribers) -> Arc<ChangedNodes> {
        let reader = subscribers.subscribe();
        self.nodes().into_iter().for_each(|node| reader.add(node));
        reader
    }

    async fn read(
        &self,
        session: &Session,
        mut receiver: FrameReceiver,
        status: Arc<dyn LeaderStatus>,
    ) -> Result<(), TransportError> {
        while let Some(message) = receiver.receive_authorized::<ToHead>().await? {
            session
                .last_heartbeat
                .fetch_max(clock::monotonic().0, Ordering::Relaxed);
            match message {
                ToHead::Heartbeat(number) => {
                    session.heartbeat_ack.send_replace(Some(HeartbeatAck {
                        number,
                        // Checked after `last_heartbeat` is stored, see `suspend_leases`.
                        leader: status
                            .leader_lease()
                            .filter(|_| !self.lease_suspended(session.node)),
                        heartbeat_ms: status.heartbeat().0,
                        heads: self.heads(&*status),
                        time: Some(status.now()),
                        idle: status.idle_policy(),
                        app_idle_timeout: status.app_idle_timeout(),
                        certificate: status.certificate(),
                        cluster_version: status.cluster_version(),
                    }));
                }
                ToHead::Attempts { term, attempts } => {
                    session.view().reset(term, attempts);
                    self.changed.notify(session.node);
                }
                ToHead::Condition(reason) => {
                    *session.current_condition() = reason.map(truncated);
                    self.changed.notify(session.node);
                }
                ToHead::DiskUsage(usage) => {
                    *session.current_disk_usage() = Some(Arc::new(usage.bounded()));
                    self.changed.notify(session.node);
                }
                ToHead::Certificate(certificate) => {
                    session.certificate.send_replace(Some(certificate));
                    self.changed.notify(session.node);
                }
                ToHead::Warnings(mut warnings) => {
                    warnings.degraded = warnings.degraded.map(truncated);
                    session.warnings.send_replace(Some(warnings));
                }
                ToHead::StatusUpdates(updates) => {
                    session.pending_updates().put(updates);
                    self.updates_received.notify(session.node);
                }
            }
        }
        Ok(())
    }
}

impl Session {
    /// Time of the last message from the worker, on this process's monotonic clock.
    pub fn last_heartbeat(&self) -> Millis {
        Millis(self.last_heartbeat.load(Ordering::Relaxed))
    }

    /// Why the node cannot run attempts, as last reported.
    pub fn unhealthy_reason(&self) -> Option<String> {
        self.current_condition().clone()
    }

    /// Disk usage of finished attempts on the node, as last reported.
    pub fn disk_usage(&self) -> Option<Arc<DiskUsage>> {
        self.current_disk_usage().clone()
    }

    /// The warnings of the node; `None` until it has compared the clocks.
    pub(crate) fn warnings(&self) -> Option<NodeWarnings> {
        self.warnings.borrow().clone()
    }

    /// The space on the node's own disk, or on that of a volume, as last reported.
    pub(crate) fn disk_space(&self, volume: Option<&str>) -> Option<DiskSpace> {
        let warnings = self.warnings.borrow();
        let disks = &warnings.as_ref()?.disks;
        let Some(volume) = volume else {
            return disks.own;
        };
        let (_, space) = disks.volumes.iter().find(|(name, _)| name == volume)?;
        Some(*space)
    }

    /// The certificate of the node, as last reported.
    pub fn certificate(&self) -> Option<NodeCertificate> {
        *self.certificate.borrow()
    }

    /// Removes updates that wait to be committed; see [`UpdateInbox::take`].
    pub fn take_updates(&self, updates_max: usize, bytes_max: usize) -> Vec<StatusUpdate> {
        self.pending_updates().take(updates_max, bytes_max)
    }

    fn pending_updates(&self) -> MutexGuard<'_, UpdateInbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current_disk_usage(&self) -> MutexGuard<'_, Option<Arc<DiskUsage>>> {
        self.disk_usage
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn current_condition(&self) -> MutexGuard<'_, Option<String>> {
        self.condition
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// True if the worker has reported its attempts in this term.
    pub fn is_synced(&self, term: u64) -> bool {
        self.view().is_synced(term)
    }

    /// True if the worker has reported its attempts in this term, and none is left.
    pub fn is_idle(&self, term: u64) -> bool {
        self.view().is_idle(term)
    }

    /// Sends the commands that bring the worker to the state that `read` returns.
    pub fn dispatch(&self, term: u64, read: impl FnOnce() -> Arc<State>) {
        let mut view = self.view();
        let commands = view.pending_commands(term, self.node, &read());
        for command in &commands {
            if let WorkerCommand::Assign(assignments) = command {
                let log = |it| activity::assignment("attempt assigned", Some(self.node), it);
                assignments.iter().for_each(log);
            }
        }
        self.send_commands(term, commands);
    }

    /// See [`WorkerView::lost_attempts`].
    pub fn lost_attempts(&self, term: u64, state: &State) -> Vec<StatusUpdate> {
        self.view().lost_attempts(term, self.node, state)
    }

    /// Acknowledges committed status updates.
    pub fn acknowledge(&self, term: u64, acks: Acks) {
        let mut view = self.view();
        let commands = view.acknowledge(term, acks);
        self.send_commands(term, commands);
    }

    /// Called with `view` locked, so that commands are sent in the order of the decisions. A worker
    /// that does not keep up loses its session and reports its attempts again.
    fn send_commands(&self, term: u64, commands: Vec<WorkerCommand>) {
        for command in commands {
            if !self.send(ToWorker::Command { term, command }) {
                return;
            }
        }
    }

    fn view(&self) -> MutexGuard<'_, WorkerView> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, message: ToWorker) -> bool {
        let sent = self.outgoing.try_send(message).is_ok();
        if !sent {
            self.connection
                .close("the worker is too slow: command queue full");
        }
        sent
    }
}

/// Why a node that reports this about itself gets no session.
fn refusal(info: &NodeInfo, cluster_version: Option<u8>) -> Option<String> {
    if let Some((field, message)) = info.invalid_field() {
        return Some(format!("{field}: {message}"));
    }
    let version = cluster_version?;
    let Some(reason) = info.cluster_versions.incompatibility(version) else {
        let is_raised = version >= model::format::MIXED_VERSION;
        return (!is_raised).then(|| "the leader has not raised the cluster version yet".into());
    };
    Some(format!(
        "{}: {reason}",
        Refusal::IncompatibleRelease.phrase()
    ))
}

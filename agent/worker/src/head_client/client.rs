//! State shared by the sessions with all heads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use agent_core::limit::ConcurrencyLimit;
use agent_core::session_state::{TermOrder, compare_term};
use model::NodeId;
use model::nodes::{NodeInfo, RuntimeKind};
use model::unit::Millis;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use transport::message::{Diagnostics, HeadAddr, NodeDisks};

use super::file_limits::FileLimits;
use super::free_space::FreeSpaceCache;
use crate::lease::Lease;
use crate::runner::Runner;
use crate::secrets::SecretsClient;
use crate::state_db::{StateDb, StateDbError};

/// Heartbeat interval until a head has sent the configured one.
const HEARTBEAT_INITIAL: Millis = Millis(1_000);
/// Maximum number of requests from heads that are read or answered directly at the same time.
const REQUESTS_MAX: usize = 256;
/// Maximum number of concurrent log streams, each with its own buffer.
const LOGS_MAX: usize = 256;
/// Maximum number of concurrent log streams of one user.
const LOGS_PER_USER_MAX: usize = 32;
/// Maximum number of concurrent streams of usage samples.
const USAGE_MAX: usize = 128;
/// Maximum number of concurrent streams of usage samples of one user.
const USAGE_PER_USER_MAX: usize = 16;
/// Maximum number of job sessions, each with a few descriptors and frames.
const JOB_SESSIONS_MAX: usize = 512;
/// Maximum number of job sessions of one user.
const JOB_SESSIONS_PER_USER_MAX: usize = 128;

/// Persists the heads' addresses.
pub type PersistHeads = Box<dyn Fn(&[HeadAddr]) + Send + Sync>;
/// Returns the configuration and the latest log of the daemon.
pub type ReadDiagnostics = Box<dyn Fn() -> Diagnostics + Send + Sync>;

/// State shared by the sessions with all heads.
pub struct HeadClient {
    pub(super) endpoint: Arc<transport::Endpoint>,
    pub(super) node: NodeId,
    pub(super) info: NodeInfo,
    pub(super) instance: AtomicU64,
    pub(super) degraded: Option<String>,
    pub(super) is_duplicate: Notify,
    pub(super) runner: Arc<Runner>,
    pub(super) state_db: StateDb,
    pub(super) lease: Lease,
    pub(super) term: tokio::sync::Mutex<u64>,
    pub(super) heartbeat: watch::Sender<Millis>,
    pub(super) cluster_version: watch::Sender<Option<u8>>,
    pub(super) heads: watch::Sender<BTreeMap<NodeId, String>>,
    /// The heads with which the last connection has failed.
    pub(super) unreachable: watch::Sender<BTreeSet<NodeId>>,
    pub(super) save_heads: PersistHeads,
    pub(super) diagnostics: ReadDiagnostics,
    pub(super) requests: Arc<Semaphore>,
    pub(super) secrets: Arc<SecretsClient>,
    pub(super) logs: ConcurrencyLimit,
    pub(super) usage_streams: ConcurrencyLimit,
    pub(super) files: FileLimits,
    pub(super) job_sessions: ConcurrencyLimit,
    pub(super) free_space: FreeSpaceCache,
    pub(super) disks: watch::Sender<NodeDisks>,
    pub(super) failed: mpsc::Sender<StateDbError>,
}

/// Parameters of a [`HeadClient`].
pub struct HeadClientConfig {
    /// Endpoint that connects to the heads.
    pub endpoint: Arc<transport::Endpoint>,
    /// Version, capacity and addresses of this node.
    pub info: NodeInfo,
    /// See [`transport::message::Hello::instance`].
    pub instance: u64,
    /// Why the node does not work as it is configured.
    pub degraded: Option<String>,
    /// Runner of the node's attempts.
    pub runner: Arc<Runner>,
    /// Persists the term and the lease.
    pub state_db: StateDb,
    /// The restored lease.
    pub lease: Lease,
    /// The highest Raft term seen so far.
    pub term: u64,
    /// Known addresses of the heads.
    pub heads: Vec<HeadAddr>,
    /// Persists the heads' addresses for the next start.
    pub save_heads: PersistHeads,
    /// Answers the requests of heads for diagnostics.
    pub diagnostics: ReadDiagnostics,
    /// Requests secrets over the open sessions.
    pub secrets: Arc<SecretsClient>,
    /// Receives the error when the state database fails; the process then exits.
    pub storage_errors: mpsc::Sender<StateDbError>,
}

impl HeadClient {
    /// Creates the client; [`HeadClient::run`] connects it.
    pub fn new(config: HeadClientConfig) -> Arc<HeadClient> {
        let heads = config
            .heads
            .into_iter()
            .map(|head| (head.node, head.addr))
            .collect();
        let client = Arc::new(HeadClient {
            node: config.endpoint.identity().node,
            instance: config.instance.into(),
            degraded: config.degraded,
            is_duplicate: Notify::new(),
            endpoint: config.endpoint,
            info: config.info,
            runner: config.runner,
            state_db: config.state_db,
            lease: config.lease,
            term: tokio::sync::Mutex::new(config.term),
            heartbeat: watch::Sender::new(HEARTBEAT_INITIAL),
            cluster_version: watch::Sender::new(None),
            heads: watch::Sender::new(heads),
            unreachable: watch::Sender::default(),
            save_heads: config.save_heads,
            diagnostics: config.diagnostics,
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            secrets: config.secrets,
            logs: ConcurrencyLimit::new("log streams", LOGS_MAX, LOGS_PER_USER_MAX),
            usage_streams: ConcurrencyLimit::new("usage streams", USAGE_MAX, USAGE_PER_USER_MAX),
            files: FileLimits::default(),
            job_sessions: ConcurrencyLimit::new(
                "sessions",
                JOB_SESSIONS_MAX,
                JOB_SESSIONS_PER_USER_MAX,
            ),
            free_space: FreeSpaceCache::default(),
            disks: watch::Sender::default(),
            failed: config.storage_errors,
        });
        client.update_heads(&[], false);
        client
    }

    /// Waits until the leader refuses this node because another machine runs it.
    pub async fn refused_as_duplicate(&self) {
        self.is_duplicate.notified().await;
    }

    /// What the node offers.
    pub fn info(&self) -> &NodeInfo {
        &self.info
    }

    /// Kind of the container runtime.
    pub fn runtime(&self) -> RuntimeKind {
        self.info.runtime
    }

    /// See [`Runner::has_lasting_fault`].
    pub fn has_lasting_fault(&self) -> bool {
        self.runner.has_lasting_fault()
    }

    /// True if the node has no attempts.
    pub fn is_idle(&self) -> bool {
        self.runner.attempts().is_empty()
    }

    /// Number of attempts on this node.
    pub fn attempt_count(&self) -> usize {
        self.runner.attempts().len()
    }

    /// True until the lease from the last contact with a leader has expired.
    pub fn has_lease(&self) -> bool {
        self.lease.is_valid()
    }

    /// The cluster version, once a leader has reported it.
    pub fn cluster_version(&self) -> Option<u8> {
        *self.cluster_version.borrow()
    }

    /// Updates and persists the heads' addresses. Only the leader removes heads, or replaces
    /// an address that works: others may know only those from before a recovery or a move.
    pub(super) fn update_heads(&self, heads: &[HeadAddr], is_leader: bool) {
        let changed = self.heads.send_if_modified(|current| {
            let mut new = current.clone();
            if is_leader && !heads.is_empty() {
                new.clear();
            }
            for head in heads {
                if !new.contains_key(&head.node) || self.unreachable.borrow().contains(&head.node) {
                    new.insert(head.node, head.addr.clone());
                }
            }
            self.unreachable
                .send_modify(|nodes| nodes.retain(|node| new.get(node) == current.get(node)));
            // A head may have moved, and knows best where it is.
            if let Some(own) = new
                .get_mut(&self.node)
                .filter(|_| !self.info.peer_addr.is_empty())
            {
                own.clone_from(&self.info.peer_addr);
            }
            std::mem::replace(current, new) != *current
        });
        if changed {
            let heads = self.heads.borrow().clone().into_iter();
            let heads = heads.map(|(node, addr)| HeadAddr { node, addr });
            (self.save_heads)(&heads.collect::<Vec<_>>());
        }
    }

    /// Returns false for a stale term. A newer term is persisted first.
    pub(super) async fn check_term(&self, term: u64) -> Result<bool, StateDbError> {
        let mut highest = self.term.lock().await;
        match compare_term(term, *highest) {
            TermOrder::Stale => return Ok(false),
            TermOrder::Current => {}
            TermOrder::Newer => {
                self.state_db.put_term(term).await?;
                *highest = term;
            }
        }
        Ok(true)
    }
}

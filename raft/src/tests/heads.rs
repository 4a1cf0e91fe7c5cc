//! Clusters of several heads in one process, with real connections over loopback.
//!
//! [`Heads`] starts, crashes, restarts and isolates heads. [`load`] submits jobs continuously and
//! records which were acknowledged.

mod disks;
mod history;
mod invalid_requests;
mod leadership_transfer;
mod load;
mod membership;
mod quorum;
mod versions;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::cluster::certificate::LIFETIME_DEFAULT;
use model::nodes::NodeRole;
use model::store::{CommitResult, ReplicatedStore, StoreError};
use model::{ClusterId, Command, NodeId};
use tempfile::TempDir;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use transport::tls::{Ca, NodeKey};
use transport::{Endpoint, Identity};

use super::stores;
use crate::Role;
use crate::config::Config;
use crate::error::RaftError;
use crate::failpoints::{Failpoint, Failpoints};
use crate::node::RaftNode;

pub(crate) use load::Load;

/// Timeout of every wait; reached only when a test fails.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// A running head.
pub(super) struct Head {
    pub(super) handle: RaftNode,
    endpoint: Arc<Endpoint>,
    serving: JoinHandle<()>,
    /// Makes all disk writes fail.
    frozen: Arc<AtomicBool>,
}

/// The heads of one cluster, running or not.
pub(super) struct Heads {
    ca: Ca,
    cluster: ClusterId,
    dir: TempDir,
    identities: BTreeMap<u64, Identity>,
    addrs: BTreeMap<u64, SocketAddr>,
    running: BTreeMap<u64, Head>,
    /// Configuration of every head, except for its node id, directory and failpoints.
    config: Config,
    failpoints: BTreeMap<u64, Failpoints>,
}

impl Heads {
    /// A cluster without heads.
    pub(super) fn new() -> Heads {
        let cluster = ClusterId([3; 16]);
        Heads {
            ca: Ca::create(cluster).unwrap(),
            cluster,
            dir: tempfile::tempdir().unwrap(),
            identities: BTreeMap::new(),
            addrs: BTreeMap::new(),
            running: BTreeMap::new(),
            config: Config {
                heartbeat_interval: Duration::from_millis(100),
                election_timeout_min: Duration::from_millis(500),
                election_timeout_max: Duration::from_millis(1_000),
                // That of `stores::init`, so that the leader proposes no upgrade during a test.
                cluster_version: 1,
                ..Config::default()
            },
            failpoints: BTreeMap::new(),
        }
    }

    pub(super) fn with_config(mut self, change: impl FnOnce(&mut Config)) -> Heads {
        change(&mut self.config);
        self
    }

    /// Election timeouts that outlast a stall of the host, for tests in which no leader fails.
    pub(super) fn with_stable_leader(mut self) -> Heads {
        self.config.election_timeout_min = Duration::from_secs(4);
        self.config.election_timeout_max = Duration::from_secs(5);
        self
    }

    pub(super) fn with_failpoints(mut self, node: u64, failpoints: Failpoints) -> Heads {
        self.failpoints.insert(node, failpoints);
        self
    }

    /// Starts heads 1 to `count`, makes all of them voters and initializes the cluster.
    pub(super) async fn start_all(mut self, count: u64) -> Heads {
        for node in 1..=count {
            self.start(node).await.unwrap();
        }
        let first = self.handle(1).clone();
        first.initialize(self.addr(1)).await.unwrap();
        // Bypasses the adaptive limit, which one slow commit would lower for the whole test.
        let init = stores::init();
        first.propose_as_leader(first.term(), &init).await.unwrap();
        first
            .reconcile_members(self.all(1..=count), BTreeMap::new())
            .await
            .unwrap();
        self.wait_converged().await;
        self
    }

    /// Starts a head on its data directory, existing or new.
    pub(super) async fn start(&mut self, node: u64) -> Result<(), RaftError> {
        let endpoint = self.endpoint(node).await;
        self.addrs.insert(node, endpoint.local_addr().unwrap());
        let frozen = Arc::new(AtomicBool::new(false));
        let config = Config {
            node: NodeId(node),
            dir: self.dir(node),
            failpoints: freezable(&frozen, self.failpoints.get(&node)),
            ..self.config.clone()
        };
        let handle = RaftNode::start(config, endpoint.clone()).await?;
        let serving = tokio::spawn(serve(endpoint.clone(), handle.clone()));
        let head = Head {
            handle,
            endpoint,
            serving,
            frozen,
        };
        assert!(self.running.insert(node, head).is_none());
        Ok(())
    }

    async fn endpoint(&mut self, node: u64) -> Arc<Endpoint> {
        let (ca, cluster) = (&self.ca, self.cluster);
        let identity = self.identities.entry(node).or_insert_with(|| {
            let key = NodeKey::generate().unwrap();
            let request = key.csr_pem().unwrap();
            let names = ["127.0.0.1".to_owned()];
            let cert = ca.sign(
                &request,
                NodeId(node),
                NodeRole::Head,
                &names,
                LIFETIME_DEFAULT,
            );
            Identity {
                cluster,
                node: NodeId(node),
                role: NodeRole::Head,
                cert_pem: cert.unwrap(),
                key_pem: key.pem(),
                ca_pem: ca.cert_pem(),
            }
        });
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let addr = self.addrs.get(&node).copied().unwrap_or(any_port);
        // The port of a stopped head may take a moment to be released.
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            match Endpoint::bind(addr, identity) {
                Ok(endpoint) => return Arc::new(endpoint),
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Crashes a head: the other heads are not notified, and its directory is reset to what was on
    /// disk at one moment while it ran. It acknowledges nothing after that moment.
    pub(super) async fn crash(&mut self, node: u64) {
        let dir = self.dir(node);
        self.running[&node].frozen.store(true, Ordering::Release);
        let image = tokio::task::spawn_blocking(move || stores::crash_image(&dir))
            .await
            .unwrap();
        self.kill(node).await;
        std::fs::remove_dir_all(self.dir(node)).unwrap();
        std::fs::rename(image.keep(), self.dir(node)).unwrap();
    }

    /// Stops a head at once and keeps its directory.
    pub(super) async fn kill(&mut self, node: u64) {
        let head = self.running.remove(&node).unwrap();
        // A head that failed before returns an error here, which the test checks elsewhere.
        let _ = with_timeout(head.handle.kill()).await;
        close(head).await;
    }

    /// Shuts a head down gracefully.
    pub(super) async fn stop(&mut self, node: u64) -> Result<(), RaftError> {
        let head = self.running.remove(&node).unwrap();
        let stopped = with_timeout(head.handle.shutdown()).await;
        close(head).await;
        stopped
    }

    pub(super) fn dir(&self, node: u64) -> PathBuf {
        self.dir.path().join(node.to_string())
    }

    pub(super) fn addr(&self, node: u64) -> String {
        self.addrs[&node].to_string()
    }

    pub(super) fn identity(&self, node: u64) -> &Identity {
        &self.identities[&node]
    }

    pub(super) fn handle(&self, node: u64) -> &RaftNode {
        &self.running[&node].handle
    }

    /// The running heads.
    pub(super) fn nodes(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    /// The first running head that is not `node`.
    pub(super) fn other_than(&self, node: u64) -> u64 {
        *self.running.keys().find(|other| **other != node).unwrap()
    }

    /// The addresses of these heads, as `reconcile_members` takes them.
    pub(super) fn all(&self, nodes: impl IntoIterator<Item = u64>) -> BTreeMap<NodeId, String> {
        let member = |node| (NodeId(node), self.addr(node));
        nodes.into_iter().map(member).collect()
    }

    pub(super) async fn propose(
        &self,
        node: u64,
        command: Command,
    ) -> Result<CommitResult, StoreError> {
        with_timeout(self.handle(node).propose(command)).await
    }

    /// Isolates a head from all others; `None` reconnects all heads.
    pub(super) fn isolate(&self, node: Option<u64>) {
        for (&at, head) in &self.running {
            let denied: HashSet<NodeId> = match node {
                None => HashSet::new(),
                Some(cut) if cut == at => self.identities.keys().copied().map(NodeId).collect(),
                Some(cut) => HashSet::from([NodeId(cut)]),
            };
            head.endpoint.revoke(denied);
        }
    }

    /// Waits until one of these heads is leader and a majority of them follows it.
    pub(super) async fn leader_of(&self, nodes: &[u64]) -> u64 {
        let mut leader_id = 0;
        self.wait_until("a leader", |heads| {
            let mut leading = nodes
                .iter()
                .filter(|node| heads.handle(**node).is_leading());
            let Some(&leader) = leading.next() else {
                return false;
            };
            leader_id = leader;
            let follows = |node: &&u64| {
                let status = heads.handle(**node).status();
                status.leader == Some(NodeId(leader)) && status.role != Role::Candidate
            };
            nodes.iter().filter(follows).count() > nodes.len() / 2
        })
        .await;
        leader_id
    }

    pub(super) async fn leader(&self) -> u64 {
        self.leader_of(&self.nodes()).await
    }

    /// Makes a head leader. Retries if a transfer times out or another head is elected meanwhile.
    pub(super) async fn elect(&self, node: u64) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let leader = self.leader().await;
            if leader == node {
                return;
            }
            let result = self
                .handle(leader)
                .transfer_leadership(Some(NodeId(node)))
                .await;
            assert!(
                Instant::now() < deadline,
                "head {node} is not elected: {result:?}"
            );
        }
    }

    /// Waits until all running heads have the same state at the same entry.
    pub(super) async fn wait_converged(&self) {
        self.wait_converged_of(&self.nodes()).await;
    }

    /// Waits until these heads have applied the same last entry, and compares their states.
    pub(super) async fn wait_converged_of(&self, nodes: &[u64]) {
        let applied = |heads: &Heads| -> BTreeSet<_> {
            let applied = |node: &u64| heads.handle(*node).status();
            let statuses = nodes.iter().map(applied);
            statuses
                .flat_map(|status| [status.applied, status.last_log])
                .collect()
        };
        let mut states = BTreeSet::new();
        self.wait_until("the same applied entry", |heads| {
            if applied(heads).len() > 1 {
                return false;
            }
            states = nodes
                .iter()
                .map(|node| heads.handle(*node).state_hash())
                .collect();
            // The leader may have committed an entry of its own meanwhile.
            states
                .iter()
                .map(|(index, _)| index)
                .collect::<BTreeSet<_>>()
                .len()
                == 1
        })
        .await;
        assert_eq!(states.len(), 1, "heads differ: {states:x?}");
    }

    /// Waits until a condition holds.
    pub(super) async fn wait_until(&self, what: &str, mut condition: impl FnMut(&Heads) -> bool) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while !condition(self) {
            if Instant::now() >= deadline {
                let status_of = |node: &u64| self.handle(*node).status();
                let now: Vec<_> = self.nodes().iter().map(status_of).collect();
                panic!("timed out waiting for {what}: {now:#?}");
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// The failpoints of a head: the given ones until the disk is frozen, then errors.
fn freezable(frozen: &Arc<AtomicBool>, inner: Option<&Failpoints>) -> Failpoints {
    let (frozen, inner) = (frozen.clone(), inner.cloned().unwrap_or_default());
    Failpoints::new(move |point| {
        let writes = matches!(
            point,
            Failpoint::LogWrite
                | Failpoint::LogSynced
                | Failpoint::StateMachineWrite
                | Failpoint::SegmentWrite
        );
        if writes && frozen.load(Ordering::Acquire) {
            return Err(io::Error::other("crashed"));
        }
        inner.hit(point)
    })
}

async fn close(head: Head) {
    head.endpoint.close();
    with_timeout(head.endpoint.wait_idle()).await;
    head.serving.abort();
    // The task returns a cancellation error.
    let _ = head.serving.await;
}

/// Serves connections until the endpoint is closed.
async fn serve(endpoint: Arc<Endpoint>, handle: RaftNode) {
    let mut serving = JoinSet::new();
    while let Some(connection) = endpoint.accept().await {
        let handle = handle.clone();
        serving.spawn(async move { handle.serve(connection).await });
    }
}

/// Awaits a future; panics after [`TEST_TIMEOUT`].
pub(super) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.unwrap()
}

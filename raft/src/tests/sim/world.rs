//! State shared by all parts of a simulation: the heads' status, the trace and the oracle. The
//! heads themselves communicate only through the network.
//!
//! Only one thread uses it. No lock is taken while another one is held.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::cluster::certificate::LIFETIME_DEFAULT;
use model::nodes::NodeRole;
use model::{ClusterId, NodeId, Timestamp};
use tokio::sync::{mpsc, oneshot};
use transport::Identity;
use transport::tls::{Ca, NodeKey};

use super::disk::Disk;
use super::host::HeadRequest;
use super::network::Loss;
use super::oracle::Oracle;
use super::rng::Rng;
use super::trace::Trace;
use crate::RaftStatus;
use crate::config::Config;
use crate::env::Env;
use crate::error::RaftError;
use crate::failpoints::Failpoints;
use crate::types::{Entry, LogId};

/// The voters.
pub(super) type Members = BTreeSet<u64>;

/// Wall clock at the start of the simulation, in ms since 1970.
const EPOCH_MS: i64 = 1_800_000_000_000;

/// What the simulation knows about one head.
pub(super) struct Head {
    pub(super) identity: Identity,
    pub(super) disk: Arc<Disk>,
    /// Clock skew, in ms.
    pub(super) skew_ms: Arc<AtomicI64>,
    /// Number of starts.
    pub(super) starts: u64,
    /// Sends requests to the head; `None` while it does not accept any.
    pub(super) requests: Option<mpsc::UnboundedSender<HeadRequest>>,
    pub(super) status: RaftStatus,
    /// True if the membership in `status` is committed.
    pub(super) settled: bool,
}

pub(super) struct World {
    pub(super) seed: u64,
    dir: PathBuf,
    ca: Ca,
    now_us: AtomicU64,
    pub(super) trace: Mutex<Trace>,
    pub(super) oracle: Mutex<Oracle>,
    pub(super) heads: Mutex<BTreeMap<u64, Head>>,
    /// The voters that the cluster should have.
    pub(super) desired: Mutex<Members>,
    network: Mutex<(Loss, Rng)>,
}

impl World {
    pub(super) fn new(seed: u64, dir: &Path) -> World {
        World {
            seed,
            dir: dir.to_owned(),
            ca: Ca::with_key(ClusterId([9; 16]), &NodeKey::generate_ed25519().unwrap()).unwrap(),
            now_us: AtomicU64::new(0),
            trace: Mutex::default(),
            oracle: Mutex::default(),
            heads: Mutex::default(),
            desired: Mutex::default(),
            network: Mutex::new((Loss::default(), Rng::new(seed, "network"))),
        }
    }

    /// Adds a new head.
    pub(super) fn add_head(&self, node: u64) {
        let key = NodeKey::generate_ed25519().unwrap();
        let (request, head) = (key.csr_pem().unwrap(), NodeRole::Head);
        let cert = self
            .ca
            .sign(&request, NodeId(node), head, &[], LIFETIME_DEFAULT);
        let identity = Identity {
            cluster: ClusterId([9; 16]),
            node: NodeId(node),
            role: head,
            cert_pem: cert.unwrap(),
            key_pem: key.pem(),
            ca_pem: self.ca.cert_pem(),
        };
        let head = Head {
            identity,
            disk: Arc::new(Disk::new(self.seed, node)),
            skew_ms: Arc::new(AtomicI64::new(0)),
            starts: 0,
            requests: None,
            status: RaftStatus::default(),
            settled: false,
        };
        assert!(self.heads.lock().unwrap().insert(node, head).is_none());
    }

    pub(super) fn dir(&self, node: u64) -> PathBuf {
        self.dir.join(node.to_string())
    }

    pub(super) fn identity(&self, node: u64) -> Identity {
        self.heads.lock().unwrap()[&node].identity.clone()
    }

    pub(super) fn disk(&self, node: u64) -> Arc<Disk> {
        self.heads.lock().unwrap()[&node].disk.clone()
    }

    /// Seed for the connection ids of a head, different after each restart.
    pub(super) fn connection_seed(&self, node: u64) -> [u8; 32] {
        let mut heads = self.heads.lock().unwrap();
        let head = heads.get_mut(&node).unwrap();
        head.starts += 1;
        let name = format!("connections {node} {}", head.starts);
        let mut rng = Rng::new(self.seed, &name);
        let mut seed = [0; 32];
        for bytes in seed.chunks_mut(8) {
            bytes.copy_from_slice(&rng.next().to_le_bytes());
        }
        seed
    }

    pub(super) fn config(self: &Arc<World>, node: u64) -> Config {
        let (disk, failpoint_disk) = (self.disk(node), self.disk(node));
        let (world, skew) = (
            self.clone(),
            self.heads.lock().unwrap()[&node].skew_ms.clone(),
        );
        let now = move || {
            let since = i64::try_from(world.now().as_millis()).unwrap();
            let now = EPOCH_MS + since + skew.load(Ordering::Relaxed);
            Timestamp(now.cast_unsigned())
        };
        Config {
            node: NodeId(node),
            dir: self.dir(node),
            snapshot_threshold: 100,
            trailing_logs: 30,
            failpoints: Failpoints::new(move |point| failpoint_disk.at(point)),
            env: Env::simulated(now, move || disk.latency()),
            ..Config::default()
        }
    }

    /// Virtual time since the start of the simulation.
    pub(super) fn now(&self) -> Duration {
        turmoil::sim_elapsed()
            .unwrap_or_else(|| Duration::from_micros(self.now_us.load(Ordering::Relaxed)))
    }

    /// Sets the time returned outside of hosts.
    pub(super) fn set_now(&self, now: Duration) {
        let now = u64::try_from(now.as_micros()).unwrap();
        self.now_us.store(now, Ordering::Relaxed);
    }

    pub(super) fn log(&self, text: &str) {
        let now = self.now();
        self.trace.lock().unwrap().line(now, text);
    }

    pub(super) fn count_event(&self, what: &str) {
        self.trace.lock().unwrap().count_event(what);
    }

    pub(super) fn violated(&self, what: String) {
        self.log(&format!("VIOLATION: {what}"));
        self.oracle.lock().unwrap().violated(what);
    }

    pub(super) fn set_loss(&self, loss: Loss) {
        self.network.lock().unwrap().0 = loss;
    }

    /// Records a datagram and returns how many copies of it arrive.
    pub(super) fn copies(&self, from: u8, to: u8, bytes: usize) -> usize {
        let now = self.now();
        self.trace.lock().unwrap().datagram(now, from, to, bytes);
        let mut network = self.network.lock().unwrap();
        let (loss, rng) = &mut *network;
        if rng.chance_per_mille(loss.lost) {
            0
        } else if rng.chance_per_mille(loss.duplicated) {
            2
        } else {
            1
        }
    }

    /// A head has started to accept requests.
    pub(super) fn opened(&self, node: u64, requests: mpsc::UnboundedSender<HeadRequest>) {
        self.log(&format!("head {node} is running"));
        self.heads.lock().unwrap().get_mut(&node).unwrap().requests = Some(requests);
    }

    /// A head has stopped accepting requests.
    pub(super) fn closed(&self, node: u64) {
        let mut heads = self.heads.lock().unwrap();
        let head = heads.get_mut(&node).unwrap();
        head.requests = None;
        head.status = RaftStatus::default();
    }

    pub(super) fn is_accepting(&self, node: u64) -> bool {
        self.heads.lock().unwrap()[&node].requests.is_some()
    }

    /// The heads that accept requests.
    pub(super) fn accepting_heads(&self) -> Vec<u64> {
        let heads = self.heads.lock().unwrap();
        let open = heads.iter().filter(|(_, head)| head.requests.is_some());
        open.map(|(node, _)| *node).collect()
    }

    /// The head that considers itself leader; if there are several, the one with the latest term.
    pub(super) fn leader(&self) -> Option<u64> {
        let heads = self.heads.lock().unwrap();
        let leading = heads
            .iter()
            .filter(|(_, head)| head.requests.is_some() && head.status.role == crate::Role::Leader);
        let latest = leading.max_by_key(|(_, head)| head.status.term);
        latest.map(|(node, _)| *node)
    }

    pub(super) fn status(&self, node: u64) -> RaftStatus {
        self.heads.lock().unwrap()[&node].status.clone()
    }

    /// True if a head's committed membership is exactly these voters.
    pub(super) fn has_committed_voters(&self, node: u64, desired: &Members) -> bool {
        let heads = self.heads.lock().unwrap();
        let head = &heads[&node];
        let members = head.status.members.iter();
        let members = members.map(|member| (member.node.0, member.voter));
        head.settled && members.eq(desired.iter().map(|node| (*node, true)))
    }

    pub(super) fn send(&self, node: u64, request: HeadRequest) {
        if let Some(requests) = &self.heads.lock().unwrap()[&node].requests {
            // The head may have crashed just now.
            let _ = requests.send(request);
        }
    }

    /// Sends a request to a head. Returns `None` on timeout.
    pub(super) async fn request<T>(
        &self,
        node: u64,
        timeout: Duration,
        request: impl FnOnce(oneshot::Sender<T>) -> HeadRequest,
    ) -> Option<T> {
        let (to, response) = oneshot::channel();
        self.send(node, request(to));
        tokio::time::timeout(timeout, response).await.ok()?.ok()
    }

    /// A head has failed, which is a violation unless its disk was frozen.
    pub(super) fn head_failed(&self, node: u64, error: &RaftError) {
        if self.disk(node).is_frozen() {
            self.log(&format!("head {node} stops because of its frozen disk"));
        } else {
            self.violated(format!("head {node} failed: {error}"));
        }
    }

    pub(super) fn record_status(&self, node: u64, status: RaftStatus, settled: bool) {
        let text = format!(
            "head {node}: {} in term {}, leader {:?}, log {}, committed {}, applied {}",
            status.role.as_str(),
            status.term,
            status.leader.map(|leader| leader.0),
            status.last_log.0,
            status.committed.0,
            status.applied.0
        );
        self.log(&text);
        let mut oracle = self.oracle.lock().unwrap();
        oracle.role(node, status.term, status.role);
        drop(oracle);
        let mut heads = self.heads.lock().unwrap();
        let head = heads.get_mut(&node).unwrap();
        (head.status, head.settled) = (status, settled);
    }

    pub(super) fn record_applied(
        &self,
        node: u64,
        seen: Option<u64>,
        last: LogId,
        entries: Vec<Entry>,
        digest: Option<[u8; 32]>,
    ) {
        let from = seen.map_or(0, |seen| seen + 1);
        let first = entries
            .first()
            .map_or(last.index + 1, |entry| entry.log_id.index);
        if first > from && seen.is_some() {
            self.log(&format!("head {node} installed a snapshot, up to {last}"));
            self.count_event("snapshot installed");
        }
        let mut oracle = self.oracle.lock().unwrap();
        oracle.applied(node, entries);
        if let Some(digest) = digest {
            oracle.state_at(node, last.index, digest);
        }
    }
}

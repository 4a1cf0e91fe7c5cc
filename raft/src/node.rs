//! `RaftNode`: one head's replicated log, as the rest of the program uses it.

mod batcher;
mod check_quorum;
mod clock;
mod cluster_version;
pub(crate) mod fence;
mod history;
mod limiter;
pub(crate) mod membership;
mod metrics;
mod propose;
mod serve;
mod transfer;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{LogIndex, NodeId};
use openraft::BasicNode;
use openraft::async_runtime::WatchReceiver;
use sha2::{Digest, Sha256};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::{Connection, Endpoint};

use batcher::ProposalBatcher;
pub use fence::is_head_running;
use limiter::AdaptiveLimiter;
pub use metrics::Metrics;

use crate::RaftStatus;
use crate::config::Config;
use crate::env::Env;
use crate::error::RaftError;
use crate::limits;
use crate::log_store::{LogStore, Options};
use crate::network::client::Factory;
use crate::network::peers::Peers;
use crate::state_machine::StateMachine;
use crate::types::{LogId, TypeConfig};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<TypeConfig>;

/// The replicated log of this head. Clones share it.
///
/// Start it inside a tokio runtime and stop it with [`RaftNode::shutdown`]. Dropping it instead has
/// the effect of a crash: nothing acknowledged is lost.
#[derive(Clone)]
pub struct RaftNode(Arc<Inner>);

struct Inner {
    config: Config,
    raft: Raft,
    log: LogStore,
    state_machine: StateMachine,
    peers: Arc<Peers>,
    status: watch::Sender<RaftStatus>,
    failed: watch::Sender<Option<RaftError>>,
    limiter: AdaptiveLimiter,
    batcher: ProposalBatcher,
    clock: clock::ClockCorrection,
    /// Allows one snapshot to be received at a time.
    receiving: Semaphore,
    cancel: CancellationToken,
    tasks: TaskTracker,
    stopping: AtomicBool,
    disk_pressure: AtomicBool,
}

impl RaftNode {
    /// Opens this head's log, creating it if the directory is empty, and starts replication.
    ///
    /// # Errors
    /// [`RaftError::Config`]; [`RaftError::WrongNode`], [`RaftError::Unreadable`],
    /// [`RaftError::DataLoss`], [`RaftError::Storage`] if the data directory cannot be used.
    pub async fn start(config: Config, endpoint: Arc<Endpoint>) -> Result<RaftNode, RaftError> {
        let settings = Arc::new(config.openraft()?);
        let (failed, _) = watch::channel(None);
        let args = (config.clone(), failed.clone());
        let opened = config.env.run(move || Ok(open(&args.0, args.1)));
        let (log, state_machine) = opened.await.map_err(fatal)??;
        let (tasks, cancel) = (TaskTracker::new(), CancellationToken::new());
        let announce = fence::announce(state_machine.clone(), endpoint.clone());
        let peers = Peers::new(
            endpoint,
            log.clone(),
            state_machine.clone(),
            failed.clone(),
            tasks.clone(),
            cancel.clone(),
        );
        let factory = Factory {
            peers: peers.clone(),
            heartbeat_timeout: config.heartbeat_timeout(),
        };
        let id = config.node.0;
        let raft = Raft::new(id, settings, factory, log.clone(), state_machine.clone());
        let raft = raft.await.map_err(fatal)?;
        let (batcher, queue) = ProposalBatcher::new();
        let node = RaftNode(Arc::new(Inner {
            status: watch::Sender::new(RaftStatus {
                node: config.node,
                ..RaftStatus::default()
            }),
            config,
            raft,
            log,
            state_machine,
            peers,
            failed,
            limiter: AdaptiveLimiter::default(),
            batcher,
            clock: clock::ClockCorrection::default(),
            receiving: Semaphore::new(1),
            cancel,
            tasks,
            stopping: AtomicBool::new(false),
            disk_pressure: AtomicBool::new(false),
        }));
        node.spawn_tasks(queue);
        node.spawn_history_tasks();
        let announce = node.cancel().clone().run_until_cancelled_owned(announce);
        node.0.tasks.spawn(announce);
        Ok(node)
    }

    /// Starts the background tasks, which run until shutdown.
    fn spawn_tasks(&self, queue: mpsc::UnboundedReceiver<batcher::PendingProposal>) {
        self.0.tasks.spawn(batcher::write(
            queue,
            self.0.raft.clone(),
            self.0.tasks.clone(),
            self.0.cancel.clone(),
        ));
        self.0.tasks.spawn(metrics::watch_metrics(
            self.0.raft.metrics(),
            self.0.status.clone(),
            self.0.failed.clone(),
            self.0.cancel.clone(),
        ));
        self.0.tasks.spawn(check_quorum::run(
            self.0.raft.metrics(),
            self.0.config.election_timeout_max,
            self.0.peers.clone(),
            self.0.cancel.clone(),
        ));
        let upgrade = cluster_version::run(Arc::downgrade(&self.0), self.0.cancel.clone());
        self.0.tasks.spawn(upgrade);
        self.0.tasks.spawn(self.0.clock.clone().watch(
            self.me(),
            self.0.peers.clone(),
            self.status_changes(),
            self.0.cancel.clone(),
        ));
        let (peers, status) = (self.0.peers.clone(), self.status_changes());
        self.0.tasks.spawn(peers.maintain(self.me(), status));
    }

    /// Creates a cluster with this head as its only member, reachable at `addr`. Returns when the
    /// head is leader and the membership is committed. Idempotent.
    ///
    /// # Errors
    /// [`RaftError::Membership`] if the log already has other members; [`RaftError::TimedOut`].
    pub async fn initialize(&self, addr: String) -> Result<(), RaftError> {
        let me = self.0.config.node.0;
        let members = std::collections::BTreeMap::from([(me, BasicNode { addr })]);
        let result = self.0.raft.initialize(members).await;
        if let Err(error) = result {
            let members = self.metrics().membership_config.membership().clone();
            if members.voter_ids().ne([me]) {
                return Err(RaftError::Membership {
                    reason: error.to_string(),
                });
            }
        }
        let leads = self.0.raft.wait(Some(limits::LEADER_TIMEOUT));
        let settled = |metrics: &RaftMetrics| {
            metrics.current_leader == Some(me) && membership::is_settled(metrics)
        };
        let leads = leads
            .metrics(settled, "leader with committed membership")
            .await;
        leads
            .map(drop)
            .map_err(|_| RaftError::TimedOut("first election"))
    }

    /// Serves another head's connection of the raft protocol until either side closes it.
    pub async fn serve(&self, connection: Connection) {
        serve::serve(self, connection).await;
    }

    /// Resolves when this head's storage fails or the head may no longer take part. The process
    /// must exit at once; nothing is acknowledged afterwards.
    pub fn failed(&self) -> impl Future<Output = RaftError> + Send + use<> {
        let mut failed = self.0.failed.subscribe();
        async move {
            let error = failed
                .wait_for(Option::is_some)
                .await
                .map(|error| error.clone());
            match error {
                Ok(Some(error)) => error,
                // The node was dropped without a failure.
                Ok(None) | Err(_) => std::future::pending().await,
            }
        }
    }

    /// Sets whether this head's disk is nearly full. A leader under disk pressure rejects commands
    /// that add work ([`model::Command::is_submission`]). A postponed snapshot is built, so that
    /// the log is purged.
    pub fn set_disk_pressure(&self, nearly_full: bool) {
        self.0.disk_pressure.store(nearly_full, Ordering::Release);
        if nearly_full {
            let snapshots = self.state_machine().snapshots();
            snapshots.sending.admit_next_snapshot();
        }
    }

    pub(crate) fn has_space_for(&self, command: &model::Command) -> bool {
        !command.is_submission() || !self.0.disk_pressure.load(Ordering::Acquire)
    }

    /// SHA-256 over all records of the state, and the last applied entry. Heads that applied the
    /// same entries have the same hash.
    pub fn state_hash(&self) -> (LogIndex, [u8; 32]) {
        let view = self.0.state_machine.view();
        (view.index, state_digest(&view.state))
    }

    /// Builds a snapshot now instead of at the configured threshold, even while a head catches up.
    ///
    /// # Errors
    /// [`RaftError::Fatal`].
    pub async fn snapshot_now(&self) -> Result<(), RaftError> {
        let snapshots = self.state_machine().snapshots();
        snapshots.sending.admit_next_snapshot();
        self.0.raft.trigger().snapshot().await.map_err(fatal)
    }

    /// Transfers leadership if possible, stops all tasks, flushes pending writes and closes the
    /// data directory.
    ///
    /// # Errors
    /// [`RaftError::Fatal`] if a component had failed; the directory is closed nevertheless.
    pub async fn shutdown(&self) -> Result<(), RaftError> {
        self.step_down().await;
        if self.0.stopping.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        self.stop().await
    }

    /// Transfers leadership to another voter if this head is leader. The head stays a member and
    /// forwards commands that it receives, but starts no election any more.
    pub async fn step_down(&self) {
        // Otherwise it would campaign, and might win, if its successor is slow.
        self.0.raft.runtime_config().elect(false);
        let others = self.metrics().membership_config.voter_ids().count() > 1;
        if self.is_running()
            && self.is_leader()
            && others
            && let Err(error) = self.transfer_leadership(None).await
        {
            tracing::info!(%error, "leadership not transferred");
        }
    }

    async fn stop(&self) -> Result<(), RaftError> {
        self.0.cancel.cancel();
        let stopped = self.0.raft.shutdown().await;
        self.0.tasks.close();
        self.0.tasks.wait().await;
        self.0.peers.close();
        let (log, state_machine) = (self.0.log.clone(), self.0.state_machine.clone());
        let closed = self.env().run(move || {
            state_machine.close();
            log.close();
            Ok(())
        });
        closed.await.map_err(fatal)?;
        stopped.map_err(fatal)
    }

    /// Stops at once without transferring leadership, like a crash.
    ///
    /// # Errors
    /// [`RaftError::Fatal`] if a component had failed.
    pub async fn kill(&self) -> Result<(), RaftError> {
        if self.0.stopping.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        self.stop().await
    }
}

/// Accessors for the other modules of this package.
impl RaftNode {
    pub(crate) fn raft(&self) -> &Raft {
        &self.0.raft
    }

    pub(crate) fn log(&self) -> &LogStore {
        &self.0.log
    }

    pub(crate) fn state_machine(&self) -> &StateMachine {
        &self.0.state_machine
    }

    pub(crate) fn env(&self) -> &Env {
        &self.0.config.env
    }

    pub(crate) fn receiving(&self) -> &Semaphore {
        &self.0.receiving
    }

    pub(crate) fn cancel(&self) -> &CancellationToken {
        &self.0.cancel
    }

    /// Reports that the other heads know this node with another data directory.
    pub(crate) fn report_identity_conflict(&self) {
        let error = RaftError::IdentityConflict { node: self.me() };
        tracing::error!(%error, "rejected by another head");
        error.report(&self.0.failed);
    }

    pub(crate) fn me(&self) -> NodeId {
        self.0.config.node
    }

    /// The newest cluster version that this head supports.
    pub(crate) fn supported_version(&self) -> u8 {
        self.0.config.cluster_version
    }

    pub(crate) fn election_timeout(&self) -> std::time::Duration {
        self.0.config.election_timeout_max
    }

    pub(crate) fn metrics(&self) -> RaftMetrics {
        self.0.raft.metrics().borrow_watched().clone()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.metrics().current_leader == Some(self.0.config.node.0)
    }
}

/// SHA-256 over all records of a state.
pub(crate) fn state_digest(state: &model::State) -> [u8; 32] {
    let mut hash = Sha256::new();
    for key in state.records() {
        let record = state.record(&key).unwrap_or_default();
        let name = key.bytes();
        hash.update(key.table().name().as_bytes());
        hash.update((name.len() as u64).to_be_bytes());
        hash.update(name);
        hash.update((record.len() as u64).to_be_bytes());
        hash.update(record);
    }
    hash.finalize().into()
}

pub(crate) fn open(
    config: &Config,
    failed: watch::Sender<Option<RaftError>>,
) -> Result<(LogStore, StateMachine), RaftError> {
    std::fs::create_dir_all(&config.dir)
        .map_err(|error| crate::database::storage(&config.dir, error))?;
    // The state machine first: the log may only be purged up to what it has flushed.
    let dir = config.dir.clone();
    let options = |state_durable| Options {
        node: config.node.0,
        failpoints: config.failpoints.clone(),
        env: config.env.clone(),
        failed,
        state_durable: Some(state_durable),
        allow_gaps: false,
    };
    let (failpoints, env) = (config.failpoints.clone(), config.env.clone());
    let state_machine = StateMachine::open(&dir, failpoints, env, config.cluster_version, false)?;
    let log = LogStore::open(&config.dir, options(state_machine.durable()))?;
    let index = |at: Option<LogId>| at.map(|at| at.index);
    let applied = index(state_machine.view().applied.last);
    let newest = state_machine.snapshots().newest();
    let snapshotted = newest.and_then(|(meta, _)| index(meta.last_log_id));
    let (available, purged) = (applied.max(snapshotted), index(log.purged()));
    if let Some(purged) = purged
        && available < Some(purged)
    {
        let found = available.unwrap_or(0);
        let what = format!("the state up to index {purged} (found up to {found})");
        return Err(RaftError::DataLoss {
            path: config.dir.join("state"),
            what,
        });
    }
    Ok((log, state_machine))
}

pub(crate) fn fatal(error: impl std::fmt::Display) -> RaftError {
    RaftError::Fatal(error.to_string())
}

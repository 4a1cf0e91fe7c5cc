//! Leader loops: scheduling, dispatch, status updates, node lifecycle and Raft membership; besides,
//! notifications and the InfluxDB export.
//!
//! Each loop begins with the whole state and all sessions, and keeps nothing from an earlier
//! leader. It is then notified of changes. The loops run while this head is leader with a quorum,
//! and stop together.

mod certificates;
mod context;
mod dispatch;
mod expiry_clock;
pub(crate) mod influx;
mod kept;
mod membership;
mod node_alarms;
mod node_lifecycle;
pub(crate) mod notifications;
mod retention;
mod sample_nodes;
mod scheduler_loop;
pub(crate) mod scheduler_metrics;
mod secrets;
mod status_updates;
mod supervisor;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use api::JobConnection;
use model::NodeId;
use model::cluster::certificate::CertificateProfile;
use model::store::ReplicatedStore;
use model::unit::Millis;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use transport::message::{HeadAddr, LeaderLease, SecretRequest, SecretResponse};
use transport::tls::SecretCipher;

use crate::sessions::{LeaderStatus, Sessions};
use crate::uploads::Uploads;
use context::{LeaderContext, RETRY_INTERVAL};
use expiry_clock::ExpiryClock;
use influx::config::InfluxConfig;
use notifications::Notifier;
use notifications::metrics::DeliveryMetrics;
use scheduler_metrics::SchedulerMetrics;
use supervisor::supervise;

pub use membership::addresses as head_addresses;

/// Runs the leader loops whenever this head is leader.
pub struct LeaderLoop {
    raft: raft::RaftNode,
    sessions: Arc<Sessions>,
    cipher: Option<Arc<SecretCipher>>,
    delivery_metrics: Arc<DeliveryMetrics>,
    influx: Arc<InfluxConfig>,
    scheduler_metrics: Arc<SchedulerMetrics>,
    scheduler_programs: PathBuf,
    expiry_clock: Arc<ExpiryClock>,
    uploads: Arc<Uploads>,
    results: results::Results,
    /// The term in which the loops run; 0 while they are stopped.
    term: AtomicU64,
}

impl LeaderLoop {
    /// Creates the loops, stopped.
    pub fn new(
        raft: raft::RaftNode,
        sessions: Arc<Sessions>,
        cipher: Option<SecretCipher>,
        influx: InfluxConfig,
        scheduler_programs: PathBuf,
        uploads: Arc<Uploads>,
        results: results::Results,
    ) -> Arc<LeaderLoop> {
        Arc::new(LeaderLoop {
            expiry_clock: Arc::new(ExpiryClock::open(&raft)),
            raft,
            sessions,
            cipher: cipher.map(Arc::new),
            delivery_metrics: Arc::default(),
            influx: Arc::new(influx),
            scheduler_metrics: Arc::default(),
            scheduler_programs,
            uploads,
            results,
            term: AtomicU64::new(0),
        })
    }

    /// Metrics of this head's scheduler.
    pub(crate) fn scheduler_metrics(&self) -> Arc<SchedulerMetrics> {
        self.scheduler_metrics.clone()
    }

    /// Metrics of the notifications that this head has sent.
    pub(crate) fn delivery_metrics(&self) -> Arc<DeliveryMetrics> {
        self.delivery_metrics.clone()
    }

    /// Waits for leadership and runs the loops, until dropped.
    pub async fn run(self: Arc<Self>, api: mpsc::Sender<JobConnection>) {
        tokio::select! {
            () = self.expiry_clock.run(&self.raft) => {}
            () = self.lead_each_term(&api) => {}
        }
    }

    async fn lead_each_term(&self, api: &mpsc::Sender<JobConnection>) {
        let mut changes = self.raft.status_changes();
        loop {
            changes.borrow_and_update();
            let status = self.raft.status();
            if status.leader == Some(status.node) {
                self.lead(status.term, api.clone()).await;
                continue;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs the leader loops for one term.
    async fn lead(&self, term: u64, api: mpsc::Sender<JobConnection>) {
        // After the barrier, everything that earlier leaders committed is applied here.
        if self.raft.barrier().await.is_err() || !self.still_leads(term) {
            tokio::time::sleep(RETRY_INTERVAL).await;
            return;
        }
        tracing::info!(term, "became leader");
        self.sessions.suspend_leases(Vec::new());
        self.term.store(term, Ordering::Release);
        let ctx = LeaderContext {
            raft: self.raft.clone(),
            sessions: self.sessions.clone(),
            scheduler_metrics: self.scheduler_metrics.clone(),
            expiry_clock: self.expiry_clock.clone(),
            results: self.results.clone(),
            term,
        };
        let mut loops = JoinSet::new();
        let programs = self.scheduler_programs.clone();
        let schedule = move |ctx| scheduler_loop::run(ctx, programs.clone(), api.clone());
        loops.spawn(supervise("scheduler", ctx.clone(), schedule));
        loops.spawn(supervise("dispatch", ctx.clone(), dispatch::run));
        loops.spawn(supervise(
            "status updates",
            ctx.clone(),
            status_updates::run,
        ));
        loops.spawn(supervise("expiry", ctx.clone(), node_lifecycle::expire));
        loops.spawn(supervise("retention", ctx.clone(), retention::run));
        loops.spawn(supervise("membership", ctx.clone(), membership::run));
        loops.spawn(supervise("certificates", ctx.clone(), certificates::run));
        loops.spawn(supervise("node alarms", ctx.clone(), node_alarms::run));
        let uploads = self.uploads.clone();
        let copy = move |ctx| kept::copy(ctx, uploads.clone());
        loops.spawn(supervise("kept jobs", ctx.clone(), copy));
        let bucket = self.uploads.bucket_config.clone();
        let check = move |ctx| kept::check(ctx, bucket.clone());
        loops.spawn(supervise("checks of kept jobs", ctx.clone(), check));
        let notifier = Notifier {
            cipher: self.cipher.clone(),
            metrics: self.delivery_metrics(),
        };
        let deliver = move |ctx| notifications::deliver(ctx, notifier.clone());
        loops.spawn(supervise("notifications", ctx.clone(), deliver));
        let check = notifications::check_time_limits;
        loops.spawn(supervise("time limit warnings", ctx.clone(), check));
        if self.influx.is_enabled() {
            let config = self.influx.clone();
            let export = move |ctx| influx::run(ctx, config.clone());
            loops.spawn(supervise("InfluxDB export", ctx.clone(), export));
        }
        // If this loop fails, all loops restart: resuming suspended leases requires a barrier.
        loops.spawn(node_lifecycle::run(ctx));
        tokio::select! {
            () = self.leadership_lost(term) => {}
            Some(result) = loops.join_next() => {
                if let Err(error) = result {
                    tracing::error!(%error, "the node lifecycle loop failed");
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        self.term.store(0, Ordering::Release);
        tracing::info!(term, "no longer leader");
    }

    fn still_leads(&self, term: u64) -> bool {
        let status = self.raft.status();
        status.leader == Some(status.node) && status.term == term
    }

    async fn leadership_lost(&self, term: u64) {
        let mut changes = self.raft.status_changes();
        while self.still_leads(term) && changes.changed().await.is_ok() {}
    }
}

impl LeaderStatus for LeaderLoop {
    fn leader_lease(&self) -> Option<LeaderLease> {
        let term = self.term.load(Ordering::Acquire);
        let is_leader = term != 0 && self.raft.term() == term && self.raft.is_leading();
        let lease_ms = self.raft.read().policy().timeouts.lease.0;
        is_leader.then_some(LeaderLease { term, lease_ms })
    }

    fn now(&self) -> model::Timestamp {
        self.raft.now()
    }

    fn idle_policy(&self) -> model::jobs::idle::IdlePolicy {
        self.raft.read().policy().jobs.idle
    }

    fn app_idle_timeout(&self) -> model::Millis {
        self.raft.read().policy().web.app_idle_timeout
    }

    fn certificate(&self) -> CertificateProfile {
        self.raft.read().authority().profile()
    }

    fn cluster_version(&self) -> Option<u8> {
        let state = self.raft.read();
        state.is_initialized().then_some(state.meta().version)
    }

    fn heartbeat(&self) -> Millis {
        self.raft.read().policy().timeouts.heartbeat
    }

    fn heads(&self) -> Vec<HeadAddr> {
        membership::addresses(&self.raft.read())
    }

    fn secrets(&self, node: NodeId, request: SecretRequest) -> SecretResponse {
        secrets::handle(&self.raft.read(), self.cipher.as_deref(), node, request)
    }
}

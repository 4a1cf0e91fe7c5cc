//! Watches what jobs cannot have of this node, tells the heads, and checks again before each start
//! (ADR 62). It only reads of other processes.

mod aliases;
mod automounts;
mod directory;
mod gpu_probe;
mod gpus;
mod load;
mod mounts;
mod owner;
mod peers;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use model::jobs::assignment::Assignment;
use model::nodes::NodeInfo;
use model::nodes::availability::{Observation, Withheld};
use model::{AttemptId, Bytes, Resources};
use runtime::Runtime;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::message::CallRequest;

pub(crate) use self::owner::Owner;
use crate::calls::CallClient;

/// How long an attempt waits for the heads before it is given back.
const START_DELAY_MAX: Duration = Duration::from_secs(10);
/// What was withheld stays so for this long, which bridges the pauses between someone's runs.
const RELEASE_DELAY: Duration = Duration::from_secs(10);
/// An unchanged report is repeated at this interval, since the heads may have restored a backup.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Delay after a call has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What a node watches.
#[derive(Clone, Debug)]
pub struct WatchConfig {
    /// What it offers.
    pub info: NodeInfo,
    /// The memory of other processes from which a GPU is in use; `None`: no GPU is withheld.
    pub gpu_busy: Option<Bytes>,
    /// The CPUs and the memory that the system may use for free; `None` unless the node is shared.
    pub margin: Option<Resources>,
    /// Interval at which the GPUs of attempts are sampled.
    pub usage_interval: Duration,
}

/// The watcher of one node.
pub struct Watcher {
    config: WatchConfig,
    runtime: Arc<dyn Runtime>,
    calls: Arc<CallClient>,
    /// It decides which observations the heads accept; `None` until a head has named it.
    pub(crate) cluster_version: watch::Sender<Option<u8>>,
    started: Mutex<BTreeMap<AttemptId, Started>>,
    withheld: watch::Sender<Withheld>,
    /// What a head has confirmed last.
    reported: watch::Sender<Withheld>,
    gpus: gpus::GpuReadings,
    memory: Mutex<load::RecentPeak>,
    volumes: volumes::KnownVolumes,
    unreached: peers::Unreached,
}

/// An attempt that may have processes.
#[derive(Clone)]
struct Started {
    assignment: Arc<Assignment>,
    dir: AttemptDir,
}

/// While it exists, the processes of an attempt count as those of a job.
pub(crate) struct Registration(Arc<Watcher>, AttemptId);

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.config.fmt(f)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        lock(&self.0.started).remove(&self.1);
    }
}

impl Watcher {
    /// Creates one that does not watch yet.
    pub fn new(
        config: WatchConfig,
        runtime: Arc<dyn Runtime>,
        calls: Arc<CallClient>,
    ) -> Arc<Watcher> {
        Arc::new(Watcher {
            config,
            runtime,
            calls,
            cluster_version: Default::default(),
            started: Default::default(),
            withheld: Default::default(),
            reported: Default::default(),
            gpus: Default::default(),
            memory: Default::default(),
            volumes: Default::default(),
            unreached: Default::default(),
        })
    }

    /// Watches until dropped.
    pub(crate) async fn run(self: &Arc<Self>) {
        let reports = async {
            self.wait_for_head().await;
            tokio::join!(self.report_withheld(), self.watch_volumes());
        };
        tokio::join!(
            self.watch_gpus(),
            self.watch_load(),
            self.watch_peers(),
            reports
        );
    }

    /// What makes some jobs fail on this node, each with its remedy.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.volume_warnings();
        warnings.extend(self.peer_warning());
        warnings
    }

    /// True if people also work on this node directly.
    pub(crate) fn is_shared(&self) -> bool {
        self.config.margin.is_some()
    }

    /// `None` if nothing depends on the processes of this attempt.
    pub(crate) fn register(
        self: &Arc<Self>,
        assignment: &Arc<Assignment>,
        dir: &AttemptDir,
    ) -> Option<Registration> {
        (self.is_shared() || !assignment.gpus.is_empty()).then(|| {
            lock(&self.started).insert(
                dir.attempt,
                Started {
                    assignment: assignment.clone(),
                    dir: dir.clone(),
                },
            );
            self.gpus.wake.notify_one();
            Registration(self.clone(), dir.attempt)
        })
    }

    /// Registers an attempt that is about to start, or says why it must be given back.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        assignment: &Arc<Assignment>,
        dir: &AttemptDir,
    ) -> Result<Option<Registration>, String> {
        // A prefetched task takes over the memory of another, and the leader recalls it in time.
        if assignment.chain().is_some() {
            return Ok(self.register(assignment, dir));
        }
        self.wait_for_head().await;
        if !assignment.gpus.is_empty() && self.config.gpu_busy.is_some() {
            self.refresh_gpus().await;
        }
        self.read_memory().await;
        let (withheld, registration) = (
            self.withheld.borrow().clone(),
            self.register(assignment, dir),
        );
        let promised: u64 = lock(&self.started)
            .values()
            .map(|it| it.assignment.spec.resources.memory.0)
            .sum();
        let lacks_memory =
            withheld.memory.0 > 0 && promised + withheld.memory.0 > self.capacity().memory.0;
        let memory =
            lacks_memory.then(|| format!("{} of the node is used outside", withheld.memory));
        let Some(reason) = withheld.refusal(&assignment.gpus).or(memory) else {
            return Ok(registration);
        };
        drop(registration);
        // Until the leader knows, it would place the task here again.
        let mut reported = self.reported.subscribe();
        drop(
            timeout(
                START_DELAY_MAX,
                reported.wait_for(|it| *it == *self.withheld.borrow()),
            )
            .await,
        );
        Err(reason)
    }

    async fn wait_for_head(&self) {
        // The sender is a field of this watcher.
        let _ = self
            .cluster_version
            .subscribe()
            .wait_for(Option::is_some)
            .await;
    }

    async fn report_withheld(&self) {
        let mut changes = self.withheld.subscribe();
        // An earlier report would release what was withheld before a restart.
        self.refresh_gpus().await;
        self.read_memory().await;
        loop {
            let withheld = changes.borrow_and_update().clone();
            if self.report(Observation::Withheld(withheld.clone())).await {
                self.reported.send_replace(withheld);
                drop(timeout(REPORT_INTERVAL, changes.changed()).await);
            } else {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// True if it was committed.
    async fn report(&self, observation: Observation) -> bool {
        self.calls
            .call(&CallRequest::Observe(observation.into()), 0)
            .await
            .is_ok()
    }

    fn withhold(&self, change: impl FnOnce(&mut Withheld)) {
        self.withheld.send_if_modified(|withheld| {
            let before = withheld.clone();
            change(withheld);
            if withheld.gpus != before.gpus {
                tracing::info!(gpus = ?withheld.gpus, "the withheld GPUs have changed");
            }
            *withheld != before
        });
    }

    fn capacity(&self) -> Resources {
        self.config.info.capacity.unwrap_or_default()
    }

    fn started(&self) -> Vec<Started> {
        lock(&self.started).values().cloned().collect()
    }

    /// `None` while its cgroup is not known.
    fn pids(&self, started: &Started) -> Option<BTreeSet<u32>> {
        Some(self.runtime.cgroup(&started.dir)?.pids())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

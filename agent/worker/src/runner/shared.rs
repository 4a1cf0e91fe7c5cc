//! State shared by the tasks that run attempts.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_table::AttemptTable;
use model::jobs::assignment::{AttemptEvent, AttemptRef};
use model::unit::{Millis, Timestamp};
use runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::files::attempt_dirs::AttemptDirs;
use crate::files::disk_usage::DiskUsageTable;
use crate::health::Health;
use crate::secrets::SecretsClient;
use crate::state_db::{StateDb, StateDbError};
use crate::usage::UsageTable;
use crate::volumes::Volumes;

/// State shared by the tasks of a [`Runner`](super::Runner).
pub(super) struct Shared {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) state_db: StateDb,
    pub(super) options: RunnerOptions,
    pub(super) health: Arc<Health>,
    /// The attempts that the node accepted before its last boot.
    pub(super) before_boot: Vec<AttemptRef>,
    /// The last time that a head on another machine has sent, and the boot time at which it came.
    pub(super) head_time: watch::Sender<Option<(Timestamp, Millis)>>,
    /// 0 until a head has named it.
    pub(super) cluster_version: AtomicU8,
    /// Set once an overlay has worked.
    pub(super) has_overlays: tokio::sync::OnceCell<()>,
    /// The last probe of an overlay has failed.
    pub(super) lacks_overlays: AtomicBool,
    pub(super) exits: super::exit_groups::ExitGroups,
    pub(super) local_copies: super::local_copies::LocalCopies,
    pub(super) disk_usage: DiskUsageTable,
    pub(super) usage: UsageTable,
    /// The tasks that run attempts, and the request that ends them.
    pub(super) runners: TaskTracker,
    pub(super) detached: CancellationToken,
    pub(super) table: Mutex<AttemptTable>,
    /// The tasks that serve the sockets of the jobs of each user.
    pub(super) job_sockets:
        Mutex<std::collections::BTreeMap<model::users::UserName, tokio::task::JoinSet<()>>>,
    /// The expiry of the lease that the shims know.
    pub(super) shim_lease: Mutex<Option<Millis>>,
    /// Incremented with each change of the outbox.
    pub(super) outbox: watch::Sender<u64>,
    pub(super) failed: mpsc::Sender<StateDbError>,
}

/// Options of a [`Runner`](super::Runner).
#[derive(Clone, Debug)]
pub struct RunnerOptions {
    /// Directories of the attempts.
    pub storage: AttemptDirs,
    /// User and group id of jobs whose owner has none.
    pub default_ids: (u32, u32),
    /// Interval at which the resource usage of a running attempt is sampled.
    pub usage_interval: Duration,
    /// Client that requests the secrets of jobs.
    pub secrets: Arc<SecretsClient>,
    /// Volumes of jobs.
    pub volumes: Volumes,
    /// `None` on a node that starts no processes.
    pub hooks: Option<crate::hooks::Hooks>,
    /// Without it, jobs can call neither the API nor their other ranks.
    pub calls: Option<Arc<crate::calls::CallClient>>,
    /// `None` on a node that starts no processes.
    pub watcher: Option<Arc<crate::availability::Watcher>>,
    /// Scratch space of jobs.
    pub scratch: crate::scratch::Scratch,
    /// Fetches uploads and environments. Without it, jobs that have any fail.
    pub uploads: Option<Arc<crate::uploads::UploadCache>>,
    /// `None` if all attempts share all CPUs.
    pub cores: Option<Arc<crate::cores::Cores>>,
    /// The proxy that jobs with a network are told of.
    pub proxy: crate::proxy::ProxyConfig,
}

impl Shared {
    /// True if job directories can have overlays. A probe that has failed is repeated.
    pub(super) async fn probe_overlays(&self) -> bool {
        let probe = async || {
            let pid = self.runtime.mounting_process().await.ok_or(())?;
            let layers = self.options.storage.layers.clone();
            let probed = tokio::task::spawn_blocking(move || layers.probe(pid))
                .await
                .map_err(drop)?;
            if !self.lacks_overlays.swap(probed.is_err(), Ordering::Relaxed)
                && let Err(error) = &probed
            {
                tracing::warn!(%error, "no overlays: each task copies its uploads");
            }
            probed.map_err(drop)
        };
        self.has_overlays.get_or_try_init(probe).await.is_ok()
    }

    /// What the clock of a head on another machine shows now.
    pub(super) fn time_of_head(&self) -> Option<Timestamp> {
        let (time, received_at) = (*self.head_time.borrow())?;
        Some(time.plus(agent_core::clock::boottime().minus(received_at)))
    }

    pub(super) fn table(&self) -> MutexGuard<'_, AttemptTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`super::Runner::extend_shim_lease`].
    pub(super) fn extend_shim_lease(&self, until: Millis) {
        let known = self.shim_lease.lock();
        let mut known = known.unwrap_or_else(PoisonError::into_inner);
        if let Some(shims) = self.runtime.shims().filter(|_| *known < Some(until)) {
            match shims.set_lease(until) {
                Ok(()) => *known = Some(until),
                Err(error) => tracing::warn!(%error, "cannot write the lease for the shims"),
            }
        }
    }

    /// Puts an event into the outbox.
    pub(super) fn set_report(&self, attempt_ref: AttemptRef, event: AttemptEvent) {
        agent_core::activity::attempt_event(None, attempt_ref.attempt, &event);
        self.table().set_update(attempt_ref, event);
        self.notify_outbox();
    }

    /// Wakes the sessions, which send what is new in the outbox.
    pub(super) fn notify_outbox(&self) {
        self.outbox
            .send_modify(|count| *count = count.wrapping_add(1));
    }
}

//! State shared by the tasks that run attempts.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_table::AttemptTable;
use model::assignment::{AttemptEvent, AttemptRef};
use runtime::Runtime;
use tokio::sync::{mpsc, watch};

use crate::files::attempt_dirs::AttemptDirs;
use crate::files::disk_usage::DiskUsageTable;
use crate::health::Health;
use crate::secrets::SecretsClient;
use crate::state_db::{StateDb, StateDbError};
use crate::volumes::Volumes;

/// State shared by the tasks of a [`Runner`](super::Runner).
pub(super) struct Shared {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) state_db: StateDb,
    pub(super) options: RunnerOptions,
    pub(super) health: Arc<Health>,
    pub(super) disk_usage: DiskUsageTable,
    pub(super) table: Mutex<AttemptTable>,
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
}

impl Shared {
    pub(super) fn table(&self) -> MutexGuard<'_, AttemptTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts an event into the outbox.
    pub(super) fn set_report(&self, attempt_ref: AttemptRef, event: AttemptEvent) {
        self.table().set_update(attempt_ref, event);
        self.notify_outbox();
    }

    /// Wakes the sessions, which send what is new in the outbox.
    pub(super) fn notify_outbox(&self) {
        self.outbox
            .send_modify(|count| *count = count.wrapping_add(1));
    }
}

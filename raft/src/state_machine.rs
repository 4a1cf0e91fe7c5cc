//! State machine: the state that results from the log, in memory and on disk.
//!
//! Adapter between openraft and [`model::State::apply`]. It stores records without interpreting
//! them. A single worker applies changes (`worker`); readers get immutable [`StateView`]s.
//! Finished jobs, accounting and the audit log move to segments beside the state (`catalog`).

pub(crate) mod catalog;
mod event_log;
pub(crate) mod finished_jobs;
pub(crate) mod history;
pub(crate) mod indexing;
pub(crate) mod keys;
mod large_jobs;
pub(crate) mod load;
pub(crate) mod segment;
mod segment_layout;
pub(crate) mod segment_store;
mod worker;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use arc_swap::ArcSwap;
use futures_util::{Stream, StreamExt};
use model::jobs::attempt::Outcome;
use model::{LogIndex, State};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::{mpsc, oneshot, watch};

use crate::database::{Database, Kind, storage};
use crate::env::Env;
use crate::error::{RaftError, io_error};
use crate::failpoints::Failpoints;
use crate::limits;
use crate::log_store::cache;
use crate::snapshot::{RaftSnapshot, Snapshot, Snapshots};
use crate::thread::JoinOnDrop;
use crate::types::{Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig};
use catalog::Catalog;
use load::AppliedState;
use segment_store::SegmentStore;
use worker::{StateMachineOp, StateMachineWorker, WorkerMessage};

/// Capacity of the worker's queue; openraft sends one operation at a time.
const QUEUE_CAPACITY: usize = 4;

/// The state machine. Clones share it.
#[derive(Clone)]
pub(crate) struct StateMachine(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    worker: WorkerHandle,
}

/// Where the worker runs.
enum WorkerHandle {
    Thread {
        queue: mpsc::Sender<WorkerMessage>,
        /// Stops when `queue` is closed.
        thread: JoinOnDrop,
    },
    /// On the caller's thread.
    Inline(Mutex<Box<StateMachineWorker>>),
}

/// State shared by readers and the worker.
pub(crate) struct Shared {
    dir: PathBuf,
    failpoints: Failpoints,
    env: Env,
    /// The newest cluster version that this head supports.
    supported: u8,
    /// The cluster version of the first entry that this head does not support. No entries are
    /// applied from there on.
    unsupported: OnceLock<u8>,
    view: ArcSwap<StateView>,
    /// The last applied index of the current view.
    applied_index: watch::Sender<LogIndex>,
    /// The last entry that is durable in the database.
    durable: watch::Sender<Option<u64>>,
    snapshots: Snapshots,
    segments: Arc<SegmentStore>,
    /// Number of finished jobs applied since the start, by outcome.
    finished_jobs: Mutex<BTreeMap<Outcome, u64>>,
    /// The state violated an invariant when it was loaded.
    is_inconsistent: AtomicBool,
    /// A snapshot is being verified and loaded.
    is_installing: AtomicBool,
    /// Lets entries be applied in any order, as openraft's conformance suite does.
    allow_gaps: bool,
}

/// An immutable view of the state after one entry.
pub(crate) struct StateView {
    /// The last applied entry; 0 before the first.
    pub(crate) index: LogIndex,
    pub(crate) applied: AppliedState,
    pub(crate) state: Arc<State>,
    /// Contains at least the records of this view, possibly newer ones.
    pub(crate) db: Arc<Database>,
    pub(crate) first_event_index: u64,
    pub(crate) catalog: Catalog,
    /// May lack segments of the catalog, and may have newer ones.
    pub(crate) segments: Arc<SegmentStore>,
}

impl StateView {
    /// Number of closed segments that this head lacks.
    pub(crate) fn missing_segments(&self) -> u64 {
        self.segments.missing_count(self.catalog.open().number)
    }
}

impl StateMachine {
    /// Opens the database in `dir`, creating it if there is none.
    ///
    /// # Errors
    /// [`RaftError::Unreadable`], [`RaftError::Unsupported`], [`RaftError::Storage`].
    pub(crate) fn open(
        dir: &Path,
        failpoints: Failpoints,
        env: Env,
        supported: u8,
        allow_gaps: bool,
    ) -> Result<StateMachine, RaftError> {
        let snapshots = Snapshots::open(&dir.join("snapshots"), failpoints.clone())?;
        let db_dir = dir.join("state");
        let opened = load::open(&db_dir, env.kind(Kind::StateMachine), supported)?;
        let kind = env.kind(Kind::History);
        let history = dir.join("history");
        let segments = SegmentStore::open(&history, kind, failpoints.clone())?;
        let verified = segments.verify(&opened.loaded.catalog);
        verified.map_err(|error| crate::database::storage(&history, error))?;
        let (db, segments) = (opened.db.clone(), Arc::new(segments));
        let index = LogIndex(opened.loaded.applied.last.map_or(0, |last| last.index));
        let view = StateView {
            index,
            applied: opened.loaded.applied.clone(),
            state: Arc::new(opened.loaded.state.clone()),
            db: db.clone(),
            first_event_index: opened.loaded.first_event_index,
            catalog: opened.loaded.catalog.clone(),
            segments: segments.clone(),
        };
        let durable = opened.loaded.applied.last.map(|last| last.index);
        let shared = Arc::new(Shared {
            dir: db_dir,
            failpoints,
            env,
            supported,
            unsupported: OnceLock::new(),
            view: ArcSwap::from_pointee(view),
            applied_index: watch::Sender::new(index),
            durable: watch::Sender::new(durable),
            snapshots,
            segments,
            finished_jobs: Mutex::default(),
            is_inconsistent: AtomicBool::new(opened.loaded.is_inconsistent),
            is_installing: AtomicBool::new(false),
            allow_gaps,
        });
        let worker = StateMachineWorker::new(shared.clone(), opened);
        let worker = WorkerHandle::start(worker, shared.env.has_threads());
        let worker = worker.map_err(|error| storage(dir, error))?;
        Ok(StateMachine(Arc::new(Inner { shared, worker })))
    }

    /// The current view.
    pub(crate) fn view(&self) -> Arc<StateView> {
        self.0.shared.view.load_full()
    }

    /// Watches the last applied index.
    pub(crate) fn applied_changes(&self) -> watch::Receiver<LogIndex> {
        self.0.shared.applied_index.subscribe()
    }

    /// Watches the last entry that is durable in the database.
    pub(crate) fn durable(&self) -> watch::Receiver<Option<u64>> {
        self.0.shared.durable.subscribe()
    }

    /// Number of finished jobs since the start, by outcome.
    pub(crate) fn finished_jobs_count(&self) -> BTreeMap<Outcome, u64> {
        let counts = self.0.shared.finished_jobs.lock();
        counts.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The cluster version that this head must support to apply further entries; `None` if it
    /// supports all entries received so far.
    pub(crate) fn unsupported(&self) -> Option<u8> {
        self.0.shared.unsupported.get().copied()
    }

    /// True from the first entry on that this release does not support.
    ///
    /// openraft stops the head if `apply` fails, so the first entry of a newer release would stop a
    /// quorum of old heads. Therefore openraft sees these entries as applied. They stay in the log,
    /// which is purged only up to what the database contains.
    fn skips(&self, entry: &Entry) -> bool {
        let shared = &self.0.shared;
        if let EntryPayload::Normal(proposal) = &entry.payload
            && proposal.version > shared.supported
            && shared.unsupported.set(proposal.version).is_ok()
        {
            tracing::error!(
                index = entry.log_id.index,
                needed = proposal.version,
                supported = shared.supported,
                "the cluster runs a newer release: upgrade this head"
            );
        }
        self.unsupported().is_some()
    }

    /// True if the state violated an invariant when it was loaded.
    pub(crate) fn is_inconsistent(&self) -> bool {
        self.0.shared.is_inconsistent.load(Ordering::Acquire)
    }

    /// True while a snapshot is verified and loaded.
    pub(crate) fn is_installing(&self) -> bool {
        self.0.shared.is_installing.load(Ordering::Acquire)
    }

    /// The snapshots of this state machine.
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.0.shared.snapshots
    }

    /// Stops the worker and closes the files. Blocks until running operations have finished,
    /// including a snapshot being built, so that the directory can be reopened or removed.
    pub(crate) fn close(&self) {
        self.0.worker.stop();
        self.snapshots().close();
        self.0.shared.segments.close();
        let db = self.view().db.clone();
        if let Err(error) = db.flush() {
            tracing::warn!(%error, "cannot flush the state machine, the log will be replayed");
        }
        db.close();
    }

    async fn execute(&self, op: StateMachineOp) -> io::Result<()> {
        self.0.shared.env.latency().await;
        self.0.worker.execute(op).await
    }

    async fn build(&self) -> io::Result<RaftSnapshot> {
        let store = self.clone();
        let build = move || {
            let shared = &store.0.shared;
            let db = store.view().db.clone();
            let (meta, snapshot) = shared.snapshots.build(&db)?;
            // The checkpoint may contain entries that are not flushed in the database itself.
            db.flush()?;
            let index = meta.last_log_id.map(|last| last.index);
            shared.durable.send_if_modified(|durable| {
                let advanced = *durable < index;
                *durable = (*durable).max(index);
                advanced
            });
            Ok(RaftSnapshot { meta, snapshot })
        };
        self.0.shared.env.run(build).await
    }
}

impl WorkerHandle {
    fn start(worker: StateMachineWorker, threads: bool) -> io::Result<WorkerHandle> {
        if !threads {
            return Ok(WorkerHandle::Inline(Mutex::new(Box::new(worker))));
        }
        let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let thread = JoinOnDrop::start("raft-apply", move || worker.run(receiver))?;
        Ok(WorkerHandle::Thread { queue, thread })
    }

    async fn execute(&self, op: StateMachineOp) -> io::Result<()> {
        match self {
            WorkerHandle::Thread { queue, .. } => {
                let (done, result) = oneshot::channel();
                let stopped = || io_error("the state machine worker has stopped");
                let sent = queue.send(WorkerMessage::Execute { op, done }).await;
                sent.map_err(|_| stopped())?;
                result.await.map_err(|_| stopped())?
            }
            WorkerHandle::Inline(worker) => {
                let mut worker = worker.lock().unwrap_or_else(PoisonError::into_inner);
                worker.execute(op)
            }
        }
    }

    /// Stops the worker after the queued operations. Blocks.
    fn stop(&self) {
        match self {
            WorkerHandle::Thread { queue, thread } => {
                // The worker may have stopped already.
                let _ = queue.blocking_send(WorkerMessage::Stop);
                thread.join();
            }
            WorkerHandle::Inline(_) => {}
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Snapshot;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.view().applied.clone();
        Ok((applied.last, applied.membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some(item) = entries.next().await {
            let item = item?;
            if self.skips(&item.0) {
                continue;
            }
            bytes += cache::size(&item.0);
            batch.push(item);
            if batch.len() >= limits::APPLY_ENTRIES_MAX || bytes >= limits::APPLY_BYTES_MAX {
                let entries = std::mem::take(&mut batch);
                self.execute(StateMachineOp::Apply(entries)).await?;
                bytes = 0;
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        self.execute(StateMachineOp::Apply(batch)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<StateMachine> {
        (force || self.snapshots().sending.admit_snapshot()).then(|| self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Snapshot,
    ) -> Result<(), io::Error> {
        let meta = Box::new(meta.clone());
        self.execute(StateMachineOp::Install { meta, snapshot })
            .await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<RaftSnapshot>, io::Error> {
        let newest = self.0.shared.snapshots.newest();
        let Some((meta, snapshot)) = newest else {
            return Ok(None);
        };
        if !snapshot.is_damaged() {
            return Ok(Some(RaftSnapshot { meta, snapshot }));
        }
        let store = self.clone();
        let replace = move || {
            let db = store.view().db.clone();
            store.0.shared.snapshots.replace(&snapshot, &db)
        };
        let (meta, snapshot) = self.0.shared.env.run(replace).await?;
        Ok(Some(RaftSnapshot { meta, snapshot }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = Snapshot;

    async fn build_snapshot(&mut self) -> Result<RaftSnapshot, io::Error> {
        self.build().await
    }
}

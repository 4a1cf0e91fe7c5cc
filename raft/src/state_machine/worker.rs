//! State machine worker: applies entries, writes their changes in one batch, publishes the new
//! view, and responds.
//!
//! A view is published only after its batch is written, so a process crash does not undo what
//! readers saw. The batch is not synced: after a power failure the log is replayed from the last
//! durable batch, and the log keeps all entries after it.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use model::{ChangeSet, EntryMeta, EventBatch, LogIndex, RecordKey, Reply, State, Timestamp};
use openraft::EntryPayload;
use openraft::storage::EntryResponder;
use tokio::sync::{mpsc, oneshot};

use super::catalog::Catalog;
use super::event_log::EventLog;
use super::load::{self, AppliedState, OpenedDatabase};
use super::segment::Record;
use super::{Shared, StateView, keys};
use crate::codec;
use crate::database::{Database, Kind, WriteBatch};
use crate::disk;
use crate::error::io_error;
use crate::failpoints::Failpoint;
use crate::snapshot::Snapshot;
use crate::types::{Entry, EntryResult, LogId, SnapshotMeta, StoredMembership, TypeConfig};

type Done = oneshot::Sender<io::Result<()>>;

pub(crate) enum StateMachineOp {
    Apply(Vec<EntryResponder<TypeConfig>>),
    Install {
        meta: Box<SnapshotMeta>,
        snapshot: Snapshot,
    },
}

pub(crate) enum WorkerMessage {
    Execute { op: StateMachineOp, done: Done },
    Stop,
}

pub(crate) struct StateMachineWorker {
    shared: Arc<Shared>,
    db: Arc<Database>,
    generation: u64,
    state: State,
    applied: AppliedState,
    events: EventLog,
    catalog: Catalog,
    /// A batch could not be written: the state in memory is ahead of the disk and must not be used.
    failed: bool,
}

/// The writes of entries that are applied together.
#[derive(Default)]
struct StagedWrites {
    batch: WriteBatch,
    dirty: Vec<RecordKey>,
}

impl StateMachineWorker {
    pub(crate) fn new(shared: Arc<Shared>, opened: OpenedDatabase) -> StateMachineWorker {
        StateMachineWorker {
            shared,
            events: EventLog::load(&opened.db, opened.loaded.first_event_index),
            db: opened.db,
            generation: opened.generation,
            state: opened.loaded.state,
            applied: opened.loaded.applied,
            catalog: opened.loaded.catalog,
            failed: false,
        }
    }

    /// Runs until stopped or until the queue is closed.
    pub(crate) fn run(mut self, mut queue: mpsc::Receiver<WorkerMessage>) {
        while let Some(op) = queue.blocking_recv() {
            match op {
                WorkerMessage::Execute { op, done } => {
                    let result = self.execute(op);
                    // The caller may have been cancelled.
                    drop(done.send(result));
                }
                WorkerMessage::Stop => break,
            }
        }
    }

    /// Runs one operation.
    pub(crate) fn execute(&mut self, op: StateMachineOp) -> io::Result<()> {
        match op {
            StateMachineOp::Apply(entries) => self.apply(entries),
            StateMachineOp::Install { meta, snapshot } => {
                self.shared.is_installing.store(true, Ordering::Release);
                let result = self.install(&meta, &snapshot);
                self.shared.is_installing.store(false, Ordering::Release);
                result
            }
        }
    }

    fn apply(&mut self, entries: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        if self.failed {
            return Err(io_error("the state machine failed earlier"));
        }
        self.failed = true;
        let mut staged = StagedWrites::default();
        let mut responses = Vec::with_capacity(entries.len());
        for (entry, responder) in entries {
            self.check_order(entry.log_id)?;
            let reply = self.apply_one(entry, &mut staged)?;
            responses.extend(responder.map(|responder| (responder, EntryResult(reply))));
        }
        staged.dirty.sort_unstable();
        staged.dirty.dedup();
        let mut batch = staged.batch;
        self.catalog.save(&mut batch);
        for key in &staged.dirty {
            match self.state.record(key) {
                Some(record) => batch.put(keys::state(key), record),
                None => batch.delete(keys::state(key)),
            }
        }
        let applied = self.applied.last.map_or(0, |last| last.index);
        self.events.compact(&mut batch, applied);
        batch.put(keys::APPLIED, codec::encode(keys::APPLIED, &self.applied));
        self.shared.failpoints.hit(Failpoint::StateMachineWrite)?;
        self.db.write(batch, false)?;
        self.failed = false;
        self.publish();
        for (responder, response) in responses {
            responder.send(response);
        }
        Ok(())
    }

    /// Rejects an entry that does not follow the last one: applying it twice would repeat its
    /// effect.
    fn check_order(&self, next: LogId) -> io::Result<()> {
        let expected = self.applied.last.map_or(0, |last| last.index + 1);
        if next.index == expected || self.shared.allow_gaps {
            return Ok(());
        }
        Err(io_error(format!(
            "log entry {} does not follow: expected {expected}",
            next.index
        )))
    }

    fn apply_one(&mut self, entry: Entry, staged: &mut StagedWrites) -> io::Result<Option<Reply>> {
        let id = entry.log_id;
        self.applied.last = Some(id);
        match entry.payload {
            EntryPayload::Blank => Ok(None),
            EntryPayload::Membership(membership) => {
                self.applied.membership = StoredMembership::new(Some(id), membership);
                Ok(None)
            }
            EntryPayload::Normal(proposal) => {
                let command = proposal.decode();
                let command = command.map_err(|reason| {
                    io_error(format!(
                        "cannot decode the command of log entry {}: {reason}",
                        id.index
                    ))
                })?;
                let at = EntryMeta {
                    index: LogIndex(id.index),
                    time: Timestamp(proposal.time),
                };
                let (reply, changes) = self.state.apply(at, command);
                self.stage(at.index, changes, staged)?;
                Ok(Some(reply))
            }
        }
    }

    fn stage(
        &mut self,
        index: LogIndex,
        changes: ChangeSet,
        staged: &mut StagedWrites,
    ) -> io::Result<()> {
        let batch = &mut staged.batch;
        staged.dirty.extend(changes.dirty);
        if !changes.finished_jobs.is_empty() {
            let counts = self.shared.finished_jobs.lock();
            let mut counts = counts.unwrap_or_else(PoisonError::into_inner);
            for job in &changes.finished_jobs {
                *counts.entry(job.outcome).or_default() += 1;
            }
        }
        let time = self.state.now();
        if !changes.events.is_empty() {
            let events = changes.events;
            self.events.append(
                batch,
                &EventBatch {
                    index,
                    time,
                    events,
                },
            );
        }
        // Jobs last: a job is not purged before its tasks and its usage.
        let usage = changes.usage_records.into_iter();
        let audit = changes.audit_events.into_iter();
        let jobs = changes.finished_jobs.into_iter();
        let jobs = jobs.chain(changes.imported_jobs);
        let imported = changes.imported_usage.into_iter();
        let records = (changes.finished_tasks.into_iter().map(Record::Task))
            .chain(usage.map(|record| Record::Usage(time, Box::new(record))))
            .chain(imported.map(|it| Record::Usage(it.result.finished_at, Box::new(it))))
            .chain(audit.map(|event| Record::Audit(index, event)))
            .chain(jobs.map(|job| Record::Job(Box::new(job))));
        let segments = &self.shared.segments;
        self.catalog.apply(
            (index, &self.state),
            records,
            &|closed, records| segments.put_records(closed.number, closed.checksums, records),
            batch,
        )
    }

    fn publish(&self) {
        let index = LogIndex(self.applied.last.map_or(0, |last| last.index));
        self.shared.view.store(Arc::new(StateView {
            index,
            applied: self.applied.clone(),
            state: Arc::new(self.state.clone()),
            db: self.db.clone(),
            first_event_index: self.events.first_index,
            catalog: self.catalog.clone(),
            segments: self.shared.segments.clone(),
        }));
        self.shared.applied_index.send_replace(index);
    }

    /// Replaces the database by a snapshot. The marker is written last, so after a crash either the
    /// old or the new database is complete and current.
    fn install(&mut self, meta: &SnapshotMeta, snapshot: &Snapshot) -> io::Result<()> {
        let (found, _) = load::verify(snapshot.path()).map_err(io_error)?;
        if found != *meta {
            return Err(io_error(format!(
                "the snapshot has metadata {found}, announced was {meta}"
            )));
        }
        self.shared.failpoints.hit(Failpoint::SnapshotReceived)?;
        let generation = self.generation + 1;
        let dir = load::current_dir(&self.shared.dir, generation);
        disk::hardlink_copy(snapshot.path(), &dir)?;
        let kind = self.shared.env.kind(Kind::StateMachine);
        let db = Database::open(&dir, kind).map_err(io_error)?;
        let loaded = load::load(&db).map_err(io_error)?;
        self.shared.failpoints.hit(Failpoint::InstallBeforeMarker)?;
        load::set_current(&self.shared.dir, generation)?;
        self.shared.failpoints.hit(Failpoint::InstallAfterMarker)?;
        self.db.delete_on_drop();
        self.db = Arc::new(db);
        self.generation = generation;
        self.state = loaded.state;
        self.applied = loaded.applied;
        self.events = EventLog::load(&self.db, loaded.first_event_index);
        self.catalog = loaded.catalog;
        self.shared.segments.verify(&self.catalog)?;
        let is_inconsistent = &self.shared.is_inconsistent;
        is_inconsistent.store(loaded.is_inconsistent, Ordering::Release);
        self.publish();
        self.shared.snapshots.install_copy(meta, snapshot)?;
        self.shared
            .durable
            .send_replace(meta.last_log_id.map(|last| last.index));
        Ok(())
    }
}

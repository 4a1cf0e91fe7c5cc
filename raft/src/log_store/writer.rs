//! Log writer with group commit: queued operations share one write batch and one fsync.
//!
//! Operations are written in the order in which they were queued; votes and entries share the
//! batch, so a later one is never durable without an earlier one. After the first failed write or
//! fsync every operation fails, queued ones included: a failed fsync may have dropped dirty pages,
//! so a successful retry would prove nothing.

use std::io;
use std::sync::mpsc;
use std::sync::{Arc, PoisonError};

use openraft::storage::IOFlushed;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};

use super::cache::next;
use super::watermark::Watermark;
use super::{Shared, keys};
use crate::codec;
use crate::database::{WriteBatch, storage};
use crate::error::{RaftError, io_error};
use crate::failpoints::Failpoint;
use crate::layout;
use crate::limits;
use crate::types::{Entry, LogId, TypeConfig, Vote};

type Done = oneshot::Sender<io::Result<()>>;

pub(crate) enum WriteOp {
    Append {
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        done: Done,
    },
    /// Does not have to be durable.
    Committed(Option<LogId>),
    Peers {
        record: Vec<u8>,
        done: Done,
    },
    Truncate {
        last: Option<LogId>,
        done: Done,
    },
    Purge {
        upto: LogId,
        done: Done,
    },
    Stop,
}

impl WriteOp {
    /// The failpoints before the operation is written and after it is durable.
    fn failpoints(&self) -> Option<(Failpoint, Failpoint)> {
        match self {
            WriteOp::Append { .. } => Some((Failpoint::AppendWrite, Failpoint::AppendSynced)),
            WriteOp::Vote { .. } => Some((Failpoint::VoteWrite, Failpoint::VoteSynced)),
            WriteOp::Truncate { .. } => Some((Failpoint::TruncateWrite, Failpoint::TruncateSynced)),
            WriteOp::Purge { .. } => Some((Failpoint::PurgeWrite, Failpoint::PurgeSynced)),
            WriteOp::Committed(_) | WriteOp::Peers { .. } | WriteOp::Stop => None,
        }
    }
}

/// An operation with its queue permit.
pub(crate) type Queued = (WriteOp, Option<OwnedSemaphorePermit>);

pub(crate) struct LogWriter {
    pub(crate) shared: Arc<Shared>,
    pub(crate) watermark: Watermark,
    pub(crate) queue: mpsc::Receiver<Queued>,
    pub(crate) failed: watch::Sender<Option<RaftError>>,
    pub(crate) poisoned: Option<String>,
}

impl Drop for LogWriter {
    /// Stops the head if the writer panicked: queued operations would never be answered.
    fn drop(&mut self) {
        if std::thread::panicking() {
            RaftError::Fatal("the log writer panicked".into()).report(&self.failed);
        }
    }
}

impl LogWriter {
    /// Writes until stopped.
    pub(crate) fn run(mut self) {
        while let Some(group) = self.next_group() {
            let stop = group.iter().any(|(op, _)| matches!(op, WriteOp::Stop));
            self.commit(group);
            if stop {
                break;
            }
        }
        if self.poisoned.is_none() {
            // Nothing more is acknowledged; after an error the older watermark is still valid.
            let _ = self.watermark.sync();
        }
    }

    /// Waits for queued operations. Syncs the watermark while the queue is empty.
    fn next_group(&mut self) -> Option<Vec<Queued>> {
        let first = if self.watermark.is_dirty() && self.poisoned.is_none() {
            match self.queue.recv_timeout(limits::WATERMARK_SYNC_INTERVAL) {
                Ok(op) => op,
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    let synced = self.watermark.sync();
                    // A failure is recorded; the next operation fails.
                    let _ = self.check(synced);
                    self.queue.recv().ok()?
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return None,
            }
        } else {
            self.queue.recv().ok()?
        };
        let mut group = vec![first];
        self.fill(&mut group);
        Some(group)
    }

    fn fill(&self, group: &mut Vec<Queued>) {
        while group.len() < limits::LOG_GROUP_MAX {
            match self.queue.try_recv() {
                Ok(op) => group.push(op),
                Err(_) => break,
            }
        }
    }

    /// Writes one group of the queued operations. Returns false if there were none.
    pub(crate) fn write_queued(&mut self) -> bool {
        let mut group = Vec::new();
        self.fill(&mut group);
        let wrote = !group.is_empty();
        if wrote {
            self.commit(group);
        }
        wrote
    }

    fn commit(&mut self, group: Vec<Queued>) {
        let result = match &self.poisoned {
            Some(reason) => Err(io_error(format!("the log writer failed earlier: {reason}"))),
            None => {
                let written = self.write(&group);
                self.check(written)
            }
        };
        for (op, permit) in group {
            self.complete(op, &result);
            drop(permit);
        }
    }

    /// Writes a group durably.
    fn write(&mut self, group: &[Queued]) -> io::Result<()> {
        let mut batch = WriteBatch::default();
        let mut durable = false;
        for (op, _) in group {
            durable |= self.stage(&mut batch, op)?;
        }
        if durable {
            self.shared.failpoints.hit(Failpoint::LogWrite)?;
            self.hit_failpoints(group, |(before, _)| before)?;
        }
        self.shared.db.write(batch, durable)?;
        if durable {
            self.shared.failpoints.hit(Failpoint::LogSynced)?;
            self.hit_failpoints(group, |(_, after)| after)?;
        }
        let mut last = None;
        for (op, _) in group {
            match op {
                WriteOp::Append { entries, .. } => {
                    last = entries.last().map(|entry| entry.log_id).or(last);
                }
                // Earlier entries of the group may be truncated; the watermark is already lowered.
                WriteOp::Truncate { .. } => last = None,
                WriteOp::Vote { vote, .. } => self.watermark.vote(vote.leader_id.term)?,
                WriteOp::Committed(_)
                | WriteOp::Peers { .. }
                | WriteOp::Purge { .. }
                | WriteOp::Stop => {}
            }
        }
        if let Some(last) = last {
            self.watermark.advance(last)?;
        }
        if self.watermark.is_due() {
            self.watermark.sync()
        } else {
            Ok(())
        }
    }

    /// Hits the failpoints of each operation in a group.
    fn hit_failpoints(
        &self,
        group: &[Queued],
        side: fn((Failpoint, Failpoint)) -> Failpoint,
    ) -> io::Result<()> {
        let failpoints = group.iter().filter_map(|(op, _)| op.failpoints());
        failpoints
            .map(side)
            .try_for_each(|point| self.shared.failpoints.hit(point))
    }

    /// Adds an operation to the batch. Returns whether it must be durable before it is answered.
    fn stage(&mut self, batch: &mut WriteBatch, op: &WriteOp) -> io::Result<bool> {
        match op {
            WriteOp::Append { entries, .. } => {
                for entry in entries {
                    let key = keys::entry(entry.log_id.index);
                    batch.put(key, codec::encode_entry(&key, entry));
                }
            }
            WriteOp::Vote { vote, .. } => put_meta(batch, keys::VOTE, &layout::Vote::from(*vote)),
            WriteOp::Committed(committed) => {
                put_meta(batch, keys::COMMITTED, &committed.map(layout::LogId::from));
                return Ok(false);
            }
            WriteOp::Peers { record, .. } => batch.put(keys::PEERS, record),
            WriteOp::Truncate { last, .. } => {
                self.watermark.rewind(*last)?;
                let from = keys::entry(next(last.as_ref()));
                batch.delete_range(from.as_slice(), keys::ENTRIES_END.as_slice());
            }
            WriteOp::Purge { upto, .. } => {
                put_meta(batch, keys::PURGED, &layout::LogId::from(*upto));
                let (from, to) = (keys::entry(0), keys::entry(upto.index + 1));
                batch.delete_range(from, to);
            }
            WriteOp::Stop => return Ok(false),
        }
        Ok(true)
    }

    fn complete(&self, op: WriteOp, result: &io::Result<()>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        match op {
            WriteOp::Append { entries, done } => {
                if let (Ok(()), Some(last)) = (&result, entries.last()) {
                    let mut cache = self
                        .shared
                        .cache
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner);
                    cache.flushed(last.log_id);
                }
                done.io_completed(result);
            }
            // The caller may have been cancelled.
            WriteOp::Vote { done, .. }
            | WriteOp::Peers { done, .. }
            | WriteOp::Truncate { done, .. }
            | WriteOp::Purge { done, .. } => drop(done.send(result)),
            WriteOp::Committed(_) | WriteOp::Stop => {}
        }
    }

    /// Records the first failure and reports it, which stops the head.
    fn check(&mut self, result: io::Result<()>) -> io::Result<()> {
        if let Err(error) = &result
            && self.poisoned.is_none()
        {
            tracing::error!(%error, "cannot write the log, stopping this head");
            self.poisoned = Some(error.to_string());
            storage(self.shared.db.path(), error).report(&self.failed);
        }
        result
    }
}

pub(crate) fn put_meta<T: Serialize>(batch: &mut WriteBatch, key: &[u8], value: &T) {
    batch.put(key, codec::encode(key, value));
}

//! Records of the history, and the segments that they are stored and sent in.

use std::io;

use model::accounting::{AuditEvent, UsageRecord};
use model::history::PurgedJob;
use model::job::FinishedJob;
use model::task::FinishedTask;
use model::{LogIndex, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::io_error;

/// A record of the history. It never changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    Job(Box<FinishedJob>),
    Task(FinishedTask),
    /// With the cluster time of its log entry.
    Usage(Timestamp, Box<UsageRecord>),
    Audit(LogIndex, AuditEvent),
}

/// The content of a closed segment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Segment {
    /// Records of the same kind are in log order.
    Retained(Vec<Record>),
    /// What remains of its jobs.
    Purged(Vec<PurgedJob>),
}

/// Summary of a segment; the same on all heads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SegmentInfo {
    /// Counts from 0.
    pub(crate) number: u64,
    /// Bytes of all earlier segments, including purged ones.
    pub(crate) offset: u64,
    /// Bytes of its encoded records.
    pub(crate) bytes: u64,
    pub(crate) records: u32,
    /// How many of the records are jobs.
    pub(crate) jobs: u32,
    /// How many of the records are audit events.
    pub(crate) audit_events: u32,
    /// The log entry of the first record.
    pub(crate) first_index: LogIndex,
    /// The log entry of the last record.
    pub(crate) last_index: LogIndex,
    /// The lowest cluster time of a record.
    pub(crate) earliest: Timestamp,
    /// The highest cluster time of a record.
    pub(crate) latest: Timestamp,
}

/// This head does not have a segment that a query needs.
#[derive(Debug, thiserror::Error)]
#[error("segment {0} of the history is not on this head")]
pub(crate) struct MissingSegment(pub(crate) u64);

impl Record {
    pub(crate) fn as_job(&self) -> Option<&FinishedJob> {
        match self {
            Record::Job(job) => Some(job),
            Record::Task(_) | Record::Usage(..) | Record::Audit(..) => None,
        }
    }

    pub(crate) fn as_task(&self) -> Option<&FinishedTask> {
        match self {
            Record::Task(task) => Some(task),
            Record::Job(_) | Record::Usage(..) | Record::Audit(..) => None,
        }
    }
}

impl SegmentInfo {
    /// Bytes of this and all earlier segments.
    pub(crate) fn end(&self) -> u64 {
        self.offset + self.bytes
    }

    /// The empty segment that follows this one.
    pub(super) fn next(&self) -> SegmentInfo {
        SegmentInfo {
            number: self.number + 1,
            offset: self.end(),
            ..SegmentInfo::default()
        }
    }

    /// Counts a record of the entry with this index and cluster time.
    pub(super) fn add(&mut self, record: &Record, index: LogIndex, time: Timestamp) {
        if self.records == 0 {
            (self.first_index, self.earliest) = (index, time);
        }
        // Postcard fails only on sequences of unknown length; no record has one.
        let bytes = postcard::serialize_with_flavor(record, postcard::ser_flavors::Size::default());
        self.bytes += bytes.unwrap_or(0) as u64;
        self.records += 1;
        self.jobs += u32::from(matches!(record, Record::Job(_)));
        self.audit_events += u32::from(matches!(record, Record::Audit(..)));
        self.last_index = index;
        (self.earliest, self.latest) = (self.earliest.min(time), self.latest.max(time));
    }
}

impl From<MissingSegment> for io::Error {
    fn from(missing: MissingSegment) -> io::Error {
        io::Error::other(missing)
    }
}

/// Decodes the value that is stored under a key.
pub(super) fn decode<T: DeserializeOwned>(key: &[u8], bytes: &[u8]) -> io::Result<T> {
    model::format::decode(bytes).map_err(|reason| {
        let key = key.escape_ascii();
        io_error(format!("cannot decode {key} in the history: {reason}"))
    })
}

//! Records of the history, and the segments that they are stored and sent in.

use std::io;

use model::history::PurgedJob;
use model::history::accounting::{AuditEvent, UsageRecord, UsageSum};
use model::jobs::FinishedJob;
use model::jobs::task::FinishedTask;
use model::{LogIndex, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::io_error;

/// Enough for the encoding of most records, in bytes.
const RECORD_CAPACITY: usize = 512;

/// A record of the history. It never changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    Job(Box<FinishedJob>),
    Task(FinishedTask),
    /// With the cluster time of its log entry, or the end of an imported job.
    Usage(Timestamp, Box<UsageRecord>),
    Audit(LogIndex, AuditEvent),
    /// Replaces usage records when the jobs of their segment are purged.
    UsageSum(Box<UsageSum>),
    /// Written only by release 0.1.0, for records that did not decode: the sum of their checksums.
    Lost(u64),
}

/// The content of a closed segment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Segment {
    /// Records of the same kind are in log order.
    Complete(Vec<Record>),
    /// What remains of its jobs.
    AllPurged(Vec<PurgedJob>),
    /// What remains of its jobs, with its sums of usage and its audit events.
    JobsPurged(Vec<PurgedJob>, Vec<Record>),
}

/// How much of a segment is purged. The stages follow each other in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) enum Stage {
    Complete,
    JobsPurged,
    AllPurged,
}

/// Sums of the CRC-32 of all records since the first segment, which identify a segment and those
/// before it. They do not depend on the order of records, because the store groups them by kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Checksums {
    /// Without the records of this segment.
    pub(crate) before: u64,
    /// With them.
    pub(crate) after: u64,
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
    /// Like `earliest`, but with the times of imported usage records.
    pub(crate) earliest_usage: Timestamp,
    /// The highest cluster time of a record.
    pub(crate) latest: Timestamp,
    pub(crate) checksums: Checksums,
    /// True once its jobs and tasks are purged.
    pub(crate) are_jobs_purged: bool,
}

/// This head does not have a segment that a query needs.
#[derive(Debug, thiserror::Error)]
#[error("segment {0} of the history is not on this head")]
pub(crate) struct MissingSegment(pub(crate) u64);

impl Record {
    pub(crate) fn as_job(&self) -> Option<&FinishedJob> {
        match self {
            Record::Job(job) => Some(job),
            Record::Task(_)
            | Record::Usage(..)
            | Record::Audit(..)
            | Record::UsageSum(_)
            | Record::Lost(_) => None,
        }
    }

    pub(crate) fn as_task(&self) -> Option<&FinishedTask> {
        match self {
            Record::Task(task) => Some(task),
            Record::Job(_)
            | Record::Usage(..)
            | Record::Audit(..)
            | Record::UsageSum(_)
            | Record::Lost(_) => None,
        }
    }

    pub(crate) fn as_usage(&self) -> Option<(Timestamp, &UsageRecord)> {
        match self {
            Record::Usage(at, record) => Some((*at, record)),
            Record::Job(_)
            | Record::Task(_)
            | Record::Audit(..)
            | Record::UsageSum(_)
            | Record::Lost(_) => None,
        }
    }

    /// The length and the CRC-32 of its encoding, which are the same in every release.
    fn measure(&self) -> (u64, u64) {
        if let Record::Lost(checksum) = self {
            return (0, *checksum);
        }
        let mut bytes = Vec::with_capacity(RECORD_CAPACITY);
        versioned::encode(self, &mut bytes);
        (bytes.len() as u64, crc32fast::hash(&bytes).into())
    }
}

impl Segment {
    /// True if the checksums are those of its records. Purged records cannot be checked.
    pub(crate) fn matches(&self, checksums: Checksums) -> bool {
        let Segment::Complete(records) = self else {
            return true;
        };
        checksums.remainder(records.iter()) == 0
    }
}

impl Checksums {
    /// What the records that are not among these add to the checksum; 0 if there are none.
    fn remainder<'a>(self, records: impl Iterator<Item = &'a Record>) -> u64 {
        let sums = records.map(|record| record.measure().1);
        let sum = sums.fold(self.before, u64::wrapping_add);
        self.after.wrapping_sub(sum)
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
            checksums: Checksums {
                before: self.checksums.after,
                after: self.checksums.after,
            },
            ..SegmentInfo::default()
        }
    }

    /// Counts a record of the entry with this index and cluster time.
    pub(super) fn add(&mut self, record: &Record, index: LogIndex, time: Timestamp) {
        if self.records == 0 {
            (self.first_index, self.earliest, self.earliest_usage) = (index, time, time);
        }
        let usage_time = record.as_usage().map_or(time, |(at, _)| at);
        self.earliest_usage = self.earliest_usage.min(usage_time);
        let (bytes, checksum) = record.measure();
        self.bytes += bytes;
        self.checksums.after = self.checksums.after.wrapping_add(checksum);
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

//! Retention of the history: finished jobs and tasks, accounting, and the audit log.
//!
//! The history is stored in segments beside the state (`docs/adr/0025-history.md`). The state knows
//! only the policy, and up to where the history has been purged.

pub mod accounting;
pub mod import;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

use crate::id::{JobId, LogIndex};
use crate::jobs::FinishedJob;
use crate::jobs::array::ArraySpec;
use crate::jobs::attempt::Outcome;
use crate::jobs::dependency::FinishedParent;
use crate::jobs::index_set::IndexSet;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::FinishedTask;
use crate::limits;
use crate::table::RecordKey;
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::UserName;

/// How much history the heads keep. The oldest segments are purged first. Sizes are those of the
/// encoded records, before compression and without indexes, so that all heads agree on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// A segment is purged when its newest record has this age; `None`: at no age.
    pub max_age: Option<Millis>,
    /// Jobs and tasks are purged while their segments are larger; `None`: at no size. Accounting
    /// and the audit log remain, so that no user can displace them.
    pub max_size: Option<Bytes>,
    /// The size at which a segment is closed.
    pub segment_size: Bytes,
}

/// Up to where each part of the history is purged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PurgePoints {
    /// Finished jobs and tasks. Their usage records are replaced by sums.
    pub jobs: PurgePoint,
    /// Accounting and the audit log. Never beyond `jobs`.
    pub accounting: PurgePoint,
}

/// The point up to which a part of the history is purged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PurgePoint {
    /// Segments that end before this log entry are purged.
    pub index: LogIndex,
    /// The part is complete from this time on.
    pub time: Timestamp,
}

/// What remains of a purged job: who may see it, and what dependents need to know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PurgedJob {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: UserName,
    /// The project that it was charged to.
    pub project: String,
    /// When its submission was committed.
    pub submitted_at: Timestamp,
    /// When its end was committed.
    pub finished_at: Timestamp,
    /// The outcome.
    pub outcome: Outcome,
    /// What dependents need to know.
    pub parent: FinishedParent,
    /// [`ArraySpec::indices`] and [`ArraySpec::only`] of an array.
    pub indices: Option<(IndexSet, Option<IndexSet>)>,
    /// True if `indices` and the unsuccessful tasks were dropped, because they were more than
    /// [`limits::PURGED_RANGES_MAX`] ranges.
    pub is_truncated: bool,
}

/// A record that the state holds beyond its purge, while its job is [needed](crate::files::need).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetAside {
    /// The owner of the job, against whose limit it counts.
    pub owner: UserName,
    /// The record.
    pub record: JobHistory,
}

/// A record of the history about a job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobHistory {
    /// That of the job itself.
    Job(Box<FinishedJob>),
    /// That of one of its tasks.
    Task(FinishedTask),
}

impl JobHistory {
    /// The job.
    pub fn job(&self) -> JobId {
        match self {
            JobHistory::Job(job) => job.id,
            JobHistory::Task(task) => task.id.job,
        }
    }

    pub(crate) fn key(&self) -> RecordKey {
        match self {
            JobHistory::Job(job) => RecordKey::SetAsideJob(job.id),
            JobHistory::Task(task) => RecordKey::SetAsideTask(task.id),
        }
    }
}

impl Default for Retention {
    /// 400 days, which allows a report of the last year, and 8 GiB in segments of 2 MiB.
    fn default() -> Self {
        Retention {
            max_age: Some(Millis::seconds(400 * 24 * 3600)),
            max_size: Some(Bytes::mebi(8 << 10)),
            segment_size: Bytes::mebi(2),
        }
    }
}

impl PurgedJob {
    /// A spec with only the indices of the job, for [`JobSpec::check_corresponds`].
    pub fn spec(&self) -> JobSpec {
        let array = self.indices.clone().map(|(indices, only)| ArraySpec {
            indices,
            only,
            ..ArraySpec::default()
        });
        JobSpec {
            array: array.map(Arc::new),
            ..JobSpec::default()
        }
    }
}

impl From<&FinishedJob> for PurgedJob {
    fn from(job: &FinishedJob) -> PurgedJob {
        let (mut parent, array) = (job.as_parent(), job.spec.array.as_deref());
        let ranges = array.map_or(0, ArraySpec::range_count) + parent.unsuccessful.range_count();
        let is_truncated = ranges > limits::PURGED_RANGES_MAX;
        if is_truncated {
            parent.unsuccessful = IndexSet::default();
        }
        let array = array.filter(|_| !is_truncated);
        PurgedJob {
            id: job.id,
            owner: job.owner.clone(),
            project: job.spec.project.clone(),
            submitted_at: job.submitted_at,
            finished_at: job.finished_at,
            outcome: job.outcome,
            parent,
            indices: array.map(|array| (array.indices.clone(), array.only.clone())),
            is_truncated,
        }
    }
}

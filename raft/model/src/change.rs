//! The result of applying one command: records to write and events to publish.
//!
//! The storage adapter writes every dirty record together with the applied index in one batch.
//! The event stream is fed from the same [`ChangeSet`].

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::history::accounting::{AuditEvent, UsageRecord};
use crate::id::{AttemptId, JobId, LogIndex, NodeId};
use crate::jobs::FinishedJob;
use crate::jobs::attempt::Outcome;
use crate::jobs::task::FinishedTask;
use crate::nodes::NodeStatus;
use crate::table::RecordKey;
use crate::unit::Timestamp;
use crate::users::UserName;

/// Everything that one command changed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ChangeSet {
    /// Keys of records to write, or to delete if the record no longer exists. In order, no
    /// duplicates.
    pub dirty: Vec<RecordKey>,
    /// Jobs that finished and were removed from the state.
    pub finished_jobs: Vec<FinishedJob>,
    /// Tasks of arrays that finished after at least one attempt.
    pub finished_tasks: Vec<FinishedTask>,
    /// New accounting records.
    pub usage_records: Vec<UsageRecord>,
    /// Finished jobs of another scheduler.
    pub imported_jobs: Vec<FinishedJob>,
    /// Their accounting records, which count as written when they finished.
    pub imported_usage: Vec<UsageRecord>,
    /// New entries of the audit log, in order.
    pub audit_events: Vec<AuditEvent>,
    /// Events to publish, in order.
    pub events: Vec<Event>,
}

/// The events of one log entry. A stream resumes after its index.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventBatch {
    /// The log index of the entry.
    pub index: LogIndex,
    /// The cluster time at which the entry was applied.
    pub time: Timestamp,
    /// The events, in order.
    pub events: Vec<Event>,
}

/// An event of the cluster's event stream.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Jobs with consecutive ids were submitted.
    JobsSubmitted {
        /// The user who submitted them.
        owner: UserName,
        /// The first job id.
        first: JobId,
        /// Number of jobs.
        count: u32,
    },
    /// Cancellation of a job was requested.
    CancelRequested {
        /// The job.
        job: JobId,
        /// The job's owner.
        owner: UserName,
        /// The user who requested it.
        by: UserName,
        /// Number of tasks to cancel; `None` for the whole job.
        tasks: Option<u64>,
    },
    /// A task was placed on a node.
    AttemptPlaced {
        /// The attempt.
        attempt: AttemptId,
        /// The job's owner.
        owner: UserName,
        /// The node.
        node: NodeId,
    },
    /// A node reported that an attempt is running.
    AttemptStarted {
        /// The attempt.
        attempt: AttemptId,
        /// The job's owner.
        owner: UserName,
        /// The node.
        node: NodeId,
    },
    /// A node reported that the processes of an attempt are frozen.
    AttemptSuspended {
        /// The attempt.
        attempt: AttemptId,
        /// The job's owner.
        owner: UserName,
        /// The node.
        node: NodeId,
    },
    /// A suspended attempt may run again.
    AttemptResumed {
        /// The attempt.
        attempt: AttemptId,
        /// The job's owner.
        owner: UserName,
        /// The node.
        node: NodeId,
    },
    /// An attempt finished.
    AttemptFinished {
        /// The attempt.
        attempt: AttemptId,
        /// The job's owner.
        owner: UserName,
        /// The node.
        node: NodeId,
        /// The outcome.
        outcome: Outcome,
        /// The exit code, if there was one.
        code: Option<i32>,
        /// True if the task is pending again.
        requeued: bool,
    },
    /// A node reported that an attempt has not used its CPUs or GPUs for long.
    AttemptIdle {
        /// The attempt.
        attempt: AttemptId,
        /// The job's owner.
        owner: UserName,
        /// The node.
        node: NodeId,
    },
    /// A job finished.
    JobFinished {
        /// The job.
        job: JobId,
        /// The job's owner.
        owner: UserName,
        /// The outcome.
        outcome: Outcome,
    },
    /// A node joined the cluster.
    NodeJoined {
        /// The node.
        node: NodeId,
        /// The node's name.
        name: String,
    },
    /// The status of a node changed.
    NodeStatus {
        /// The node.
        node: NodeId,
        /// The new status.
        status: NodeStatus,
    },
    /// A node was drained or resumed.
    NodeDrain {
        /// The node.
        node: NodeId,
        /// The drain reason; `None` if the node was resumed.
        reason: Option<String>,
    },
    /// A node was removed from the cluster.
    NodeRemoved {
        /// The node.
        node: NodeId,
        /// The node's name.
        name: String,
    },
    /// A user held, released or changed a job, or requested to suspend, resume or requeue it.
    JobUpdated {
        /// The job.
        job: JobId,
        /// The job's owner.
        owner: UserName,
        /// The user who did it.
        by: UserName,
        /// The change in words: `held`, `nice 5, queue gpu`.
        change: String,
    },
}

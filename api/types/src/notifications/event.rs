//! Cluster events, as `GET /events` streams them.
//!
//! Each event is one message of `text/event-stream`. One log entry can lead to several events; only
//! the last of them carries `id:` (the index of the entry), so a client that resumes after the last
//! ID it received misses nothing. `(index, sequence)` identifies an event, to detect repeated ones.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::jobs::JobState;

/// A cluster event. Which fields are set depends on `type`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Index of the log entry that caused the event.
    pub index: u64,
    /// Position among the events of the same log entry, from 0.
    #[serde(default)]
    pub sequence: u32,
    /// Time of the event.
    pub time: String,
    /// Event type: one of [`kind`]. Later versions may add types.
    #[serde(rename = "type")]
    pub kind: String,
    /// Job ID. For `job.submitted`: the first of `count` jobs.
    pub job: Option<u64>,
    /// Number of submitted jobs. Their IDs are consecutive.
    /// For `job.cancel_requested`: number of tasks, unless the whole job is cancelled.
    pub count: Option<u32>,
    /// Attempt ID, for example `12_0#1`.
    pub attempt: Option<String>,
    /// Owner of the job.
    pub owner: Option<String>,
    /// What was changed, in words: `held`, `nice 5, queue gpu`, `request to suspend`.
    pub change: Option<String>,
    /// User who requested the cancellation or the change.
    pub by: Option<String>,
    /// Node name.
    pub node: Option<String>,
    /// Final state of the attempt or job.
    pub state: Option<JobState>,
    /// Exit code of the attempt.
    pub exit_code: Option<i32>,
    /// True if the attempt has finished and the job was requeued.
    pub requeued: Option<bool>,
    /// New status of the node.
    pub status: Option<String>,
    /// Why the node is drained. Absent if it was resumed.
    pub reason: Option<String>,
}

/// The values of [`Event::kind`].
pub mod kind {
    /// Jobs were submitted: `job`, `count`, `owner`.
    pub const JOB_SUBMITTED: &str = "job.submitted";
    /// Cancellation of a job was requested: `job`, `owner`, `by`.
    pub const JOB_CANCEL_REQUESTED: &str = "job.cancel_requested";
    /// A user has held, released or changed a job, or requested to suspend, resume or requeue it:
    /// `job`, `owner`, `by`, `change`.
    pub const JOB_UPDATED: &str = "job.updated";
    /// An attempt has not used its CPUs or GPUs for long: `job`, `attempt`, `owner`, `node`.
    pub const JOB_IDLE: &str = "job.idle";
    /// A job has finished: `job`, `owner`, `state`.
    pub const JOB_FINISHED: &str = "job.finished";
    /// An attempt was assigned to a node: `job`, `attempt`, `owner`, `node`.
    pub const ATTEMPT_ASSIGNED: &str = "attempt.assigned";
    /// An attempt has started: `job`, `attempt`, `owner`, `node`.
    pub const ATTEMPT_STARTED: &str = "attempt.started";
    /// An attempt was suspended: `job`, `attempt`, `owner`, `node`.
    pub const ATTEMPT_SUSPENDED: &str = "attempt.suspended";
    /// An attempt was resumed: `job`, `attempt`, `owner`, `node`.
    pub const ATTEMPT_RESUMED: &str = "attempt.resumed";
    /// An attempt has finished: `job`, `attempt`, `owner`, `node`, `state`, `exit_code`,
    /// `requeued`.
    pub const ATTEMPT_FINISHED: &str = "attempt.finished";
    /// A node has joined the cluster: `node`.
    pub const NODE_JOINED: &str = "node.joined";
    /// The status of a node has changed: `node`, `status`.
    pub const NODE_STATUS: &str = "node.status";
    /// A node was drained (`reason` is set) or resumed: `node`.
    pub const NODE_DRAIN: &str = "node.drain";
    /// A node was removed from the cluster: `node`.
    pub const NODE_REMOVED: &str = "node.removed";

    /// Every event type.
    pub const ALL: [&str; 14] = [
        JOB_SUBMITTED,
        JOB_CANCEL_REQUESTED,
        JOB_UPDATED,
        JOB_IDLE,
        JOB_FINISHED,
        ATTEMPT_ASSIGNED,
        ATTEMPT_STARTED,
        ATTEMPT_SUSPENDED,
        ATTEMPT_RESUMED,
        ATTEMPT_FINISHED,
        NODE_JOINED,
        NODE_STATUS,
        NODE_DRAIN,
        NODE_REMOVED,
    ];
}

/// Query parameters of `GET /events`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct EventQuery {
    /// Only events after this log index. `Last-Event-ID` takes precedence. Default: the
    /// current index, with `follow=false` the one 100,000 entries earlier.
    pub after: Option<u64>,
    /// Only events at or after this time (RFC 3339), as far as they have not been deleted.
    pub since: Option<String>,
    /// Close the stream before the first event at or after this time (RFC 3339).
    pub until: Option<String>,
    /// Only events of this job.
    pub job: Option<u64>,
    /// Only these event types, separated by commas. `job` selects every `job.…` type.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// `false`: close the stream after the events that exist already. Default: `true`.
    pub follow: Option<bool>,
}

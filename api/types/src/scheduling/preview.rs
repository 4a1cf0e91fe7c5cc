//! What a change of the cluster would do to its jobs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Request body of `POST /previews`: the name and the body of the request that would make a change.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewRequest {
    /// What is changed.
    pub kind: PreviewKind,
    /// The user, project, queue, node or reservation.
    pub name: String,
    /// The body. Absent: the request is `DELETE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub request: Option<serde_json::Value>,
}

/// The request that a preview stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PreviewKind {
    /// `PUT /users/{name}/quota`.
    Quota,
    /// `PUT /projects/{name}`.
    Project,
    /// `PUT /queues/{name}`.
    Queue,
    /// `POST /nodes/{node}/drain`.
    Drain,
    /// `PUT /reservations/{name}`.
    Reservation,
}

/// Response of `POST /previews`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// Number of jobs that would not start until something else changes.
    pub never: u64,
    /// Number of jobs of which a running task would be stopped.
    pub preempted: u64,
    /// Number of jobs that would start later.
    pub later: u64,
    /// Number of jobs that would start sooner.
    pub sooner: u64,
    /// Number of jobs that are too far back in the queue to tell.
    pub undecided: u64,
    /// The affected jobs, the worst first; at most 1,000.
    pub items: Vec<AffectedJob>,
}

/// A job that a change affects. The start of an array is that of its last task.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct AffectedJob {
    /// Job ID.
    pub id: u64,
    /// Job name.
    pub name: String,
    /// Its owner.
    pub owner: String,
    /// `never`, `preempted`, `later` or `sooner`.
    pub effect: String,
    /// By how much its start moves, if both starts are known.
    pub shift_seconds: Option<u64>,
    /// Its start with the change, if that is known.
    pub starts_at: Option<String>,
    /// Why it would never start.
    pub reason: Option<String>,
}

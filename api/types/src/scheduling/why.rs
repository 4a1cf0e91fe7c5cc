//! Why a job is pending, and when it is expected to start.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::{JobState, ReasonCode};

/// Response of `GET /jobs/{id}/why` and `POST /jobs:check`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    /// Time of the explanation, by the head's clock.
    pub time: String,
    /// State of the job or task.
    pub state: JobState,
    /// True if the job or task waits to start, or the array has such a task. Otherwise the other
    /// fields are empty.
    pub pending: bool,
    /// For a check: the warnings that the submission would get.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Index of the task that is explained, for an array: the requested one, or the next to start.
    pub task: Option<u32>,
    /// Everything that blocks the start. Empty if the task is about to start.
    pub blockers: Vec<Blocker>,
    /// The nodes that run jobs, counted by what keeps the task from them; largest count first.
    pub nodes: Vec<NodeCount>,
    /// Place among the jobs of all users that wait only for nodes or quotas, from 1. Absent if the
    /// job waits for something else.
    pub position: Option<u64>,
    /// Expected start. Absent if it is unknown.
    pub start: Option<StartEstimate>,
    /// Why the start is unknown, as text.
    pub start_unknown: Option<String>,
    /// The smallest change of the job that would start it sooner. Absent if there is none.
    pub suggestion: Option<Suggestion>,
    /// True if a program orders the jobs of this cluster. Position and start are then those under
    /// its fallback, the policy `multifactor`.
    pub is_fallback: bool,
}

/// One reason why a task cannot start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Blocker {
    /// The reason as a code for programs.
    pub reason_code: ReasonCode,
    /// The reason as text.
    pub reason: String,
}

/// Nodes with the same obstacle.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeCount {
    /// `free`, `busy`, `planned`, `reserved`, `too_small`, `too_large`, `label`, `runtime`,
    /// `drained` or `unavailable`. Later versions may add codes.
    pub code: String,
    /// The obstacle as text.
    pub message: String,
    /// Number of nodes.
    pub count: u64,
}

/// When a task is expected to start. Jobs that are submitted later are not foreseen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StartEstimate {
    /// If other jobs run as long as usual.
    pub expected: String,
    /// If they run as briefly as they have lately.
    pub earliest: String,
    /// If they run until their time limits. Absent if that is too far to tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<String>,
}

/// New values for fields of the job request. Absent fields stay unchanged.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Suggestion {
    /// True if the changed job would start at once.
    pub starts_now: bool,
    /// True if `POST /jobs:update` can make the change, and it would affect no task on a node.
    pub can_update: bool,
    /// A shorter time limit, in seconds.
    pub time_limit_seconds: Option<u64>,
    /// Fewer CPU cores.
    pub cpu: Option<f64>,
    /// Less memory, in bytes.
    pub memory_bytes: Option<u64>,
    /// Number of GPUs. They are of any model unless `gpu_model` is set.
    pub gpus: Option<u32>,
    /// Model of these GPUs.
    pub gpu_model: Option<String>,
    /// Fewer nodes.
    pub nodes: Option<u32>,
    /// An element to remove from `constraints`.
    pub without_constraint: Option<String>,
    /// `false`: share the node.
    pub exclusive: Option<bool>,
    /// A lower nice value.
    pub nice: Option<i64>,
}

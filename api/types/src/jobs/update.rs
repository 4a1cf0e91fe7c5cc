//! Requests to change active jobs, and their response.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Request body of `POST /jobs:update`. Absent fields stay unchanged.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateRequest {
    /// IDs of the jobs to change, from 1 to 10,000.
    pub ids: Vec<u64>,
    /// `true`: start no more tasks of the jobs. `false`: release them.
    pub hold: Option<bool>,
    /// Maximum number of tasks of each array that run at once. 0: no limit. Running tasks continue.
    pub max_running: Option<u32>,
    /// Time limit in seconds. Applies to running tasks too.
    pub time_limit_seconds: Option<u64>,
    /// Nice value, from 0 to 10000.
    pub nice: Option<i64>,
    /// Queue. Only for jobs without a task on a node.
    pub queue: Option<String>,
    /// Tags, which replace the current ones.
    pub tags: Option<Vec<String>>,
}

/// Request body of `POST /jobs:suspend`, `POST /jobs:resume` and `POST /jobs:requeue`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ControlRequest {
    /// IDs of the jobs, from 1 to 10,000.
    pub ids: Vec<u64>,
    /// Only these tasks of an array, for example `1-5,9`. Requires exactly one ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tasks: Option<String>,
}

/// Response of requests to change jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UpdateResponse {
    /// Results, in the order of the requested job IDs.
    pub items: Vec<UpdatedJob>,
}

/// Result of the update of one job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct UpdatedJob {
    /// Job ID.
    pub id: u64,
    /// Result of the update.
    pub result: UpdateResult,
    /// The reason for `denied`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Result of an update. Unless it is `updated`, the job is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpdateResult {
    /// The job has the requested values.
    Updated,
    /// The job has finished or does not exist, or the caller may not change it.
    NotFound,
    /// The job has no pending task to hold.
    NotPending,
    /// `max_running` applies only to arrays.
    NotArray,
    /// An operator or a manager of the project holds the job.
    HeldByOther,
    /// None of the tasks is on a node, or they are being stopped.
    NotRunning,
    /// A limit, the policy, or the change of an operator or manager forbids it.
    Denied,
}

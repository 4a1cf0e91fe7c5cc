//! Query parameters of job operations, and of paginated lists.

use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

/// Maximum number of [`JobQuery::ids`].
pub const IDS_MAX: usize = 300;

/// Query parameters of `GET /jobs`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct JobQuery {
    /// Exactly these jobs and tasks, active or finished, in this order: `12,13_4`. At most 300, and
    /// no other parameter. Those that are not found are omitted. The read is linearizable, and
    /// arrays have the indices of their tasks.
    pub ids: Option<String>,
    /// Job states, separated by commas. Final states select finished jobs.
    pub state: Option<String>,
    /// Only jobs of this user. Default: the caller.
    pub user: Option<String>,
    /// Jobs of all users.
    pub all_users: Option<bool>,
    /// Only jobs in this project: those of all users if the caller may see them, else the caller's.
    pub project: Option<String>,
    /// Only jobs in this queue.
    pub queue: Option<String>,
    /// Only jobs with this container image.
    pub image: Option<String>,
    /// Include finished jobs.
    pub include_finished: Option<bool>,
    /// Only jobs with this tag.
    pub tag: Option<String>,
    /// Only jobs whose name contains this text.
    pub name: Option<String>,
    /// Only active jobs on this node, given by name or ID.
    pub node: Option<String>,
    /// Only jobs submitted (if active) or finished at or after this time.
    pub since: Option<String>,
    /// Only jobs submitted (if active) or finished before this time.
    pub until: Option<String>,
    /// Only finished jobs whose `result` satisfies these conditions, separated by commas:
    /// `result.auc>0.9`. They are applied to each page, which may therefore be short or empty.
    #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
    pub conditions: Option<String>,
    /// Maximum number of jobs, from 1 to 1,000. Default: 50.
    pub limit: Option<u32>,
    /// Position to continue from: `next_cursor` of the previous page, with the same filters.
    pub cursor: Option<String>,
    /// List a job with its repairs as one item, which has `lineage.counts`. The filters and the
    /// order apply to its last repair, once the job itself has finished.
    pub merge_repairs: Option<bool>,
}

/// Query parameters of paginated lists.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// Maximum number of items, from 1 to 1,000. Default: 1,000.
    pub limit: Option<u32>,
    /// Position to continue from: `next_cursor` of the previous page.
    pub cursor: Option<String>,
}

/// Query parameters of `GET /jobs/{id}`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ReadQuery {
    /// `stale`: respond from the local state of this head, without asking the quorum. Default:
    /// linearizable read.
    pub consistency: Option<String>,
    /// Return the job as in lists: without its `spec` and without the indices of its tasks.
    pub brief: Option<bool>,
}

/// Query parameters of `GET /jobs/{id}/wait`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct WaitQuery {
    /// Maximum time to wait, in seconds, up to 60. Default: 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u32>,
}

/// Query parameters of `GET /jobs/{id}/logs`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct LogQuery {
    /// `stdout` or `stderr`. Default: `stdout`.
    pub stream: Option<String>,
    /// Byte offset to start at. Negative: number of bytes before the end.
    pub offset: Option<i64>,
    /// Keep the response open and stream new output until the attempt ends.
    pub follow: Option<bool>,
    /// Attempt number. Default: the current or last attempt.
    pub attempt: Option<u32>,
}

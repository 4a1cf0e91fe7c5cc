//! What the heads store for each user, and what a removal would take away.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Query parameters of `GET /storage`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct StorageQuery {
    /// Also report what the jobs of each user take on the nodes, and list users who have only that.
    pub include_jobs: Option<bool>,
}

/// The storage of all users who have any.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StorageList {
    /// The users, by name.
    pub items: Vec<UserStorage>,
    /// The quota of each user for kept results and images together.
    pub keep_quota_bytes: u64,
    /// The quota of each user for uploads.
    pub upload_quota_bytes: u64,
}

/// What the heads or the bucket store for one user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UserStorage {
    /// The user.
    pub user: String,
    /// True if the account is disabled.
    pub disabled: bool,
    /// The number of kept jobs.
    pub kept_jobs: u64,
    /// Their size.
    pub kept_bytes: u64,
    /// The number of those whose copy is blocked, damaged or lost.
    pub failing_jobs: u64,
    /// The size of the stored images.
    pub image_bytes: u64,
    /// The size of the checkpoints on the heads.
    #[serde(default)]
    pub checkpoint_bytes: u64,
    /// The size of the uploads and environments.
    pub upload_bytes: u64,
    /// The number of jobs with guests.
    pub shared_jobs: u64,
    /// With `include_jobs`: the size of the directories of finished jobs on the nodes, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_bytes: Option<u64>,
    /// With `include_jobs`: the GPUs of running jobs, if any. Shares of a GPU are rounded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpus: Option<u32>,
}

/// Query parameters of `DELETE /jobs/{id}/files/content`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct FileRemovalQuery {
    /// Path below the directory of the attempt.
    pub path: String,
    /// Attempt number. Default: the current or last attempt.
    pub attempt: Option<u32>,
    /// Free only the node, and leave what is kept readable, also for guests. Default: false.
    pub node_only: Option<bool>,
    /// Proceed even if a copy, an unfinished job or a correction needs it. Default: false.
    pub lose_results: Option<bool>,
}

/// Query parameters of the requests that remove a node or a kept copy.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct LossQuery {
    /// Proceed even if results are lost that are still needed. Default: false.
    pub lose_results: Option<bool>,
}

/// Query parameters of `GET /nodes/{node}/losses`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct NodeLossQuery {
    /// For operators: also list the results that have not expired, and exist only on this node.
    pub include_unexpired: Option<bool>,
}

/// The jobs that a removal would harm.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LossList {
    /// The jobs.
    pub items: Vec<Loss>,
    /// The number of further jobs that could not be examined, and may be harmed too.
    pub unchecked: u64,
}

/// What one job would lose.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Loss {
    /// The job.
    pub job: u64,
    /// True if it has not finished, and needs what is removed.
    pub waiting: bool,
    /// A sentence that names the job and the loss.
    pub message: String,
}

impl LossList {
    /// One line for each loss.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.items.iter().map(|loss| loss.message.clone()));
        if self.unchecked > 0 {
            lines.push(format!(
                "further jobs that could not be checked: {}",
                self.unchecked
            ));
        }
        lines
    }
}

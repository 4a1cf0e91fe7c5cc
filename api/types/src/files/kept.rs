//! Jobs whose results, logs, code and environment outlive their nodes and the history.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Request body of `POST /jobs/{id}/kept`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KeepRequest {
    /// Paths in the working directory, besides those that are kept already. Without any of
    /// either, all that the job has written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// Delete these paths from the copy instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove: bool,
    /// Delete them even if an unfinished job takes them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lose_results: bool,
    /// Also set this title, as `PUT /jobs/{id}/title` does. If one is refused, both are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
}

/// Query parameters of `GET /kept`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct KeptQuery {
    /// For administrators: the owner. Default: the caller.
    pub user: Option<String>,
}

/// Kept jobs of one user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeptList {
    /// The jobs, the oldest first.
    pub items: Vec<KeptJob>,
    /// What all kept jobs of that user count against the quota.
    pub usage_bytes: u64,
    /// The quota.
    pub quota_bytes: u64,
}

/// What is kept of a job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeptJob {
    /// The ID of the job.
    pub job: u64,
    /// Its name.
    pub name: String,
    /// The job that it repairs.
    pub repairs: Option<u64>,
    /// The paths in its working directory.
    pub paths: Vec<String>,
    /// How much of them is stored.
    pub state: KeptState,
    /// Unless it is `pending` or `kept`: the cause and the remedy.
    pub message: Option<String>,
    /// The paths at which no task has written a file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub empty_paths: Vec<String>,
    /// The number of stored files, without logs.
    pub files: u64,
    /// What it counts against the quota.
    pub size_bytes: u64,
    /// When they were stored.
    pub kept_at: Option<String>,
    /// True if its uploaded files, its environment and its images are no longer kept with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inputs_removed: bool,
    /// The user to whom an administrator has given it, and who now decides about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keeper: Option<String>,
    /// What its tasks keep on a volume. That is not counted in `files` and `size_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_volume: Option<KeptOnVolume>,
}

/// The results of a job on a volume.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeptOnVolume {
    /// The folder of the job, as `VOLUME/PATH`.
    pub folder: String,
    /// Those of the kept paths that are there.
    pub paths: Vec<String>,
    /// The number of files that its tasks have put there; 0 until the job is kept.
    pub files: u64,
    /// Their size.
    pub size_bytes: u64,
}

/// See [`KeptJob::state`].
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    Debug,
    Default,
    Serialize,
    Deserialize,
    ToSchema,
    strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum KeptState {
    /// The job has not finished, or is being copied.
    #[default]
    Pending,
    /// All is stored.
    Kept,
    /// Something is missing from what is stored.
    Incomplete,
    /// It cannot be stored now. Its nodes keep the files, and the cluster tries again.
    Blocked,
}

//! What a person has in the cluster, and what happens to it when they leave.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::files::kept::{KeptJob, KeptOnVolume};
use crate::files::share::Share;
use crate::jobs::schedule::Schedule;

/// What a user has in the cluster.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Belongings {
    /// True if the account is disabled.
    pub disabled: bool,
    /// The unfinished jobs, the oldest first; at most 1,000.
    pub jobs: Vec<UnfinishedJob>,
    /// The number of all unfinished jobs.
    pub job_count: u64,
    /// The schedules.
    pub schedules: Vec<Schedule>,
    /// The analyses that the user offers. They stay until they are withdrawn.
    pub analyses: Vec<OfferedAnalysis>,
    /// The jobs that the user shares.
    pub shares: Vec<Share>,
    /// The kept results that count against the user's quota.
    pub kept: Vec<KeptResult>,
    /// The folders that the user's kept jobs have on volumes. They stay the user's.
    pub folders: Vec<KeptOnVolume>,
}

/// See [`Belongings::jobs`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UnfinishedJob {
    /// Its ID.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// `held`, `waiting`, `running`, or `stopping` once it is cancelled.
    pub activity: String,
}

/// See [`Belongings::analyses`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct OfferedAnalysis {
    /// Its name.
    pub name: String,
    /// The projects whose members may run it.
    pub projects: Vec<String>,
}

/// See [`Belongings::kept`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeptResult {
    /// Its title, or else the name of its job.
    pub title: String,
    /// What is kept.
    pub kept: KeptJob,
}

/// Request body of `POST /users/{name}/leave`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LeaveRequest {
    /// Disable the account. That ends its tokens, and pauses its schedules.
    pub disable: bool,
    /// Pause the schedules, and cancel all unfinished jobs.
    pub cancel: bool,
    /// Give all kept results to this user, who can then read, share and delete them, and bears
    /// their quota. That user sees no script, variables or uploads. Files on volumes stay as they
    /// are, and that user needs access to them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub give_to: Option<String>,
}

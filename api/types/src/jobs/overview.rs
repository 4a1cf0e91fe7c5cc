//! Numbers of jobs, and a summary of the cluster.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::top::{ClusterTotals, TopQueue};
use super::{JobState, ReasonCode};
use crate::history::usage::UsageRow;

/// What jobs are counted by.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum CountBy {
    /// By state.
    State,
    /// By owner.
    User,
    /// By project.
    Project,
    /// By queue.
    Queue,
    /// By name.
    Name,
    /// By tag. A job counts once for each of its tags.
    Tag,
}

impl CountBy {
    /// All values.
    pub const ALL: [CountBy; 6] = [
        CountBy::State,
        CountBy::User,
        CountBy::Project,
        CountBy::Queue,
        CountBy::Name,
        CountBy::Tag,
    ];

    /// The name in the API. It is also the name of the filter that selects a group.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Response of `GET /job-counts/{by}`. An array counts as one job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct JobCounts {
    /// The largest groups, the largest first.
    pub items: Vec<JobCount>,
    /// Number of smaller groups, which are left out.
    pub omitted_groups: u64,
    /// True if only the newest active jobs were counted.
    pub partial_active: bool,
    /// True if only the jobs that finished last were counted.
    pub partial_finished: bool,
    /// Names the jobs that were not counted, because `where` needs a result that is unreadable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unread: Option<String>,
}

/// The number of jobs in a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct JobCount {
    /// Name of the group, for example the user.
    pub group: String,
    /// Number of jobs.
    pub jobs: u64,
    /// One entry for each state that has jobs.
    pub states: Vec<StateCount>,
}

/// The number of jobs in one state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StateCount {
    /// The state.
    pub state: JobState,
    /// Number of jobs.
    pub jobs: u64,
}

/// Response of `GET /overview`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Overview {
    /// Totals of the whole cluster.
    pub cluster: ClusterTotals,
    /// The queues that the caller may use, with the tasks of all users.
    pub queues: Vec<TopQueue>,
    /// The largest groups of waiting jobs, the largest first: of all users for operators, otherwise
    /// of the caller.
    pub waiting: Vec<WaitingJobs>,
    /// The attempts of all users that finished in each of the last 24 hours, including the current
    /// one. `group` is the start of the hour. Empty if this head cannot read the history.
    pub hours: Vec<UsageRow>,
    /// What the caller should act on: the full nodes on which the caller has results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// Waiting jobs of one user in one queue: those with equal requests, those that are held, or those
/// that wait for a dependency or a begin time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct WaitingJobs {
    /// User who submitted the jobs.
    pub owner: String,
    /// Queue of the jobs.
    pub queue: String,
    /// Number of jobs. An array counts as one.
    pub jobs: u64,
    /// ID of the first job.
    pub first: u64,
    /// Time at which the first job was submitted.
    pub submitted_at: String,
    /// Why the first job waits, as text.
    pub reason: String,
    /// Why the first job waits, as a code for programs.
    pub reason_code: ReasonCode,
}

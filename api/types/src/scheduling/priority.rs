//! The priority of a job, and fair share.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Response of `GET /jobs/{id}/priority`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Priority {
    /// `multifactor`, `fifo` or `fairshare-original`.
    pub policy: String,
    /// True if a program orders the jobs of this cluster, and `policy` only while it fails.
    pub is_fallback: bool,
    /// The factors of `multifactor`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub factors: Vec<PriorityFactor>,
    /// Nice value. `multifactor` subtracts it; the other policies order by it first.
    pub nice: u16,
    /// The priority under `multifactor`: the points of the factors minus `nice`. Higher goes first.
    pub points: Option<f64>,
    /// The ticket share under `fairshare-original`. Lower goes first.
    pub ticket_share: Option<f64>,
}

/// One factor of a priority.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct PriorityFactor {
    /// `fair_share`, `age`, `size`, `queue` or `project`.
    pub name: String,
    /// Value, from 0 to 1.
    pub value: f64,
    /// Points for the value 1.
    pub weight: u32,
    /// Value times weight.
    pub points: f64,
}

/// Query parameters of `GET /fairshare`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct FairShareQuery {
    /// Only this project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
}

/// Response of `GET /fairshare`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FairShareReport {
    /// After this many seconds, past usage counts half.
    pub half_life_seconds: u64,
    /// True if the factors order the jobs: the policy is `multifactor`, and their weight is not 0.
    pub is_used: bool,
    /// The projects by name, each followed by its users.
    pub items: Vec<FairShareRow>,
}

/// The totals of a project, or one user in it.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FairShareRow {
    /// Project.
    pub project: String,
    /// User. Absent for the totals of the project.
    pub user: Option<String>,
    /// Weight of the project, relative to other projects. Absent for a user.
    pub shares: Option<u32>,
    /// True if it has tasks on nodes or in the queue. Otherwise the values are as if it had.
    pub active: bool,
    /// Part of the cluster that it is entitled to, from 0 to 1.
    pub entitled: f64,
    /// The user's part of the decayed usage of all active users, in all projects, from 0 to 1.
    pub usage: Option<f64>,
    /// The user's fair share factor: `entitled / (entitled + usage)`.
    pub factor: Option<f64>,
    /// Decayed average of the resources in this project, including those of running tasks.
    pub average: FairShareResources,
    /// Resources of the tasks in this project that are on nodes now.
    pub running: FairShareResources,
}

/// Resources that count for fair share.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FairShareResources {
    /// CPU cores.
    pub cpu: f64,
    /// Memory in bytes.
    pub memory_bytes: f64,
    /// GPUs.
    pub gpus: f64,
}

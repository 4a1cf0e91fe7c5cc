//! The settings of the scheduler, a part of the cluster-wide policy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::request::Placement;

/// Settings of the scheduler. Absent fields are reset to their defaults.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SchedulerPolicy {
    /// How pending jobs are ordered: `multifactor` (default), `fifo`, `fairshare-original`, or
    /// `exec:PATH` for a program on the heads. Only operators see the path.
    pub policy: Option<String>,
    /// Weights of the policy `multifactor`.
    #[serde(default)]
    pub weights: Weights,
    /// Seconds after which past usage counts half for fair share. Default: 7 days.
    pub half_life_seconds: Option<u64>,
    /// Seconds of waiting at which the age factor reaches its maximum. Default: 7 days.
    pub max_age_seconds: Option<u64>,
    /// Number of blocked jobs for which backfill plans a start. With 0, large jobs can starve.
    /// Default: 8.
    pub backfill_depth: Option<u32>,
    /// Seconds after which a user's oldest job moves to the head of the queue, once in that time.
    /// Default: 1 day.
    pub max_wait_seconds: Option<u64>,
    /// Seconds that backfill expects an attempt without a time limit to run. Default: 1 day.
    pub assumed_time_limit_seconds: Option<u64>,
    /// Placement strategy of jobs that name none. Default: `pack`.
    pub placement: Option<Placement>,
    /// Milliseconds that the leader waits for an answer of the program. Default: 1000.
    pub plugin_timeout_ms: Option<u64>,
    /// Priorities of users in the policy `fairshare-original`, 0 to 100. Other users have 50. Users
    /// only see their own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub user_priorities: BTreeMap<String, u8>,
}

/// The most points that each factor adds to the priority of a job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Weights {
    /// For a user without usage. Default: 10000.
    pub fair_share: Option<u32>,
    /// For a job that has waited for `max_age_seconds`. Default: 1000.
    pub age: Option<u32>,
    /// For a job as large as the cluster. Default: 100.
    pub size: Option<u32>,
    /// For a queue with priority 100. Default: 10000.
    pub queue: Option<u32>,
    /// For a project with priority 100. Default: 10000.
    pub project: Option<u32>,
}

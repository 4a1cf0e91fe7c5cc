//! Accounting reports.

pub use primitives::UsageBy;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Query parameters of `GET /usage`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct UsageQuery {
    /// Grouping. Default: `user`.
    pub by: Option<UsageBy>,
    /// Only attempts that finished at or after this time (RFC 3339). Default: 30 days before
    /// `until`.
    pub since: Option<String>,
    /// Only attempts that finished before this time (RFC 3339). Default: now.
    pub until: Option<String>,
    /// Only attempts of this user. Operators can query all users, managers those in their projects,
    /// other users only themselves.
    pub user: Option<String>,
    /// Only attempts of jobs in this project.
    pub project: Option<String>,
    /// Without `project`: also the attempts of other users in the projects that the caller manages.
    pub include_managed: Option<bool>,
    /// The time zone of the days of `by=day`, such as `Asia/Tokyo`. Default: UTC.
    pub time_zone: Option<String>,
}

/// Response of `GET /usage`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UsageReport {
    /// Start of the reported period (inclusive).
    pub since: String,
    /// End of the reported period (exclusive).
    pub until: String,
    /// Grouping.
    pub by: UsageBy,
    /// Groups, ordered by core-hours, largest first.
    pub items: Vec<UsageRow>,
    /// Totals over all groups.
    pub total: UsageRow,
    /// The projects that `include_managed` has added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub managed_projects: Vec<String>,
}

/// Totals over the attempts of one group.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UsageRow {
    /// Name of the group, for example the user. `total` for the totals over all groups.
    pub group: String,
    /// Number of attempts that finished.
    pub attempts: u64,
    /// Number of attempts that failed. Cancelled ones do not count.
    pub failed: u64,
    /// Core-hours: requested CPU cores times hours of run time.
    pub core_hours: f64,
    /// GiB-hours: requested memory in GiB times hours of run time.
    pub memory_gib_hours: f64,
    /// GPU-hours: requested GPUs times hours of run time.
    #[serde(default)]
    pub gpu_hours: f64,
    /// CPU time used, in hours.
    pub core_hours_used: f64,
    /// Peak memory of the largest attempt, in bytes.
    pub memory_peak_bytes: u64,
    /// Bytes read from block devices.
    pub io_read_bytes: u64,
    /// Bytes written to block devices.
    pub io_written_bytes: u64,
    /// Total time that the attempts waited before they started, in hours. Dependencies, holds,
    /// begin times and backoffs do not count.
    pub wait_hours: f64,
    /// Total run time, in hours.
    pub elapsed_hours: f64,
    /// GiB-hours that were requested above the peak memory of each attempt.
    /// Absent if no memory was measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_gib_hours_unused: Option<f64>,
    /// The part of `gpu_hours` in which the GPUs were measured to be idle. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_hours_unused: Option<f64>,
}

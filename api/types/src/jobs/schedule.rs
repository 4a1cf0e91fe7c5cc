//! Schedules: templates that the cluster submits at the times of a cron expression.

pub use primitives::Overlap;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::state::JobState;

/// Request body of `PUT /schedules/{name}`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScheduleRequest {
    /// The name of one of the caller's templates. Each run reads it again.
    pub template: String,
    /// Minute, hour, day of the month, month and day of the week, for example `0 2 * * *`.
    pub cron: String,
    /// The IANA name of a time zone, for example `Europe/Paris` or `UTC`.
    pub time_zone: String,
    /// What happens if the previous job has not finished. Default: `skip`.
    #[serde(default)]
    pub overlap: Overlap,
}

/// Query parameters of `GET /schedules`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ScheduleListQuery {
    /// List the schedules of all users. For administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub all_users: Option<bool>,
}

/// Query parameters of operations that administrators can apply to the schedule of any user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ScheduleOwnerQuery {
    /// The owner of the schedule. Default: the caller. Only administrators may name another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// A schedule. Only its owner and administrators can see it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// Schedule name.
    pub name: String,
    /// Its owner.
    #[serde(default)]
    pub owner: String,
    /// The template that it submits.
    pub template: String,
    /// The cron expression.
    pub cron: String,
    /// The time zone of the expression.
    pub time_zone: String,
    /// What happens if the previous job has not finished.
    pub overlap: Overlap,
    /// True if it submits nothing until it is resumed.
    pub paused: bool,
    /// Time of the next run. Absent while it is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_at: Option<String>,
    /// The last 10 runs, newest first.
    pub runs: Vec<ScheduleRun>,
}

/// What a schedule did when it was due.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduleRun {
    /// Time at which it was due.
    pub due_at: String,
    /// The job that it submitted.
    pub job: Option<u64>,
    /// The state of that job.
    pub state: Option<JobState>,
    /// Why it has submitted no job.
    pub reason: Option<String>,
}

/// Response of `GET /schedules`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduleList {
    /// The schedules, ordered by owner and name.
    pub items: Vec<Schedule>,
}

/// The name of the template that belongs to a schedule, and is removed with it.
pub fn own_template(schedule: &str) -> String {
    format!("schedule.{schedule}")
}

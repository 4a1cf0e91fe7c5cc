//! Schedules: templates that the leader submits at the times of a cron expression.
//!
//! Heads may have different rules for time zones, so commands carry all computed times.

use alloc::string::String;
use alloc::vec::Vec;
pub use primitives::Overlap;
use serde::{Deserialize, Serialize};

use super::attempt::Outcome;
use crate::id::{JobId, LogIndex};
use crate::limits::CLOCK_SKEW_MAX;
use crate::unit::Timestamp;
use crate::users::UserName;

/// A schedule.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Schedule {
    /// The owner of the schedule and its jobs. Besides, only administrators can see it.
    pub user: UserName,
    /// The name, unique among the schedules of the owner.
    pub name: String,
    /// What the owner has set.
    pub spec: ScheduleSpec,
    /// `None` while it is paused.
    pub next: Option<NextRun>,
    /// The entry of the last command that changed it.
    pub revision: LogIndex,
    /// Its newest job, which may be older than all of `runs`.
    pub last_job: Option<JobId>,
    /// The last [`crate::limits::SCHEDULE_RUNS_MAX`] runs, newest first.
    pub runs: Vec<Run>,
    /// True if it was saved without the scope `read`, which its jobs then lack too.
    #[serde(default, with = "versioned::Since::<3>")]
    pub lacks_read: bool,
}

/// What a schedule submits, and when.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ScheduleSpec {
    /// The name of a template of the owner.
    pub template: String,
    /// The cron expression.
    pub cron: String,
    /// The IANA name of the expression's time zone.
    pub time_zone: String,
    /// What happens while [`Schedule::last_job`] is unfinished.
    pub overlap: Overlap,
}

/// The next run of a schedule.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NextRun {
    /// When it is due.
    pub due_at: Timestamp,
    /// When that was computed. A time in the future shows that the clock was set back since.
    pub computed_at: Timestamp,
}

/// What a schedule did when it was due.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Run {
    /// When it was due.
    pub due_at: Timestamp,
    /// When the leader handled it.
    pub at: Timestamp,
    /// The result.
    pub result: RunResult,
}

/// See [`Run::result`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RunResult {
    /// It submitted this job, which has an outcome once it has finished.
    Submitted(JobId, Option<Outcome>),
    /// It submitted no job, for this reason.
    Skipped(String),
    /// It is tried again, for this reason. The next run replaces this one.
    Postponed(String),
}

impl Schedule {
    /// True if it is due, or the clock was set back since its next run was computed.
    pub fn needs_advance(&self, now: Timestamp) -> bool {
        self.next
            .is_some_and(|next| next.due_at <= now || next.computed_at.since(now) > CLOCK_SKEW_MAX)
    }
}

impl Run {
    /// True if it is tried again.
    pub fn is_postponed(&self) -> bool {
        matches!(self.result, RunResult::Postponed(_))
    }
}

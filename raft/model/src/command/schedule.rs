//! Commands about schedules.

use alloc::boxed::Box;
use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::id::LogIndex;
use crate::jobs::schedule::{NextRun, ScheduleSpec};
use crate::jobs::spec::JobSpec;
use crate::users::UserName;

/// See [`super::Command::ChangeSchedule`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeSchedule {
    /// The owner.
    pub user: UserName,
    /// The name of the schedule.
    pub name: String,
    /// The change.
    pub change: ScheduleChange,
}

/// See [`ChangeSchedule::change`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScheduleChange {
    /// Creates or updates it. It keeps a pause, and its next run unless its times change.
    Put(ScheduleSpec, NextRun),
    /// Pauses it.
    Pause,
    /// Resumes it, if it is paused.
    Resume(NextRun),
    /// Removes it.
    Remove {
        /// Also removes its template, if that has this name and no other schedule uses it.
        template: String,
    },
}

impl ScheduleChange {
    /// True if it only keeps the schedule from running. Administrators may do that for anybody.
    pub fn is_stop(&self) -> bool {
        matches!(self, ScheduleChange::Pause | ScheduleChange::Remove { .. })
    }
}

/// See [`super::Command::AdvanceSchedule`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AdvanceSchedule {
    /// The owner.
    pub user: UserName,
    /// The name of the schedule.
    pub name: String,
    /// Compare-and-swap: the revision that the schedule must still have.
    pub revision: LogIndex,
    /// What to do about the run that is due.
    pub action: RunAction,
    /// The run after it.
    pub next: NextRun,
}

/// See [`AdvanceSchedule::action`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RunAction {
    /// Submits this job, or records why that is rejected.
    Submit(Box<JobSpec>),
    /// Records why there is no job.
    Skip(String),
    /// Records why there is no job yet.
    Postpone(String),
    /// Records nothing: the due time came from a wrong clock.
    Discard,
}

//! The request to cancel a job or a task.

use alloc::string::String;
use serde::{Deserialize, Serialize};

use super::signal::Signal;
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;

/// A committed cancellation request. It cannot be withdrawn.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cancel {
    /// The user who requested it; `None` if an array has reached a limit, a gang has lost a task
    /// or a node, or the task is idle.
    pub by: Option<UserName>,
    /// When it was committed.
    pub at: Timestamp,
    /// The reason that the user gave, or the limit; may be empty.
    pub reason: String,
    /// Overrides the grace period of the job.
    pub grace: Option<Millis>,
    /// Sent at the beginning of the grace period.
    pub signal: Signal,
}

impl Cancel {
    /// Why it is too late for another request.
    pub(crate) fn as_obstacle(&self) -> String {
        match self.by {
            Some(_) => "it is being cancelled".into(),
            None => alloc::format!("it is being stopped: {}", self.reason),
        }
    }
}

//! Tasks, from their first placement to their end.
//!
//! A requeue ends the attempt and makes the task pending again, with the next attempt number.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::attempt::{Attempt, AttemptResult};
use super::signal::Signal;
use crate::id::{AttemptId, TaskId};
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::UserName;

/// An unfinished task that has been placed at least once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// The task id.
    pub id: TaskId,
    /// Whether it is on a node.
    pub state: TaskState,
    /// Attempts that finished before the current one, oldest first.
    pub finished_attempts: Vec<AttemptResult>,
    /// When its first start was committed. Unlike the times of attempts, no node's clock sets it.
    pub started_at: Option<Timestamp>,
    /// Replaces the memory of the job once it has grown for a retry.
    pub grown_memory: Option<Bytes>,
    /// The request to cancel this task but not its whole job.
    pub cancel: Option<Box<Cancel>>,
}

/// The state of a [`Task`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "nearly all tasks are placed")]
pub enum TaskState {
    /// Waits to be placed again.
    Requeued {
        /// When it was requeued.
        since: Timestamp,
        /// Requeue backoff: the task is not placed before this time.
        not_before: Timestamp,
    },
    /// Placed on a node.
    Placed(Attempt),
}

/// A finished task of an array that had an attempt, as stored on disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinishedTask {
    /// The task id.
    pub id: TaskId,
    /// When its end was committed.
    pub finished_at: Timestamp,
    /// All attempts, oldest first.
    pub attempts: Vec<AttemptResult>,
    /// The request to cancel this task but not its whole job.
    pub cancel: Option<Box<Cancel>>,
}

/// A committed cancellation request. It cannot be withdrawn.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cancel {
    /// The user who requested it; `None` if an array has reached a limit, or the task is idle.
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

impl Task {
    /// The current attempt, if the task is placed on a node.
    pub fn attempt(&self) -> Option<&Attempt> {
        match &self.state {
            TaskState::Requeued { .. } => None,
            TaskState::Placed(attempt) => Some(attempt),
        }
    }

    /// The end of its backoff, if the task is requeued.
    pub fn not_before(&self) -> Option<Timestamp> {
        match self.state {
            TaskState::Requeued { not_before, .. } => Some(not_before),
            TaskState::Placed(_) => None,
        }
    }

    /// The id of the current attempt, if the task is placed on a node.
    pub fn attempt_id(&self) -> Option<AttemptId> {
        self.attempt()
            .map(|attempt| self.id.attempt(attempt.number))
    }

    /// The number of the next attempt.
    pub fn next_attempt(&self) -> u32 {
        let last = self
            .finished_attempts
            .last()
            .map_or(0, |result| result.number);
        last.max(self.attempt().map_or(0, |attempt| attempt.number))
            .saturating_add(1)
    }
}

//! Tasks, from their first placement to their end.
//!
//! A requeue ends the attempt and makes the task pending again, with the next attempt number.

use alloc::boxed::Box;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::attempt::{Attempt, AttemptResult, Outcome};
pub use super::cancel::Cancel;
use super::prefetch::Prefetched;
use crate::id::{AttemptId, AttemptRef, TaskId};
use crate::limits::REQUEUED_ATTEMPTS_KEPT;
use crate::unit::{Bytes, Timestamp};

/// An unfinished task that has been placed at least once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// The task id.
    pub id: TaskId,
    /// Whether it is on a node.
    pub state: TaskState,
    /// Attempts that finished before the current one, oldest first. Of the requeued ones, these
    /// are only the last [`REQUEUED_ATTEMPTS_KEPT`].
    pub finished_attempts: Vec<AttemptResult>,
    /// When its first start was committed. Unlike the times of attempts, no node's clock sets it.
    pub started_at: Option<Timestamp>,
    /// Replaces the memory of the job once it has grown for a retry, and if that is automatic.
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

    /// Adds a finished attempt. Other outcomes than a requeue are all kept: retries count them.
    pub(crate) fn add_result(&mut self, mut result: AttemptResult) {
        let earlier = &mut self.finished_attempts;
        if let Some(record) = &mut result.record {
            record.omitted = earlier
                .last_mut()
                .and_then(|last| last.record.as_mut()?.omitted.take());
            let mut requeued =
                (0..earlier.len()).filter(|index| earlier[*index].outcome == Outcome::Requeued);
            if result.outcome == Outcome::Requeued
                && requeued.clone().count() >= REQUEUED_ATTEMPTS_KEPT
                && let Some(oldest) = requeued.next()
            {
                earlier
                    .remove(oldest)
                    .add_to(record.omitted.get_or_insert_default());
            }
        }
        earlier.push(result);
    }

    /// The first attempt of the chain that its attempt is in, or would begin.
    pub fn chain(&self) -> Option<AttemptRef> {
        let attempt = self.attempt()?;
        let own = AttemptRef {
            attempt: self.id.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
        };
        Some(attempt.chain.as_ref().map_or(own, |chain| chain.first))
    }

    /// The tasks that wait behind its attempt.
    pub fn prefetched(&self) -> &[Prefetched] {
        let chain = self.attempt().and_then(|attempt| attempt.chain.as_ref());
        chain.map_or(&[], |chain| &chain.tasks)
    }
}

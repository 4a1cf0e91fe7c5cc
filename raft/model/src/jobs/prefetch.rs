//! Prefetching: a node gets the next tasks of an array before their resources are free (ADR 47).
//!
//! They wait in a *chain* behind an attempt, whose resources they use one after the other. They
//! count as pending, but may have started: only their node can give them back.

use alloc::boxed::Box;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::Job;
use super::cancel::Cancel;
use crate::id::{AttemptRef, FencingToken, JobId, NodeId};
use crate::unit::{Millis, Timestamp};

/// A task that has run for at most this time is short.
pub const SHORT_TASK: Millis = Millis(200);
/// An array counts its short tasks in a row up to this number.
pub const SHORT_TASKS_MIN: u8 = 32;
/// Maximum number of tasks that wait behind one attempt.
pub const CHAIN_TASKS_MAX: usize = 16;

/// The tasks that follow an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Chain {
    /// The attempt that has begun the chain, and identifies it.
    pub first: AttemptRef,
    /// In the order in which they run, which is that of fencing token and index.
    pub tasks: Vec<Prefetched>,
}

/// A task in a chain. It has had no attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Prefetched {
    /// Its index.
    pub index: u32,
    /// The log index of the entry that added it.
    pub fencing_token: FencingToken,
    /// When it was added.
    pub at: Timestamp,
    /// The time limit that its job had then.
    pub time_limit: Option<Millis>,
    /// The request to cancel this task but not its whole job.
    pub cancel: Option<Box<Cancel>>,
}

impl Prefetched {
    /// The attempt as which its node knows it.
    pub fn attempt_ref(&self, job: JobId) -> AttemptRef {
        AttemptRef {
            attempt: job.task_at(self.index).attempt(1),
            fencing_token: self.fencing_token,
        }
    }
}

/// See [`crate::command::CommitPlan::prefetches`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Prefetch {
    /// The node of the chain.
    pub node: NodeId,
    /// See [`Chain::first`]. The task at its front may end before the plan is applied.
    pub chain: AttemptRef,
    /// How many tasks to add.
    pub count: u8,
}

impl Job {
    /// True if the task waits in a chain.
    pub fn is_prefetched(&self, index: u32) -> bool {
        self.array
            .as_ref()
            .is_some_and(|array| array.prefetched.contains(index))
    }

    /// The number of its tasks that wait in chains.
    pub fn prefetched_count(&self) -> u64 {
        self.array
            .as_ref()
            .map_or(0, |array| array.prefetched.len())
    }
}

//! Backoff of requeued tasks.
//!
//! When a leader first sees a requeued task, it reads from its wall clock how much of the backoff
//! is left, and measures that on its monotonic clock. A new leader therefore continues a backoff.
//! A wrong wall clock can shorten a backoff or restart it, but never stall the task.

use alloc::collections::{BTreeMap, BTreeSet};

use model::jobs::task::TaskState;
use model::unit::Millis;
use model::{State, TaskId, Timestamp};

/// The tasks in backoff by the wall clock alone, for explanations and simulations.
pub(crate) fn by_wall_clock(state: &State, now: Timestamp) -> BTreeSet<TaskId> {
    BackoffTracker::default().in_backoff(state, Millis(0), now)
}

/// The tasks in backoff that this leader has seen in its term.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackoffTracker {
    /// The next attempt number of each requeued task, and the monotonic end of its backoff.
    seen: BTreeMap<TaskId, (u32, Millis)>,
}

impl BackoffTracker {
    /// Returns the tasks in backoff at `now` on the leader's monotonic clock, which is `wall` on
    /// its wall clock.
    pub fn in_backoff(&mut self, state: &State, now: Millis, wall: Timestamp) -> BTreeSet<TaskId> {
        let (mut seen, mut in_backoff) = (BTreeMap::new(), BTreeSet::new());
        for task in state.requeued_tasks() {
            let TaskState::Requeued { since, not_before } = task.state else {
                continue;
            };
            let next = task.next_attempt();
            let end = match self.seen.get(&task.id) {
                Some((number, end)) if *number == next => *end,
                Some(_) | None => now.plus(not_before.since(wall.max(since))),
            };
            if now < end {
                in_backoff.insert(task.id);
            }
            seen.insert(task.id, (next, end));
        }
        self.seen = seen;
        in_backoff
    }
}

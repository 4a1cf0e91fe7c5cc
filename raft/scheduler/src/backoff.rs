//! Requeue backoff.
//!
//! The leader measures each backoff on its own monotonic clock, from when it first saw the task
//! pending. The timestamps in the log come from wall clocks and only give its length, so a wrong
//! clock neither stalls nor hastens a retry. A new leader starts measuring again, so a change of
//! leader can extend a backoff.

use alloc::collections::{BTreeMap, BTreeSet};

use model::task::{Task, TaskState};
use model::unit::Millis;
use model::{State, TaskId};

/// The tasks in backoff that this leader has seen in its term.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Backoff {
    /// The next attempt number of each requeued task, and when it was first seen.
    seen: BTreeMap<TaskId, (u32, Millis)>,
}

impl Backoff {
    /// Returns the tasks in backoff at `now` on the leader's monotonic clock.
    pub fn in_backoff(&mut self, state: &State, now: Millis) -> BTreeSet<TaskId> {
        let (mut seen, mut in_backoff) = (BTreeMap::new(), BTreeSet::new());
        for task in state.requeued_tasks() {
            let Some(backoff) = backoff_duration(task) else {
                continue;
            };
            let next = task.next_attempt();
            let previous = self
                .seen
                .get(&task.id)
                .filter(|(number, _)| *number == next);
            let since = previous.map_or(now, |(_, since)| *since);
            if now < since.plus(backoff) {
                in_backoff.insert(task.id);
            }
            seen.insert(task.id, (next, since));
        }
        self.seen = seen;
        in_backoff
    }
}

/// The length of a pending task's backoff.
fn backoff_duration(task: &Task) -> Option<Millis> {
    match task.state {
        TaskState::Requeued { since, not_before } => {
            Some(Millis(not_before.0.saturating_sub(since.0)))
        }
        TaskState::Placed(_) => None,
    }
}

//! Drains a node that passes its health probes but fails one attempt after the other.
//!
//! Only failures that the node reports as its own count. A hostile image can cause those too, so
//! they must hit several users. Failures at the same time, as at a restart of the engine, count
//! once.

use alloc::format;

use crate::apply::ApplyContext;
use crate::history::accounting::UsageRecord;
use crate::jobs::attempt::Outcome;
use crate::limits::{DRAIN_USERS_MIN, NODE_FAILURE_USERS_MAX};
use crate::nodes::{FailureCount, Node};
use crate::state::State;

impl ApplyContext<'_> {
    /// Counts a finished attempt for its node. A success resets the counts.
    pub(in crate::apply) fn count_node_failure(&mut self, record: &UsageRecord) {
        let threshold = self.state.policy.jobs.drain_after_failures;
        let result = &record.result;
        let node = self.state.node(result.node);
        let Some(node) = node.filter(|node| threshold > 0 && node.drain_reason.is_none()) else {
            return;
        };
        if result.outcome == Outcome::Succeeded && !node.failures.is_empty() {
            let mut node = node.clone();
            node.failures.clear();
            return self.put_node(node);
        }
        let what = if result.outcome == Outcome::NotStarted {
            "could not be started"
        } else if result.outcome == Outcome::SystemError {
            "ended with a system error"
        } else {
            return;
        };
        let count = match node.failures.get(&record.owner) {
            Some(previous) if result.fencing_token.0 < previous.at.0 => return,
            Some(previous) => previous.count.saturating_add(1),
            None if node.failures.len() >= NODE_FAILURE_USERS_MAX => return,
            None => 1,
        };
        let (mut node, at) = (node.clone(), self.at.index);
        node.failures
            .insert(record.owner.clone(), FailureCount { count, at });
        let counts = node.failures.values();
        let users = counts
            .filter(|failures| failures.count >= threshold)
            .count();
        if users >= DRAIN_USERS_MIN && self.state.can_spare(&node) {
            // All users see the reason, so it omits the message of the attempt.
            let reason = format!(
                "failed {threshold} attempts in a row for each of {users} users; the last {what}: \
                 goctl show {}",
                record.attempt.task
            );
            self.set_drain_reason(&mut node, Some(reason));
        }
        self.put_node(node);
    }
}

impl State {
    /// True if, without this node, at least as many nodes of its kind are schedulable as drained.
    /// If more fail, they probably have a common cause, and draining them would stop all jobs.
    fn can_spare(&self, node: &Node) -> bool {
        let others = || {
            let others = self.nodes().filter(|other| other.id != node.id);
            others.filter(|other| other.is_like(node))
        };
        let drained = others().filter(|other| other.drain_reason.is_some());
        others().filter(|other| other.is_schedulable()).count() > drained.count()
    }
}

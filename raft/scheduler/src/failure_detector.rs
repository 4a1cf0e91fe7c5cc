//! The leader's failure detector: finds nodes that missed their heartbeats.
//!
//! A leader knows only the heartbeats that it received itself, so it measures from the last one or
//! from the start of its term, whichever is later. It also does not know when leases were
//! shortened, and waits out the longer ones from when it first saw the change.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use model::cluster::policy::{Policy, PreviousLeases, Timeouts};
use model::command::ClearPreviousLeases;
use model::nodes::NodeStatus;
use model::unit::Millis;
use model::{NodeId, State};

/// The settings that determine the length of leases.
type Leases = (Timeouts, Option<PreviousLeases>);

/// Heartbeats received in this leader's term, by its monotonic clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailureDetector {
    leader_since: Millis,
    last_heartbeat: BTreeMap<NodeId, Millis>,
    /// The current lease settings, and when the leader first saw them.
    leases: Option<(Leases, Millis)>,
}

impl FailureDetector {
    /// Creates a detector for a new term.
    pub fn new(now: Millis) -> FailureDetector {
        FailureDetector {
            leader_since: now,
            last_heartbeat: BTreeMap::new(),
            leases: None,
        }
    }

    /// Records a heartbeat.
    pub fn record_heartbeat(&mut self, node: NodeId, at: Millis) {
        let last = self.last_heartbeat.entry(node).or_default();
        *last = at.max(*last);
    }

    /// Returns the nodes that are now suspect or down and not yet marked as such.
    pub fn overdue(&mut self, state: &State, now: Millis) -> Vec<(NodeId, NodeStatus)> {
        let suspect_after = state.policy().timeouts.suspect_after;
        let down_after = self.down_after(state.policy(), now);
        let mut overdue = Vec::new();
        for node in state.nodes() {
            let last = self
                .last_heartbeat
                .get(&node.id)
                .copied()
                .unwrap_or_default();
            let elapsed = Millis(now.0.saturating_sub(last.max(self.leader_since).0));
            let new_status = match node.status {
                NodeStatus::Initializing | NodeStatus::Down => None,
                NodeStatus::Ready | NodeStatus::NotReady | NodeStatus::Suspect
                    if elapsed >= down_after =>
                {
                    Some(NodeStatus::Down)
                }
                NodeStatus::Ready | NodeStatus::NotReady if elapsed >= suspect_after => {
                    Some(NodeStatus::Suspect)
                }
                NodeStatus::Ready | NodeStatus::NotReady | NodeStatus::Suspect => None,
            };
            overdue.extend(new_status.map(|status| (node.id, status)));
        }
        overdue
    }

    /// Returns the previous leases once they have all expired.
    pub fn expired_leases(&mut self, state: &State, now: Millis) -> Option<ClearPreviousLeases> {
        let policy = state.policy();
        let (timeouts, previous) = (policy.timeouts, policy.previous_leases?);
        let expired = now
            >= self
                .leases_known_since(policy, now)
                .plus(previous.down_after);
        expired.then_some(ClearPreviousLeases {
            timeouts,
            previous_leases: previous,
        })
    }

    /// How long after the last heartbeat a node is down, given the longest lease that it may hold.
    fn down_after(&mut self, policy: &Policy, now: Millis) -> Millis {
        let current = policy.timeouts.down_after();
        let since = self.leases_known_since(policy, now);
        match policy.previous_leases {
            Some(previous) if now < since.plus(previous.down_after) => {
                current.max(previous.down_after)
            }
            Some(_) | None => current,
        }
    }

    fn leases_known_since(&mut self, policy: &Policy, now: Millis) -> Millis {
        let leases = (policy.timeouts, policy.previous_leases);
        match &self.leases {
            Some((last, since)) if *last == leases => *since,
            Some(_) | None => {
                self.leases = Some((leases, now));
                now
            }
        }
    }
}

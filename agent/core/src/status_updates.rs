//! Batches of status updates: which of them change the state, and how they are acknowledged.

use std::collections::BTreeMap;

use model::jobs::assignment::{AttemptEvent, StatusUpdate};
use model::{NodeId, State};

use crate::worker_view::Acks;

/// Status updates, each with its node.
pub type Updates = Vec<(NodeId, StatusUpdate)>;

/// Splits updates into those that change the state, and those that are late, repeated, or about
/// attempts not assigned to their node. The latter are never proposed.
pub fn split(state: &State, updates: Updates) -> (Updates, Updates) {
    let is_new = |(node, update): &(NodeId, StatusUpdate)| state.is_new_status(*node, update);
    updates.into_iter().partition(is_new)
}

/// Groups the acknowledgements of committed updates by node.
pub fn acks_by_node(updates: &[(NodeId, StatusUpdate)]) -> BTreeMap<NodeId, Acks> {
    let mut by_node: BTreeMap<NodeId, Acks> = BTreeMap::new();
    for (node, update) in updates {
        let attempt = update.attempt_ref();
        let acks = by_node.entry(*node).or_default();
        match update.event {
            AttemptEvent::Running(_) | AttemptEvent::PortsBound(..) => acks.running.push(attempt),
            AttemptEvent::Exited(_) => acks.exited.push(attempt),
            // The next desired state acknowledges it.
            AttemptEvent::Control(_) => {}
        }
    }
    by_node
}

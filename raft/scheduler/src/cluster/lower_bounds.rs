//! Orders the nodes of several groups by a lower bound of the time at which a task has room there.
//!
//! The bounds come from the indexes of the groups, so a search for the earliest start reads the
//! timelines of few nodes.

use alloc::collections::{BinaryHeap, btree_map};
use alloc::vec::Vec;
use core::cmp::Reverse;

use model::{NodeId, Resources, Timestamp};

use super::group::NodeGroup;
use super::timeline::NextChange;

/// A time before which a task has no room on a node, the node, and the index of its group. The time
/// is 0 if it has room now; such a node can come again with a later time.
pub(super) type LowerBound = (Timestamp, NodeId, usize);

type NextChanges<'a> = btree_map::Iter<'a, (Timestamp, NodeId), NextChange>;

/// The nodes that have not been returned.
pub(super) struct NodesByLowerBound<'a> {
    /// For each group, what the task needs there, and the nodes that are in neither heap yet.
    groups: Vec<(Resources, NextChanges<'a>)>,
    /// One node of each group, by its next change, which is no later than the bound of the others.
    by_next_change: BinaryHeap<Reverse<(Timestamp, LowerBound)>>,
    by_bound: BinaryHeap<Reverse<LowerBound>>,
}

impl<'a> NodesByLowerBound<'a> {
    /// `groups` come with what the task needs there.
    pub(super) fn new(groups: &[(&'a NodeGroup, Resources)]) -> NodesByLowerBound<'a> {
        let mut nodes = NodesByLowerBound {
            groups: Vec::new(),
            by_next_change: BinaryHeap::new(),
            by_bound: BinaryHeap::new(),
        };
        for (index, (group, needed)) in groups.iter().enumerate() {
            let with_room = group
                .free
                .fullest(*needed)
                .filter(|node| group.nodes[node].timeline.free().fits(needed));
            (nodes.by_bound).extend(with_room.map(|node| Reverse((Timestamp(0), node, index))));
            nodes.groups.push((*needed, group.next_changes.iter()));
            nodes.advance(index);
        }
        nodes
    }

    /// The next node, if its bound is before this time.
    pub(super) fn next_before(&mut self, before: Timestamp) -> Option<LowerBound> {
        while let Some(&Reverse((next_change, bound))) = self.by_next_change.peek()
            && next_change < before
            && (self.by_bound.peek()).is_none_or(|Reverse(first)| next_change < first.0)
        {
            self.by_next_change.pop();
            self.by_bound.push(Reverse(bound));
            self.advance(bound.2);
        }
        let Reverse(bound) = self.by_bound.pop()?;
        (bound.0 < before).then_some(bound)
    }

    fn advance(&mut self, index: usize) {
        let (needed, nodes) = &mut self.groups[index];
        if let Some(((_, node), next)) = nodes.next() {
            let bound = match next.free.fits(needed) {
                true => next.at,
                false => next.until,
            };
            (self.by_next_change).push(Reverse((next.at, (bound, *node, index))));
        }
    }
}

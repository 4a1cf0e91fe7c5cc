//! A bounded journal of changed nodes, from which the scheduler updates its view of the cluster.

use core::mem;
use rpds::ListSync as List;

use crate::id::NodeId;

/// The journal has at least this many entries, and at most twice as many.
const ENTRIES_MIN: usize = 4_096;

/// The nodes whose record or allocations changed last. Derived: revisions of different heads, or of
/// a state that was loaded again, cannot be compared.
#[derive(Clone, Default)]
pub struct NodeChanges {
    revision: usize,
    /// Both lists are newest first.
    recent: List<NodeId>,
    older: List<NodeId>,
}

impl NodeChanges {
    /// The number of changes so far.
    pub fn revision(&self) -> usize {
        self.revision
    }

    /// The nodes that changed after a revision, with repetitions; `None` if any may have.
    pub fn since(&self, revision: usize) -> Option<impl Iterator<Item = NodeId>> {
        let count = self.revision.checked_sub(revision)?;
        let nodes = self.recent.iter().chain(&self.older).copied();
        (count <= self.recent.len() + self.older.len()).then(|| nodes.take(count))
    }

    pub(crate) fn record(&mut self, node: NodeId) {
        if self.recent.len() == ENTRIES_MIN {
            self.older = mem::take(&mut self.recent);
        }
        self.recent.push_front_mut(node);
        self.revision += 1;
    }

    /// Records a change that can affect every node.
    pub(crate) fn record_all(&mut self) {
        *self = NodeChanges {
            revision: self.revision + 1,
            ..NodeChanges::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_gets_every_change_or_learns_that_it_missed_some() {
        let mut changes = NodeChanges::default();
        let count = 3 * ENTRIES_MIN + 5;
        (0..count as u64).for_each(|node| changes.record(NodeId(node)));
        let kept = changes.since(count - ENTRIES_MIN).expect("in the journal");
        let expected = (count - ENTRIES_MIN..count).rev();
        assert!(kept.eq(expected.map(|node| NodeId(node as u64))));
        assert!(changes.since(0).is_none() && changes.since(count + 1).is_none());
        changes.record_all();
        assert!(changes.since(count).is_none());
        assert_eq!(changes.since(count + 1).map(Iterator::count), Some(0));
    }
}

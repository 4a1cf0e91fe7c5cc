//! Nodes ordered by their free resources, for best fit and worst fit without a scan of all nodes.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use model::{Bytes, MilliCpus, NodeId, Resources, limits};

/// A node with less than this cannot fit any job.
pub(crate) const RESOURCES_MIN: Resources = Resources {
    cpu: limits::CPU_MIN,
    memory: limits::MEMORY_MIN,
    ..Resources::ZERO
};

/// GPUs come first, so that jobs without GPUs leave the nodes with free ones to others.
type Key = (u32, MilliCpus, Bytes, NodeId);

/// The nodes that have room for any job.
#[derive(Default)]
pub(super) struct FreeIndex {
    keys: BTreeSet<Key>,
    /// The Pareto frontier of the free resources. Too optimistic if nodes were removed since
    /// [`FreeIndex::update_frontier`], and invalid if nodes have gained resources.
    frontier: Vec<Resources>,
    is_stale: bool,
}

impl FreeIndex {
    pub(super) fn insert(&mut self, node: NodeId, free: Resources) {
        if free.fits(&RESOURCES_MIN) {
            self.is_stale |= self.keys.insert((free.gpus, free.cpu, free.memory, node));
        }
    }

    pub(super) fn remove(&mut self, node: NodeId, free: Resources) {
        self.is_stale |= self.keys.remove(&(free.gpus, free.cpu, free.memory, node));
    }

    /// False if no node has these resources free.
    pub(super) fn may_fit(&self, needed: &Resources) -> bool {
        self.frontier.iter().any(|free| free.fits(needed))
    }

    /// Reads one node for each amount of GPUs and CPU: that with the most memory.
    pub(super) fn update_frontier(&mut self) {
        if !core::mem::take(&mut self.is_stale) {
            return;
        }
        self.frontier.clear();
        let mut next = self.keys.last().copied();
        while let Some((gpus, cpu, memory, _)) = next {
            // The index does not know the others, which each node checks for itself.
            let free = Resources {
                cpu,
                memory,
                gpus,
                scratch: Bytes(u64::MAX),
                gpu_parts: 0,
                named: [u16::MAX; _],
            };
            if !self.may_fit(&free) {
                self.frontier.push(free);
            }
            let smaller = self.keys.range(..(gpus, cpu, Bytes(0), NodeId(0)));
            next = smaller.copied().next_back();
        }
    }

    /// The nodes with these resources free, fullest first.
    pub(super) fn fullest(&self, needed: Resources) -> impl Iterator<Item = NodeId> {
        let from = move |gpus, cpu| self.keys.range((gpus, cpu, needed.memory, NodeId(0))..);
        let mut keys = from(needed.gpus, needed.cpu);
        core::iter::from_fn(move || {
            loop {
                let (gpus, cpu, memory, node) = *keys.next()?;
                if cpu >= needed.cpu && memory >= needed.memory {
                    return Some(node);
                }
                keys = from(gpus, cpu.max(needed.cpu));
            }
        })
    }

    /// The nodes with these resources free, emptiest first.
    pub(super) fn emptiest(&self, needed: Resources) -> impl Iterator<Item = NodeId> {
        let smallest = (needed.gpus, needed.cpu, needed.memory, NodeId(0));
        let keys = self.keys.range(smallest..).rev();
        let fitting = keys.filter(move |key| key.1 >= needed.cpu && key.2 >= needed.memory);
        fitting.map(|key| key.3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(number: u64) -> Resources {
        Resources {
            cpu: MilliCpus(1000 * (1 + number % 5)),
            memory: Bytes::mebi(100 * (1 + number / 5 % 5)),
            gpus: (number / 25 % 3) as u32,
            ..Resources::default()
        }
    }

    #[test]
    fn index_agrees_with_a_scan_of_all_nodes() {
        let nodes = [3, 7, 7, 11, 15, 20, 26, 31, 36, 50, 52].map(resources);
        let mut index = FreeIndex::default();
        for (id, free) in (0..).zip(nodes) {
            index.insert(NodeId(id), free);
        }
        index.update_frontier();
        for needed in (0..75).map(resources) {
            let fitting = (0..).zip(nodes).filter(|(_, free)| free.fits(&needed));
            let expected: BTreeSet<_> = fitting.map(|(id, _)| NodeId(id)).collect();
            assert_eq!(index.may_fit(&needed), !expected.is_empty(), "{needed}");
            assert_eq!(index.fullest(needed).collect::<BTreeSet<_>>(), expected);
            assert_eq!(index.emptiest(needed).collect::<BTreeSet<_>>(), expected);
        }
    }
}

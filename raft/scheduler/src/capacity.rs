//! Free resources of nodes while a plan is being made, and best-fit placement.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use model::gpu::{self, Gpu};
use model::job::Job;
use model::node::Node;
use model::spec::JobSpec;
use model::task::Task;
use model::unit::{Bytes, MilliCpus};
use model::{NodeId, Resources, State, limits};

/// A node with less than this cannot fit any job.
const MIN_RESOURCES: Resources = Resources {
    cpu: limits::CPU_MIN,
    memory: limits::MEMORY_MIN,
    gpus: 0,
};

/// Schedulable nodes with free resources.
pub(crate) struct Capacity<'a> {
    nodes: Vec<FreeNode<'a>>,
    frontiers: Frontiers<'a>,
    /// True if something was placed since the frontiers were computed, so they may be too
    /// optimistic.
    is_stale: bool,
}

struct FreeNode<'a> {
    node: &'a Node,
    free: Resources,
    gpus: Vec<&'a Gpu>,
}

/// Upper bounds of what is free on one node.
struct Frontiers<'a> {
    /// By whether jobs have an image, and by whether they request GPUs.
    by_kind: [[Frontier; 2]; 2],
    /// The most free GPUs of each model.
    gpus: BTreeMap<&'a str, usize>,
}

/// Pareto frontier of free resources: CPU in ascending order, each with the maximum memory that is
/// free on a node with at least that much CPU. Tells without a scan of all nodes whether a job may
/// fit.
struct Frontier(Vec<(MilliCpus, Bytes)>);

impl<'a> Capacity<'a> {
    pub(crate) fn new(state: &'a State) -> Capacity<'a> {
        let nodes = state.nodes().filter(|node| node.is_schedulable());
        let nodes = nodes.map(|node| FreeNode {
            node,
            free: state.available(node),
            gpus: state.free_gpus(node).collect(),
        });
        let nodes: Vec<_> = nodes
            .filter(|node| node.free.fits(&MIN_RESOURCES))
            .collect();
        Capacity {
            frontiers: frontiers(&nodes),
            nodes,
            is_stale: false,
        }
    }

    /// True if no node can fit any job.
    pub(crate) fn is_full(&self) -> bool {
        self.nodes.is_empty()
    }

    /// True if a job may fit on some node. `false` is definite and holds for the rest of the plan.
    pub(crate) fn may_fit(&self, spec: &JobSpec, requested: Resources) -> bool {
        let Frontiers { by_kind, gpus } = &self.frontiers;
        let (has_image, has_gpus) = (!spec.image.is_empty(), requested.gpus > 0);
        let models = gpus.iter();
        let models = models.filter(|(model, _)| gpu::is_model(model, &spec.gpu_model));
        by_kind[usize::from(has_image)][usize::from(has_gpus)].may_fit(&requested)
            && (!has_gpus || models.map(|(_, free)| free).sum::<usize>() >= requested.gpus as usize)
    }

    /// Best fit: allocates resources on the node with the least remaining, the lowest id among
    /// equals. Nodes on which a requeued task has failed before come last. GPUs count first, so
    /// that jobs without GPUs leave the nodes with free ones to others.
    pub(crate) fn take(&mut self, job: &Job, requeued: Option<&Task>) -> Option<NodeId> {
        let (spec, requested) = (&*job.spec, job.resources_of(requeued));
        if !self.may_fit(spec, requested) {
            return None;
        }
        let select =
            |gpus: &[&'a Gpu]| gpu::select(gpus.iter().copied(), requested.gpus, &spec.gpu_model);
        let fits = |free: &FreeNode<'a>| {
            free.free.fits(&requested) && free.node.supports(spec) && select(&free.gpus).is_some()
        };
        let rank = |free: &FreeNode<'_>| {
            let (node, remaining) = (free.node.id, free.free.minus(&requested));
            let failed = requeued
                .iter()
                .flat_map(|task| &task.finished_attempts)
                .any(|attempt| attempt.node == node);
            (
                failed,
                remaining.gpus,
                remaining.cpu,
                remaining.memory,
                node,
            )
        };
        let candidates = self.nodes.iter().enumerate().filter(|(_, node)| fits(node));
        let best = candidates
            .min_by_key(|(_, node)| rank(node))
            .map(|(index, _)| index);
        let Some(index) = best else {
            // Recomputing the frontiers spares the next job of this size a scan of all nodes.
            if self.is_stale {
                self.frontiers = frontiers(&self.nodes);
                self.is_stale = false;
            }
            return None;
        };
        let node = self.nodes[index].node.id;
        let selected = select(&self.nodes[index].gpus)?;
        self.nodes[index].gpus.retain(|gpu| !selected.contains(gpu));
        self.nodes[index].free = self.nodes[index].free.minus(&requested);
        if !self.nodes[index].free.fits(&MIN_RESOURCES) {
            self.nodes.swap_remove(index);
        }
        self.is_stale = true;
        Some(node)
    }
}

fn frontiers<'a>(nodes: &[FreeNode<'a>]) -> Frontiers<'a> {
    let by_kind = [false, true].map(|has_image| {
        [0, 1].map(|gpus| {
            let supported = nodes.iter().filter(|node| {
                node.node.info.runtime.supports(has_image) && node.free.gpus >= gpus
            });
            Frontier::new(supported.map(|node| node.free).collect())
        })
    });
    let mut gpus = BTreeMap::new();
    for node in nodes {
        for gpu in &node.gpus {
            let free = node.gpus.iter().filter(|other| other.model == gpu.model);
            let most = gpus.entry(gpu.model.as_str()).or_default();
            *most = free.count().max(*most);
        }
    }
    Frontiers { by_kind, gpus }
}

impl Frontier {
    fn new(mut free: Vec<Resources>) -> Frontier {
        free.sort_unstable_by_key(|free| (free.cpu, free.memory));
        let mut frontier: Vec<(MilliCpus, Bytes)> = Vec::new();
        for free in free.iter().rev() {
            if frontier.last().is_none_or(|(_, max)| free.memory > *max) {
                frontier.push((free.cpu, free.memory));
            }
        }
        frontier.reverse();
        Frontier(frontier)
    }

    fn may_fit(&self, requested: &Resources) -> bool {
        let index = self.0.partition_point(|(cpu, _)| *cpu < requested.cpu);
        self.0
            .get(index)
            .is_some_and(|(_, memory)| *memory >= requested.memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(cpu: u64, memory: u64) -> Resources {
        Resources {
            cpu: MilliCpus(cpu),
            memory: Bytes(memory),
            gpus: 0,
        }
    }

    #[test]
    fn frontier_agrees_with_a_scan_of_all_nodes() {
        let nodes = [(4, 1), (1, 4), (2, 2), (2, 3), (4, 1), (3, 1), (1, 1)];
        let nodes: Vec<_> = nodes.map(|(cpu, memory)| resources(cpu, memory)).into();
        let frontier = Frontier::new(nodes.clone());
        assert_eq!(frontier.0.len(), 3);
        for cpu in 0..6 {
            for memory in 0..6 {
                let requested = resources(cpu, memory);
                let fits = nodes.iter().any(|free| free.fits(&requested));
                assert_eq!(frontier.may_fit(&requested), fits, "{cpu} {memory}");
            }
        }
        assert!(!Frontier::new(Vec::new()).may_fit(&resources(0, 0)));
    }
}

//! The GPUs of one node that tasks can get.
//!
//! A timeline counts only usable GPUs. It counts a shared one once, until its last share ends.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use model::nodes::Node;
use model::nodes::{gpu::Gpu, gpu_selection};
use model::{Bytes, NodeId, State, TaskId, Timestamp};

use crate::request::Request;

/// The GPUs that are free or shared.
#[derive(Clone, Default)]
pub(super) struct NodeGpus(Vec<OpenGpu>);

#[derive(Clone)]
struct OpenGpu {
    gpu: Gpu,
    shared: Bytes,
    /// When its last share is expected to end; 0 without any.
    free_at: Timestamp,
}

/// The usable GPUs that become free when a task ends.
#[derive(Clone, Copy, Default)]
pub(super) struct Held {
    pub(super) count: u32,
    /// False if a job that may preempt this task may not preempt another share of its GPU.
    pub(super) is_reclaimable: bool,
}

impl NodeGpus {
    /// Also returns what each task holds, unless all hold what they have requested.
    pub(super) fn read(
        state: &State,
        node: &Node,
        ends: impl Iterator<Item = (TaskId, Timestamp)>,
    ) -> (NodeGpus, Option<BTreeMap<TaskId, Held>>) {
        if node.info.gpus.is_empty() {
            return Default::default();
        }
        let mut open = Vec::from_iter(state.open_gpus(node).map(|(gpu, shared)| OpenGpu {
            gpu: gpu.clone(),
            shared,
            free_at: Timestamp(0),
        }));
        if open.iter().all(|it| it.shared.0 == 0)
            && node.usable_gpus().count() == node.gpus().count()
        {
            return (NodeGpus(open), None);
        }
        let (ends, mut users) = (BTreeMap::from_iter(ends), BTreeMap::<_, Vec<_>>::new());
        for (id, job, task) in state
            .gpu_users(node.id)
            .filter(|(id, ..)| node.gpu_condition(id).is_none())
        {
            let queue = state
                .queue(&job.spec.queue)
                .filter(|queue| queue.preemptible);
            users.entry(id).or_default().push((
                ends[&task],
                task,
                queue.map_or(u8::MAX, |queue| queue.priority),
            ));
        }
        let mut held = BTreeMap::<TaskId, Held>::new();
        for (id, users) in users {
            let Some((end, task, priority)) = users.iter().max() else {
                continue;
            };
            let last = held.entry(*task).or_default();
            last.count += 1;
            last.is_reclaimable = users.iter().all(|(.., other)| other <= priority);
            if let Some(shared) = open.iter_mut().find(|it| it.gpu.id == id) {
                shared.free_at = *end;
            }
        }
        (NodeGpus(open), Some(held))
    }

    /// When the GPUs that a task would get are free without it; `None` if too few have room.
    pub(super) fn free_at(&self, node: NodeId, request: &Request<'_>) -> Option<Timestamp> {
        let first = *self.select(node, request)?.first()?;
        Some(self.0.iter().find(|it| it.gpu.id == first.id)?.free_at)
    }

    /// Gives a task its GPUs until `end`.
    pub(super) fn allocate(&mut self, node: NodeId, request: &Request<'_>, end: Timestamp) {
        let taken = Vec::from_iter(
            self.select(node, request)
                .into_iter()
                .flatten()
                .map(|gpu| gpu.id.clone()),
        );
        let Some(share) = request.job.spec.gpu_share() else {
            return self.0.retain(|it| !taken.contains(&it.gpu.id));
        };
        for open in self.0.iter_mut().filter(|it| taken.contains(&it.gpu.id)) {
            open.shared.0 += share.0;
            open.free_at = open.free_at.max(end);
        }
    }

    fn select(&self, node: NodeId, request: &Request<'_>) -> Option<Vec<&Gpu>> {
        gpu_selection::select(
            self.0.iter().map(|it| (&it.gpu, it.shared)),
            &request.job.spec,
            (node, request.requeued),
        )
    }
}

//! Groups of nodes that differ only in what runs on them. Whether a job can run there at all is
//! decided once for the group.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use model::label::Labels;
use model::node::Node;
use model::reservation::Reservation;
use model::{NodeId, Resources, State, Timestamp};

use super::free_index::FreeIndex;
use super::node_view::NodeView;
use super::obstacle::Obstacle;
use crate::request::Request;

/// What the nodes of a group have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey {
    capacity: [u64; 3],
    runtime: u8,
    gpu_models: Vec<String>,
    labels: Labels,
    reservations: Vec<String>,
}

/// A group of equal nodes.
pub(super) struct NodeGroup {
    pub(super) key: GroupKey,
    /// One of the nodes, as it was when the group was created.
    pub(super) sample: Node,
    pub(super) nodes: BTreeMap<NodeId, NodeView>,
    pub(super) free: FreeIndex,
    /// The nodes that are not idle, by the time at which their usage changes next.
    pub(super) next_changes: BTreeSet<(Timestamp, NodeId)>,
    /// Resources and ends of tasks that found no node here in this pass. No task that needs as much
    /// for as long can find one.
    pub(super) misses: Vec<(Resources, Timestamp)>,
    /// The same for preemption, with the priority of the task's queue.
    pub(super) preemption_misses: Vec<(Resources, u8)>,
    /// Number of nodes with attempts that are preemptible or being stopped.
    pub(super) reclaimable_nodes: usize,
    /// Ordered by start, and without their lists of nodes.
    reservations: Vec<Reservation>,
}

impl GroupKey {
    pub(super) fn of(state: &State, node: &Node) -> GroupKey {
        let reservations = state.reservations().filter(|it| it.covers(node.id));
        GroupKey {
            capacity: node.capacity().amounts(),
            runtime: node.info.runtime as u8,
            gpu_models: node.gpus().map(|gpu| gpu.model.clone()).collect(),
            labels: node.labels.clone(),
            reservations: reservations.map(|it| it.name.clone()).collect(),
        }
    }
}

impl NodeGroup {
    pub(super) fn new(state: &State, key: GroupKey, sample: &Node) -> NodeGroup {
        let reservations = key.reservations.iter();
        let reservations = reservations.filter_map(|name| state.reservation(name));
        let mut reservations: Vec<_> = reservations
            .map(|reservation| Reservation {
                name: reservation.name.clone(),
                description: String::new(),
                nodes: None,
                access: reservation.access.clone(),
                ..*reservation
            })
            .collect();
        reservations.sort_by_key(|reservation| reservation.starts_at);
        NodeGroup {
            key,
            sample: sample.clone(),
            nodes: BTreeMap::new(),
            free: FreeIndex::default(),
            next_changes: BTreeSet::new(),
            misses: Vec::new(),
            preemption_misses: Vec::new(),
            reclaimable_nodes: 0,
            reservations,
        }
    }

    pub(super) fn insert(&mut self, node: NodeView) {
        self.remove(node.id);
        self.free.insert(node.id, node.timeline.free());
        let next_change = node.timeline.next_change();
        self.next_changes
            .extend(next_change.map(|time| (time, node.id)));
        self.reclaimable_nodes += usize::from(node.is_reclaimable());
        self.nodes.insert(node.id, node);
    }

    pub(super) fn remove(&mut self, id: NodeId) -> Option<NodeView> {
        let node = self.nodes.remove(&id)?;
        self.free.remove(id, node.timeline.free());
        if let Some(time) = node.timeline.next_change() {
            self.next_changes.remove(&(time, id));
        }
        self.reclaimable_nodes -= usize::from(node.is_reclaimable());
        Some(node)
    }

    /// What a task takes of a node here. `allows` is asked whether an exclusive task may have the
    /// whole node.
    pub(super) fn needed<'a>(
        &self,
        request: &Request<'a>,
        allows: &mut dyn FnMut(Resources) -> bool,
    ) -> Result<Resources, Obstacle<'a>> {
        let spec = &request.job.spec;
        if let Some(mismatch) = self.sample.mismatch(spec, &request.resources) {
            return Err(Obstacle::Mismatch(mismatch));
        }
        if !spec.placement().exclusive {
            return Ok(request.resources);
        }
        let whole = self.sample.whole(&request.resources);
        allows(whole).then_some(whole).ok_or(Obstacle::TooLarge)
    }

    /// What to free for a task in the future. Timelines count GPUs without their models, so on
    /// nodes with several models a task that names one waits for all GPUs.
    pub(super) fn needed_later(&self, request: &Request<'_>, needed: Resources) -> Resources {
        let models = &self.key.gpu_models;
        let is_mixed = || models.iter().any(|model| *model != models[0]);
        let gpus = match !request.job.spec.gpu_model.is_empty() && is_mixed() {
            true => self.sample.capacity().gpus,
            false => needed.gpus,
        };
        Resources { gpus, ..needed }
    }

    /// The first reservation that a task would run into if it started at `start`.
    pub(super) fn reservation_against(
        &self,
        request: &Request<'_>,
        start: Timestamp,
    ) -> Option<&Reservation> {
        let (association, mut reservations) = (request.job.association(), self.reservations.iter());
        reservations.find(|it| it.excludes(association, start, request.latest_end(start)))
    }

    /// True if the nodes are reserved now. A task that may start here then has access.
    pub(super) fn is_reserved(&self, now: Timestamp) -> bool {
        let mut reservations = self.reservations.iter();
        reservations.any(|it| (it.starts_at..it.ends_at).contains(&now))
    }
}

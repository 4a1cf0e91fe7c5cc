//! Groups of nodes that differ only in what runs on them. Whether a job can run there at all is
//! decided once for the group.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use model::Bytes;
use model::files::volume_view::VolumeLack;
use model::nodes::{gpu_selection, named};

use model::nodes::Node;
use model::nodes::label::Labels;
use model::scheduling::reservation::Reservation;
use model::{NodeId, Resources, State, Timestamp};

use super::free_index::FreeIndex;
use super::misses::Misses;
use super::node_view::NodeView;
use super::obstacle::Obstacle;
use super::timeline::NextChange;
use crate::request::Request;

/// What the nodes of a group have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey<'a> {
    capacity: [u64; 3],
    runtime: u8,
    scratch: Bytes,
    /// With their memory, and whether they are usable.
    gpu_models: Vec<(String, Bytes, bool)>,
    lacks: Cow<'a, BTreeMap<String, VolumeLack>>,
    labels: Cow<'a, Labels>,
    reservations: Vec<String>,
}

/// A group of equal nodes.
pub(super) struct NodeGroup {
    pub(super) key: GroupKey<'static>,
    /// One of the nodes, as it was when the group was created.
    pub(super) sample: Node,
    pub(super) nodes: BTreeMap<NodeId, NodeView>,
    pub(super) free: FreeIndex,
    /// The nodes that are not idle, by the time at which their usage changes next.
    pub(super) next_changes: BTreeMap<(Timestamp, NodeId), NextChange>,
    /// The tasks that found no node here in this pass, with their ends.
    pub(super) misses: Misses<Timestamp>,
    /// The tasks that found no victims here, with the priorities of their queues.
    pub(super) preemption_misses: Misses<Reverse<u8>>,
    /// Number of nodes with attempts that are preemptible or being stopped.
    pub(super) reclaimable_nodes: usize,
    /// Ordered by start, and without their lists of nodes.
    reservations: Vec<Reservation>,
}

/// What the indexes of a group have of one node.
#[derive(Clone, Copy, PartialEq)]
struct IndexEntry {
    node: NodeId,
    free: Resources,
    next_change: Option<NextChange>,
    is_reclaimable: bool,
}

impl IndexEntry {
    fn of(node: &NodeView) -> IndexEntry {
        IndexEntry {
            node: node.id,
            free: node.timeline.free(),
            next_change: node.timeline.next_change(),
            is_reclaimable: node.is_reclaimable(),
        }
    }
}

impl<'a> GroupKey<'a> {
    pub(super) fn of(state: &State, node: &'a Node) -> GroupKey<'a> {
        let reservations = state.reservations().filter(|it| it.covers(node.id));
        GroupKey {
            capacity: node.capacity().amounts(),
            runtime: node.info.runtime as u8,
            scratch: node.capacity().scratch,
            gpu_models: node
                .gpus()
                .map(|gpu| {
                    (
                        gpu.model.clone(),
                        gpu.memory,
                        node.gpu_condition(&gpu.id).is_none(),
                    )
                })
                .collect(),
            labels: Cow::Borrowed(&node.labels),
            lacks: Cow::Borrowed(&node.availability.lacks),
            reservations: reservations.map(|it| it.name.clone()).collect(),
        }
    }

    pub(super) fn into_owned(self) -> GroupKey<'static> {
        GroupKey {
            capacity: self.capacity,
            runtime: self.runtime,
            scratch: self.scratch,
            gpu_models: self.gpu_models,
            lacks: Cow::Owned(self.lacks.into_owned()),
            labels: Cow::Owned(self.labels.into_owned()),
            reservations: self.reservations,
        }
    }
}

impl NodeGroup {
    pub(super) fn new(state: &State, key: GroupKey<'static>, sample: &Node) -> NodeGroup {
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
            next_changes: BTreeMap::new(),
            misses: Misses::new(),
            preemption_misses: Misses::new(),
            reclaimable_nodes: 0,
            reservations,
        }
    }

    /// Adds a node that is not in the group.
    pub(super) fn insert(&mut self, node: NodeView) {
        self.index(IndexEntry::of(&node));
        self.nodes.insert(node.id, node);
    }

    pub(super) fn remove(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.remove(&id) {
            self.unindex(IndexEntry::of(&node));
        }
    }

    pub(super) fn change(&mut self, id: NodeId, change: impl FnOnce(&mut NodeView)) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let before = IndexEntry::of(node);
        change(node);
        let after = IndexEntry::of(node);
        if after != before {
            self.unindex(before);
            self.index(after);
        }
    }

    fn index(&mut self, entry: IndexEntry) {
        self.free.insert(entry.node, entry.free);
        (self.next_changes).extend(entry.next_change.map(|next| ((next.at, entry.node), next)));
        self.reclaimable_nodes += usize::from(entry.is_reclaimable);
    }

    fn unindex(&mut self, entry: IndexEntry) {
        self.free.remove(entry.node, entry.free);
        if let Some(next) = entry.next_change {
            self.next_changes.remove(&(next.at, entry.node));
        }
        self.reclaimable_nodes -= usize::from(entry.is_reclaimable);
    }

    /// How many of the nodes the lists of a job allow.
    pub(super) fn allowed_nodes(&self, request: &Request<'_>) -> usize {
        if !request.job.spec.placement().names_nodes() {
            return self.nodes.len();
        }
        self.nodes
            .values()
            .filter(|node| node.is_allowed_for(request))
            .count()
    }

    /// What a task takes of a node here. `allows` is asked whether an exclusive task may have the
    /// whole node.
    pub(super) fn needed<'a>(
        &self,
        request: &Request<'a>,
        allows: &mut dyn FnMut(Resources) -> bool,
    ) -> Result<Resources, Obstacle<'a>> {
        let spec = &request.job.spec;
        if let Some(mismatch) = self.sample.mismatch_of_kind(spec, &request.resources) {
            return Err(Obstacle::Mismatch(mismatch));
        }
        let requested = Resources {
            named: named::counts(&self.sample.labels, &spec.placement().resources),
            ..request.resources
        };
        match self.sample.charged(spec, &requested) {
            None => Ok(requested),
            Some(charged) if allows(charged) => Ok(charged),
            Some(_) if spec.gpu_share().is_some() => Err(Obstacle::ShareTooLarge),
            Some(_) => Err(Obstacle::TooLarge),
        }
    }

    /// What to free for a task in the future. Timelines count GPUs without their models, so on
    /// nodes with several models a task that names one waits for all GPUs. A share waits for a
    /// whole one.
    pub(super) fn needed_later(&self, request: &Request<'_>, needed: Resources) -> Resources {
        let (spec, usable) = (&request.job.spec, || self.sample.usable_gpus());
        let filter = spec.gpu_filter();
        let gpus = if filter.accepts_all() || usable().all(|gpu| filter.accepts(gpu)) {
            needed.rounded_gpus()
        } else if gpu_selection::are_enough(usable(), spec) {
            usable().map(|_| 1).sum()
        } else {
            // More than its timelines have: nobody knows when the others return.
            self.sample.capacity().gpus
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

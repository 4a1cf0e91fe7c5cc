//! The scheduler's view of the schedulable nodes, in groups of equal nodes.
//!
//! The view is kept between passes, and reads only the nodes that have changed. A pass adds its
//! placements and planned starts to it; the next [`Cluster::update`] takes them back.

mod backfill;
mod free_index;
mod group;
mod node_view;
mod obstacle;
mod preempt;
mod select;
mod timeline;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;

use model::node::Node;
use model::{Millis, NodeId, Resources, State, Timestamp};

use crate::quota_tracker::QuotaTracker;
use crate::request::Request;
use group::{GroupKey, NodeGroup};
use node_view::NodeView;

pub(crate) use free_index::RESOURCES_MIN;
pub(crate) use obstacle::Obstacle;

type GroupId = u64;

/// The view.
#[derive(Default)]
pub(crate) struct Cluster {
    /// No group is empty. Their order depends on history, so no decision may depend on it.
    groups: BTreeMap<GroupId, NodeGroup>,
    group_ids: BTreeMap<GroupKey, GroupId>,
    group_of: BTreeMap<NodeId, GroupId>,
    /// The nodes that the last pass has changed, as they were before.
    originals: BTreeMap<NodeId, NodeView>,
    /// The revision of [`State::node_changes`] that was read last.
    revision: Option<usize>,
    now: Timestamp,
    assumed_time_limit: Millis,
}

/// A group on which a task can run, with what it takes of a node there.
#[derive(Clone, Copy)]
pub(crate) struct Match {
    group: GroupId,
    needed: Resources,
}

/// A node that was chosen for a task.
#[derive(Clone, Copy)]
pub(crate) struct Slot {
    pub(crate) node: NodeId,
    pub(crate) resources: Resources,
    /// See [`model::command::Placement::deadline`].
    pub(crate) deadline: Option<Timestamp>,
}

impl Match {
    /// The most that a task takes on any of these groups.
    pub(crate) fn largest(matches: &[Match]) -> Resources {
        let sizes = matches.iter().map(|it| it.needed);
        sizes.fold(Resources::default(), |max, size| max.max(&size))
    }
}

impl Cluster {
    /// Makes the view that of `state`, which must be the state of the last call or a later one.
    pub(crate) fn update(&mut self, state: &State, now: Timestamp) {
        let journal = self.revision.filter(|_| now >= self.now);
        let journal = journal.and_then(|revision| state.node_changes().since(revision));
        let changed: BTreeSet<NodeId> = match journal {
            Some(changed) => {
                self.restore_originals();
                // Attempts that have outlasted their expected ends get new ones.
                let overdue = self.groups.values().flat_map(|group| {
                    (group.next_changes.iter()).take_while(|(time, _)| *time <= now)
                });
                changed.chain(overdue.map(|(_, node)| *node)).collect()
            }
            None => {
                *self = Cluster::default();
                state.nodes().map(|node| node.id).collect()
            }
        };
        (self.now, self.revision) = (now, Some(state.node_changes().revision()));
        self.assumed_time_limit = state.policy().scheduler.assumed_time_limit;
        let has_preemption = state.queues().any(|queue| queue.preemptible);
        for id in changed {
            let previous_group = self.remove(id);
            if let Some(node) = state.node(id).filter(|node| node.is_schedulable()) {
                self.insert(
                    state,
                    node,
                    NodeView::read(state, node, now, has_preemption),
                );
            }
            if let Some(group) = previous_group {
                self.remove_group_if_empty(group);
            }
        }
        for group in self.groups.values_mut() {
            group.free.update_frontier();
            group.misses.clear();
            group.preemption_misses.clear();
        }
    }

    /// The total capacity.
    pub(crate) fn capacity(&self) -> Resources {
        self.groups.values().fold(Resources::default(), |sum, it| {
            let count = u32::try_from(it.nodes.len()).unwrap_or(u32::MAX);
            sum.plus(&it.sample.capacity().times(count))
        })
    }

    /// False if no node has these resources free. That holds for the rest of the pass.
    pub(crate) fn may_fit(&self, resources: &Resources) -> bool {
        let mut groups = self.groups.values();
        groups.any(|group| group.free.may_fit(resources))
    }

    /// True if any attempt is preemptible or being stopped.
    pub(crate) fn has_reclaimable_nodes(&self) -> bool {
        let mut groups = self.groups.values();
        groups.any(|group| group.reclaimable_nodes > 0)
    }

    /// The groups on which a task can run once they are idle; none if they have too few nodes.
    /// `allows` is asked whether an exclusive task may have a whole node.
    pub(crate) fn matches(
        &self,
        request: &Request<'_>,
        allows: &mut dyn FnMut(Resources) -> bool,
    ) -> Vec<Match> {
        let (mut matches, mut nodes) = (Vec::new(), 0);
        for (id, group) in &self.groups {
            if let Ok(needed) = group.needed(request, allows) {
                nodes += group.nodes.len();
                matches.push(Match { group: *id, needed });
            }
        }
        if nodes < request.width() {
            matches.clear();
        }
        matches
    }

    /// Like [`Cluster::matches`], but none if a quota blocks the task now.
    pub(crate) fn allowed_matches<'a>(
        &self,
        request: &Request<'a>,
        quotas: &mut QuotaTracker<'a>,
    ) -> Vec<Match> {
        match quotas.blocked_by(request.job, request.resources).is_empty() {
            true => self.matches(request, &mut |it| quotas.allows_whole_node(request.job, it)),
            false => Vec::new(),
        }
    }

    /// Checks that a task can start on one node now.
    pub(crate) fn check<'a>(
        &'a self,
        node: &Node,
        request: &Request<'a>,
        allows: &mut dyn FnMut(Resources) -> bool,
    ) -> Result<Slot, Obstacle<'a>> {
        let group = self.group_of.get(&node.id).map(|id| &self.groups[id]);
        let Some(group) = group else {
            let mismatch = node.mismatch(&request.job.spec, &request.resources);
            return Err(match (mismatch, &node.drain_reason) {
                (Some(mismatch), _) => Obstacle::Mismatch(mismatch),
                (None, Some(_)) => Obstacle::Drained,
                (None, None) => Obstacle::Unavailable,
            });
        };
        let resources = group.needed(request, allows)?;
        if let Some(reservation) = group.reservation_against(request, self.now) {
            return Err(Obstacle::Reserved(&reservation.name));
        }
        Ok(Slot {
            node: node.id,
            resources,
            deadline: group.nodes[&node.id].check(request, &resources, self.now)?,
        })
    }

    /// Starts a task in the view.
    pub(crate) fn allocate(&mut self, request: &Request<'_>, slot: &Slot) {
        let (model, end) = (
            &request.job.spec.gpu_model,
            self.expected_end(request, self.now),
        );
        self.change(slot.node, |node| node.allocate(&slot.resources, model, end));
    }

    /// The end to plan with for a task that starts at `start`.
    fn expected_end(&self, request: &Request<'_>, start: Timestamp) -> Timestamp {
        let runtime = request.job.spec.max_runtime();
        start.plus(runtime.unwrap_or(self.assumed_time_limit))
    }

    /// Changes a node until the next update.
    fn change(&mut self, id: NodeId, change: impl FnOnce(&mut NodeView)) {
        let Some(group) = self.group_mut(id) else {
            return;
        };
        let Some(mut node) = group.remove(id) else {
            return;
        };
        self.originals.entry(id).or_insert_with(|| node.clone());
        change(&mut node);
        if let Some(group) = self.group_mut(id) {
            group.insert(node);
        }
    }

    fn restore_originals(&mut self) {
        for (id, node) in mem::take(&mut self.originals) {
            if let Some(group) = self.group_mut(id) {
                group.insert(node);
            }
        }
    }

    fn group_mut(&mut self, node: NodeId) -> Option<&mut NodeGroup> {
        self.groups.get_mut(self.group_of.get(&node)?)
    }

    fn insert(&mut self, state: &State, node: &Node, view: NodeView) {
        let key = GroupKey::of(state, node);
        let unused = || self.groups.last_key_value().map_or(0, |(id, _)| id + 1);
        let id = self.group_ids.get(&key).copied().unwrap_or_else(unused);
        let group = self.groups.entry(id).or_insert_with(|| {
            self.group_ids.insert(key.clone(), id);
            NodeGroup::new(state, key, node)
        });
        self.group_of.insert(node.id, id);
        group.insert(view);
    }

    /// Returns the group that the node was in.
    fn remove(&mut self, id: NodeId) -> Option<GroupId> {
        self.group_mut(id)?.remove(id);
        self.group_of.remove(&id)
    }

    fn remove_group_if_empty(&mut self, id: GroupId) {
        if self.groups.get(&id).is_some_and(|it| it.nodes.is_empty())
            && let Some(group) = self.groups.remove(&id)
        {
            self.group_ids.remove(&group.key);
        }
    }
}

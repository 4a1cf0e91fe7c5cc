//! The scheduler's view of the schedulable nodes, in groups of equal nodes.
//!
//! The view lasts between passes, and reads only the nodes that have changed. A pass adds its
//! placements and planned starts to it; the next [`Cluster::update`] takes them back.

mod backfill;
mod free_index;
mod group;
mod lower_bounds;
mod misses;
mod node_gpus;
mod node_view;
mod obstacle;
mod preempt;
mod select;
mod timeline;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;

use model::nodes::Node;
use model::{JobId, Millis, NodeId, Resources, State, Timestamp};

use crate::quota_tracker::QuotaTracker;
use crate::request::Request;
use group::{GroupKey, NodeGroup};
use node_view::{NodeView, programs_on};

pub(crate) use free_index::RESOURCES_MIN;
pub(crate) use obstacle::Obstacle;

type GroupId = u64;

/// The view.
#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) sample_nodes: crate::locality::SampleNodes,
    /// No group is empty. Their order depends on history, so no decision may depend on it.
    groups: BTreeMap<GroupId, NodeGroup>,
    group_ids: BTreeMap<GroupKey<'static>, GroupId>,
    group_of: BTreeMap<NodeId, GroupId>,
    /// The nodes that the last pass has changed, as they were before.
    originals: BTreeMap<NodeId, NodeView>,
    /// See [`programs_on`]. No set is empty.
    programs: BTreeMap<NodeId, BTreeSet<(JobId, bool)>>,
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
        let journal = state.node_changes();
        let revision = self.revision.filter(|_| now >= self.now);
        let has_preemption = state.queues().any(|queue| queue.preemptible);
        let insert = |cluster: &mut Cluster, node: &Node| {
            if node.is_schedulable() {
                let view = NodeView::read(state, node, now, has_preemption);
                cluster.insert(state, node, view);
            }
        };
        if let Some(changed) = revision.and_then(|revision| journal.since(revision)) {
            self.restore_originals();
            let mut changed = BTreeSet::from_iter(changed.chain(self.overdue(now)));
            for id in changed.clone() {
                changed.extend(self.read_programs(state, id));
            }
            for id in changed {
                let previous_group = self.remove(id);
                if let Some(node) = state.node(id) {
                    insert(self, node);
                }
                if let Some(group) = previous_group {
                    self.remove_group_if_empty(group);
                }
            }
        } else {
            *self = Cluster {
                sample_nodes: core::mem::take(&mut self.sample_nodes),
                ..Cluster::default()
            };
            for node in state.nodes() {
                self.read_programs(state, node.id);
                insert(self, node);
            }
        }
        (self.now, self.revision) = (now, Some(journal.revision()));
        self.assumed_time_limit = state.policy().scheduler.assumed_time_limit;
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
                nodes += group.allowed_nodes(request);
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

    /// False if a task waits for what nodes withhold, which the end of no attempt frees.
    pub(crate) fn fits_when_idle(&self, request: &Request<'_>, matches: &[Match]) -> bool {
        let mut nodes = matches.iter().flat_map(|Match { group, needed }| {
            let group = &self.groups[group];
            let needed = group.needed_later(request, *needed);
            group.nodes.values().filter(move |node| {
                node.is_allowed_for(request) && node.timeline.has_room(&Resources::ZERO, &needed)
            })
        });
        nodes.nth(request.width() - 1).is_some()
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
            deadline: group.nodes[&node.id]
                .check(request, &resources, self.now)
                .map_err(|obstacle| obstacle.explained(node, &request.job.spec))?,
        })
    }

    /// Starts a task in the view.
    pub(crate) fn allocate(&mut self, request: &Request<'_>, slot: &Slot) {
        let end = self.expected_end(request, self.now);
        self.change(slot.node, |node| {
            node.allocate(request, &slot.resources, end)
        });
    }

    /// The end to plan with for a task that starts at `start`.
    fn expected_end(&self, request: &Request<'_>, start: Timestamp) -> Timestamp {
        let runtime = request.job.spec.planned_runtime();
        start.plus(runtime.unwrap_or(self.assumed_time_limit))
    }

    /// Changes a node until the next update.
    fn change(&mut self, id: NodeId, change: impl FnOnce(&mut NodeView)) {
        let group = self.group_of.get(&id);
        if let Some(group) = group.and_then(|group| self.groups.get_mut(group)) {
            group.change(id, |node| {
                self.originals.entry(id).or_insert_with(|| node.clone());
                change(node);
            });
        }
    }

    /// Returns the nodes of the gangs whose program on this node has changed.
    fn read_programs(&mut self, state: &State, node: NodeId) -> Vec<NodeId> {
        let (old, new) = (self.programs.remove(&node), programs_on(state, node));
        let old = old.unwrap_or_default();
        let jobs = old
            .symmetric_difference(&new)
            .filter_map(|(job, _)| state.job(*job));
        let ranks = jobs.flat_map(|job| job.tasks.values());
        let nodes = ranks
            .filter_map(|rank| Some(rank.attempt()?.node))
            .collect();
        if !new.is_empty() {
            self.programs.insert(node, new);
        }
        nodes
    }

    /// The nodes with attempts that have outlasted their expected ends, and need new ones.
    fn overdue(&self, now: Timestamp) -> impl Iterator<Item = NodeId> {
        let groups = self.groups.values();
        let changes = groups.flat_map(move |it| it.next_changes.range(..=(now, NodeId(u64::MAX))));
        changes.map(|((_, node), _)| *node)
    }

    fn restore_originals(&mut self) {
        for (id, original) in mem::take(&mut self.originals) {
            if let Some(group) = self.group_mut(id) {
                group.change(id, |node| *node = original);
            }
        }
    }

    fn group_mut(&mut self, node: NodeId) -> Option<&mut NodeGroup> {
        self.groups.get_mut(self.group_of.get(&node)?)
    }

    fn insert(&mut self, state: &State, node: &Node, view: NodeView) {
        let key = GroupKey::of(state, node);
        let id = self.group_id(&key).unwrap_or_else(|| {
            let (id, key) = (self.groups.last_key_value(), key.into_owned());
            let id = id.map_or(0, |(id, _)| id + 1);
            self.group_ids.insert(key.clone(), id);
            self.groups.insert(id, NodeGroup::new(state, key, node));
            id
        });
        self.group_of.insert(node.id, id);
        if let Some(group) = self.groups.get_mut(&id) {
            group.insert(view);
        }
    }

    /// Looks up a key that borrows its labels, which needs a shorter lifetime of the stored keys.
    fn group_id(&self, key: &GroupKey<'_>) -> Option<GroupId> {
        let ids: &BTreeMap<GroupKey<'_>, _> = &self.group_ids;
        ids.get(key).copied()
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

//! Selects the attempts that are preempted for a blocked job.
//!
//! The job does not start in the same plan. Its start is planned for when its victims have stopped,
//! and each pass until then finds that it needs no further ones.

use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;

use model::{AttemptId, JobId, Millis, NodeId, Resources, Timestamp};

use super::node_view::{NodeView, Victim, VictimCost};
use super::{Cluster, Match};
use crate::request::Request;

/// The nodes on which tasks of one class can preempt, cheapest first.
pub(crate) struct PreemptionCandidates {
    /// The priority of the queue of the tasks.
    priority: u8,
    nodes: BinaryHeap<Reverse<Candidate>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The cost of the worst victim; `None` if enough is free, or will be soon.
    worst: Option<VictimCost>,
    victim_count: usize,
    node: NodeId,
    match_index: usize,
}

/// A node on which a task is to start, as it is without its victims.
struct Room {
    node: NodeView,
    match_index: usize,
    needed: Resources,
}

/// What is preempted as a whole: one task, or all ranks of a gang.
type Unit = (JobId, Option<AttemptId>);

impl Victim {
    fn unit(&self) -> Unit {
        (
            self.attempt.task.job,
            (self.cost.width == 1).then_some(self.attempt),
        )
    }
}

impl Cluster {
    /// Finds the nodes on which a task of a queue with this priority can preempt.
    pub(crate) fn preemption_candidates(
        &mut self,
        request: &Request<'_>,
        matches: &[Match],
        priority: u8,
    ) -> PreemptionCandidates {
        let (mut nodes, now) = (Vec::new(), self.now);
        for (index, Match { group, needed }) in matches.iter().enumerate() {
            let Some(group) = self.groups.get_mut(group) else {
                continue;
            };
            let needed = group.needed_later(request, *needed);
            // A gang can combine free nodes with others.
            let is_useless = group.reclaimable_nodes == 0 && request.width() == 1;
            if is_useless || group.preemption_misses.covers(&needed, &Reverse(priority)) {
                continue;
            }
            let (before, views) = (nodes.len(), group.nodes.values());
            nodes.extend(
                views
                    .filter(|node| node.is_allowed_for(request))
                    .filter_map(|node| node.candidate(index, &needed, priority, now)),
            );
            if nodes.len() == before && !request.job.spec.placement().names_nodes() {
                group.preemption_misses.record(needed, Reverse(priority));
            }
        }
        let nodes = nodes.into_iter().map(Reverse).collect();
        PreemptionCandidates { priority, nodes }
    }

    /// Plans the start of one task or gang, and returns the attempts to preempt for it; `None` if
    /// too few nodes are left.
    pub(crate) fn preempt(
        &mut self,
        request: &Request<'_>,
        matches: &[Match],
        candidates: &mut PreemptionCandidates,
    ) -> Option<Vec<AttemptId>> {
        let (mut rooms, mut victims) = (Vec::new(), Vec::new());
        while rooms.len() < request.width() {
            let Reverse(Candidate {
                node, match_index, ..
            }) = candidates.nodes.pop()?;
            let Match { group, needed } = matches[match_index];
            let group = &self.groups[&group];
            let needed = group.needed_later(request, needed);
            let mut node = group.nodes[&node].clone();
            let selected = node.select_victims(&needed, candidates.priority, self.now);
            let selected = selected.unwrap_or_default();
            node.stop(&selected, self.now);
            let room = Room {
                node,
                match_index,
                needed,
            };
            if self.fits_after_stops(request, matches, &room) {
                victims.extend(selected);
                rooms.push(room);
            }
        }
        let stops_gang = victims.iter().any(|victim| victim.cost.width > 1);
        let mut units = BTreeSet::new();
        if stops_gang {
            (rooms, units) = self.needed_units(request, matches, &rooms, &victims)?;
        }
        let start = self.common_start(request, matches, &Vec::from_iter(&rooms))?;
        if stops_gang {
            victims = self.stop_units(&units);
        }
        let period = (start, self.expected_end(request, start));
        for Room {
            mut node,
            match_index,
            needed,
        } in rooms
        {
            node.timeline.set_aside(&needed, period);
            let next = node.candidate(match_index, &needed, candidates.priority, self.now);
            candidates.nodes.extend(next.map(Reverse));
            self.change(node.id, |previous| *previous = node);
        }
        if stops_gang {
            *candidates = self.preemption_candidates(request, matches, candidates.priority);
        }
        Some(victims.iter().map(|victim| victim.attempt).collect())
    }

    /// A gang ends on all its nodes, which may make other victims needless. Returns the rooms, and
    /// the victims that they still need.
    fn needed_units(
        &self,
        request: &Request<'_>,
        matches: &[Match],
        rooms: &[Room],
        victims: &[Victim],
    ) -> Option<(Vec<Room>, BTreeSet<Unit>)> {
        let costs = BTreeMap::from_iter(victims.iter().map(|it| (it.unit(), it.cost)));
        let mut units = BTreeSet::from_iter(costs.keys().copied());
        let chosen = BTreeSet::from_iter(rooms.iter().map(|room| room.node.id));
        let mut nodes = Vec::new();
        for (match_index, Match { group, needed }) in matches.iter().enumerate() {
            let group = &self.groups[group];
            let usable = group.nodes.values().filter(|node| {
                node.is_allowed_for(request)
                    && (chosen.contains(&node.id) || !node.victims_of(&units).is_empty())
            });
            let needed = group.needed_later(request, *needed);
            nodes.extend(usable.map(|node| (node, match_index, needed)));
        }
        let room_without = |index: usize, units: &BTreeSet<Unit>| {
            let (node, match_index, needed) = nodes[index];
            let mut node = node.clone();
            node.stop(&node.victims_of(units), self.now);
            let room = Room {
                node,
                match_index,
                needed,
            };
            self.fits_after_stops(request, matches, &room)
                .then_some(room)
        };
        let earliest = |rooms: &BTreeMap<usize, Room>| {
            let mut rooms = Vec::from_iter(rooms.values());
            rooms.sort_by_key(|room| (room.node.stops_end, room.node.id));
            rooms.truncate(request.width());
            self.common_start(request, matches, &rooms)?;
            Some(BTreeSet::from_iter(rooms.iter().map(|room| room.node.id)))
        };
        let (mut rooms, mut nodes_of) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (index, (node, ..)) in nodes.iter().enumerate() {
            rooms.extend(room_without(index, &units).map(|room| (index, room)));
            for victim in node.victims_of(&units) {
                nodes_of
                    .entry((Reverse(costs[&victim.unit()]), victim.unit()))
                    .or_default()
                    .push(index);
            }
        }
        let mut taken = earliest(&rooms)?;
        for ((_, unit), indices) in nodes_of {
            let renew = |rooms: &mut BTreeMap<usize, Room>, units: &BTreeSet<Unit>| {
                for index in &indices {
                    rooms.remove(index);
                    rooms.extend(room_without(*index, units).map(|room| (*index, room)));
                }
            };
            units.remove(&unit);
            renew(&mut rooms, &units);
            if let Some(found) = (rooms.len() >= request.width())
                .then(|| earliest(&rooms))
                .flatten()
            {
                taken = found;
            } else {
                units.insert(unit);
                renew(&mut rooms, &units);
            }
        }
        let rooms = rooms
            .into_values()
            .filter(|room| taken.contains(&room.node.id))
            .collect();
        Some((rooms, units))
    }

    /// Stops their attempts on all nodes of the view, and returns these.
    fn stop_units(&mut self, units: &BTreeSet<Unit>) -> Vec<Victim> {
        let nodes = self.groups.values().flat_map(|group| group.nodes.values());
        let found = nodes.map(|node| (node.id, node.victims_of(units)));
        let found = BTreeMap::from_iter(found.filter(|(_, victims)| !victims.is_empty()));
        let now = self.now;
        for (id, victims) in &found {
            self.change(*id, |node| node.stop(victims, now));
        }
        found.into_values().flatten().collect()
    }

    fn fits_after_stops(&self, request: &Request<'_>, matches: &[Match], room: &Room) -> bool {
        self.fits_between(
            request,
            matches,
            room,
            (self.now, room.node.stops_end.max(self.now)),
        )
    }

    /// When the last room is free; `None` if one is missing, or is taken again by then.
    fn common_start(
        &self,
        request: &Request<'_>,
        matches: &[Match],
        rooms: &[&Room],
    ) -> Option<Timestamp> {
        let stops_ends = rooms.iter().map(|room| room.node.stops_end);
        let start = stops_ends.fold(self.now, Timestamp::max);
        let fits = |room: &&Room| self.fits_between(request, matches, room, (start, start));
        (rooms.len() == request.width() && rooms.iter().all(fits)).then_some(start)
    }

    fn fits_between(
        &self,
        request: &Request<'_>,
        matches: &[Match],
        room: &Room,
        (first, last): (Timestamp, Timestamp),
    ) -> bool {
        let group = &self.groups[&matches[room.match_index].group];
        let period = (first, last.plus(Millis(1)));
        (group.earliest_start(&room.node.timeline, request, &room.needed, period)).is_some()
    }
}

impl NodeView {
    fn candidate(
        &self,
        match_index: usize,
        needed: &Resources,
        priority: u8,
        now: Timestamp,
    ) -> Option<Candidate> {
        let victims = self.select_victims(needed, priority, now)?;
        Some(Candidate {
            worst: victims.iter().map(|victim| victim.cost).max(),
            victim_count: victims.len(),
            node: self.id,
            match_index,
        })
    }

    /// The cheapest victims that free enough, without any that is not needed.
    fn select_victims(
        &self,
        needed: &Resources,
        priority: u8,
        now: Timestamp,
    ) -> Option<Vec<Victim>> {
        let used = self.timeline.used_at(self.stops_end.max(now));
        let fits = |freed: &Resources| self.timeline.has_room(&used.minus(freed), needed);
        let (mut victims, mut freed) = (Vec::new(), Resources::default());
        let allowed = self.victims.iter();
        let allowed = allowed.take_while(|victim| victim.cost.queue_priority < priority);
        let mut allowed = allowed.filter(|victim| victim.expected_end > self.stops_end);
        while !fits(&freed) {
            let victim = allowed.next()?;
            freed = freed.plus(&victim.resources);
            victims.push(*victim);
        }
        victims.reverse();
        victims.retain(|victim| {
            let is_needed = !fits(&freed.minus(&victim.resources));
            if !is_needed {
                freed = freed.minus(&victim.resources);
            }
            is_needed
        });
        Some(victims)
    }

    fn victims_of(&self, units: &BTreeSet<Unit>) -> Vec<Victim> {
        let victims = self.victims.iter().copied();
        victims.filter(|it| units.contains(&it.unit())).collect()
    }

    fn stop(&mut self, victims: &[Victim], now: Timestamp) {
        for victim in victims {
            let end = now.plus(victim.teardown_time).plus(Millis(1));
            (self.timeline).release(&victim.resources, (end, victim.expected_end));
            self.stops_end = self.stops_end.max(end.min(victim.expected_end));
            self.victims.retain(|other| other.attempt != victim.attempt);
        }
    }
}

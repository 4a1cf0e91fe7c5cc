//! Selects the attempts that are preempted for a blocked job.
//!
//! The job does not start in the same plan. Its start is planned for when its victims have stopped,
//! and each pass until then finds that it needs no further ones.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use model::{AttemptId, Millis, NodeId, Resources, Timestamp};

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
        let (mut chosen, mut victims) = (Vec::new(), Vec::new());
        while chosen.len() < request.width() {
            let Reverse(candidate) = candidates.nodes.pop()?;
            let Match { group, needed } = matches[candidate.match_index];
            let group = &self.groups[&group];
            let needed = group.needed_later(request, needed);
            let mut node = group.nodes[&candidate.node].clone();
            let stopped = node.stop_victims(&needed, candidates.priority, self.now);
            let period = (self.now, node.stops_end.max(self.now).plus(Millis(1)));
            if group
                .earliest_start(&node.timeline, request, &needed, period)
                .is_some()
            {
                victims.extend(stopped.iter().map(|victim| victim.attempt));
                chosen.push((node, candidate.match_index, needed));
            }
        }
        let stops_ends = chosen.iter().map(|(node, _, _)| node.stops_end);
        let start = stops_ends.fold(self.now, Timestamp::max);
        // A node of a gang may have room now, but not when the last one has.
        let fits_then = |(node, index, needed): &(NodeView, usize, Resources)| {
            let (group, then) = (
                &self.groups[&matches[*index].group],
                (start, start.plus(Millis(1))),
            );
            (group.earliest_start(&node.timeline, request, needed, then)).is_some()
        };
        if !chosen.iter().all(fits_then) {
            return None;
        }
        let period = (start, self.expected_end(request, start));
        for (mut node, match_index, needed) in chosen {
            node.timeline.set_aside(&needed, period);
            let next = node.candidate(match_index, &needed, candidates.priority, self.now);
            candidates.nodes.extend(next.map(Reverse));
            self.change(node.id, |previous| *previous = node);
        }
        Some(victims)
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

    fn stop_victims(&mut self, needed: &Resources, priority: u8, now: Timestamp) -> Vec<Victim> {
        let victims = self
            .select_victims(needed, priority, now)
            .unwrap_or_default();
        for victim in &victims {
            let end = now.plus(victim.teardown_time).plus(Millis(1));
            (self.timeline).release(&victim.resources, (end, victim.expected_end));
            self.stops_end = self.stops_end.max(end.min(victim.expected_end));
            self.victims.retain(|other| other.attempt != victim.attempt);
        }
        victims
    }
}

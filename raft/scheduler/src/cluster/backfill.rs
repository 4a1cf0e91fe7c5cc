//! Backfill: finds the earliest start of a blocked job, and sets its resources aside from then on.
//!
//! Later jobs may use them only if they end before. A planned start is not stored: every pass
//! computes it again, and finds one that is no later as long as attempts keep their time limits.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;

use model::{Millis, NodeId, Resources, Timestamp};

use super::group::NodeGroup;
use super::lower_bounds::NodesByLowerBound;
use super::timeline::Timeline;
use super::{Cluster, Match};
use crate::request::Request;

/// Searches for a time at which all nodes of a gang are free. Only other planned starts and
/// reservations make more than two necessary.
const GANG_SEARCHES_MAX: usize = 16;

/// The start of a blocked job.
pub(crate) struct PlannedStart {
    pub(crate) at: Timestamp,
    nodes: Vec<(NodeId, Resources)>,
}

impl Cluster {
    /// Returns the earliest start; `None` if there is none, given those planned so far.
    pub(crate) fn earliest_start(
        &self,
        request: &Request<'_>,
        matches: &[Match],
    ) -> Option<PlannedStart> {
        self.earliest_start_assuming(request, matches, None)
    }

    /// Returns the start to plan for a promoted job.
    ///
    /// If attempts outlast the assumed time limit, those that have just started seem to end first.
    /// The start would move to their node, the previous node would fill up again, and so on for
    /// ever. The job therefore expects attempts to run for half as long as it has waited.
    pub(crate) fn promoted_start(
        &self,
        request: &Request<'_>,
        matches: &[Match],
    ) -> Option<PlannedStart> {
        let runtime = Millis(self.now.since(request.job.eligible_at).0 / 2);
        let runtime = Some(runtime).filter(|it| *it > self.assumed_time_limit);
        self.earliest_start_assuming(request, matches, runtime)
    }

    /// For `runtime`, see [`super::node_view::NodeView::cautious_timeline`].
    fn earliest_start_assuming(
        &self,
        request: &Request<'_>,
        matches: &[Match],
        runtime: Option<Millis>,
    ) -> Option<PlannedStart> {
        let mut from = self.now;
        for _ in 0..GANG_SEARCHES_MAX {
            let first = self.first_free_nodes(request, matches, from, runtime)?;
            let (at, _, _) = *first.peek()?;
            if first.iter().all(|(start, _, _)| *start == at) {
                let nodes = first.into_iter().map(|(_, node, index)| {
                    let Match { group, needed } = matches[index];
                    (node, self.groups[&group].needed_later(request, needed))
                });
                let nodes = nodes.collect();
                return Some(PlannedStart { at, nodes });
            }
            from = at;
        }
        None
    }

    /// Keeps the resources of a planned start free.
    pub(crate) fn set_aside(&mut self, request: &Request<'_>, start: &PlannedStart) {
        let period = (start.at, self.expected_end(request, start.at));
        for (id, resources) in &start.nodes {
            self.change(*id, |node| node.timeline.set_aside(resources, period));
        }
    }

    /// As many nodes as the request needs, with the earliest starts from `from` on and the indices
    /// of their matches.
    fn first_free_nodes(
        &self,
        request: &Request<'_>,
        matches: &[Match],
        from: Timestamp,
        runtime: Option<Millis>,
    ) -> Option<BinaryHeap<(Timestamp, NodeId, usize)>> {
        let groups = matches.iter().map(|Match { group, needed }| {
            let group = &self.groups[group];
            (group, group.needed_later(request, *needed))
        });
        let groups: Vec<_> = groups.collect();
        let (mut first, width) = (BinaryHeap::new(), request.width());
        let (mut nodes, mut before) = (NodesByLowerBound::new(&groups), Timestamp::MAX);
        while let Some((bound, id, index)) = nodes.next_before(before) {
            let (group, needed) = &groups[index];
            let node = &group.nodes[&id];
            if !node.is_allowed_for(request) {
                continue;
            }
            // Skips a node that has already come with the bound 0.
            if bound > Timestamp(0) && node.timeline.free().fits(needed) {
                continue;
            }
            let cautious = runtime.and_then(|it| node.cautious_timeline(it, self.now));
            let timeline = cautious.as_ref().unwrap_or(&node.timeline);
            if let Some(start) = group.earliest_start(timeline, request, needed, (from, before)) {
                first.push((start, id, index));
                if first.len() > width {
                    first.pop();
                }
                if first.len() == width {
                    // An equal start on a node with a lower id is still better.
                    before = Timestamp(first.peek()?.0.0.saturating_add(1));
                }
            }
        }
        (first.len() == width).then_some(first)
    }
}

impl NodeGroup {
    /// The earliest start on one node in `from..before` that delays no job and no reservation.
    pub(super) fn earliest_start(
        &self,
        timeline: &Timeline,
        request: &Request<'_>,
        needed: &Resources,
        (mut from, before): (Timestamp, Timestamp),
    ) -> Option<Timestamp> {
        loop {
            let end_of = |start| request.planned_end(start);
            let start = timeline.earliest_start(needed, (from, before), end_of)?;
            match self.reservation_against(request, start) {
                Some(reservation) => from = reservation.ends_at,
                None => return Some(start),
            }
        }
    }
}

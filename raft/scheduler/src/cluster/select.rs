//! Selects the nodes on which a task or a gang starts now.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::scheduling::placement::Strategy;
use model::{NodeId, Resources, Timestamp};

use super::group::NodeGroup;
use super::node_view::NodeView;
use super::{Cluster, Match, Slot};
use crate::policy::PendingJob;
use crate::request::Request;

/// Nodes that are searched for the image of a job, besides those that are needed. They are the next
/// by the strategy, from all groups together.
const IMAGE_SEARCH_NODES_MAX: usize = 64;

/// Orders nodes with room, best first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// A requeued task tries other nodes first.
    was_tried: bool,
    preferred_labels: Reverse<usize>,
    /// Jobs with access to a reservation leave the other nodes to everyone else.
    is_reserved: Reverse<bool>,
    gpus_left: u32,
    has_sample: Reverse<bool>,
    /// Millionths of the CPUs in use, for [`Strategy::Spread`].
    allocated_share: u64,
    has_image: Reverse<bool>,
    /// What is left, for [`Strategy::Pack`].
    left: [u64; 3],
    node: NodeId,
}

impl Cluster {
    /// False if no task of a class can start now. That holds for the rest of the pass.
    pub(crate) fn may_start(&self, job: PendingJob<'_>) -> bool {
        let (requested, runtime) = (&job.summary.resources, job.summary.planned_runtime);
        let end = runtime.map_or(Timestamp::MAX, |runtime| self.now.plus(runtime));
        self.groups.values().any(|group| {
            let needed = match job.summary.is_exclusive {
                true => group.sample.whole(requested),
                false => *requested,
            };
            group.may_have_room(&needed, end)
                && group.sample.mismatch_of_kind(job.spec, requested).is_none()
        })
    }

    /// Returns one slot for each task of the request; `None` if too few nodes have room.
    pub(crate) fn select(
        &mut self,
        request: &Request<'_>,
        matches: &[Match],
        strategy: Strategy,
    ) -> Option<Vec<Slot>> {
        let (now, width) = (self.now, request.width());
        let for_images = match request.job.spec.image.is_empty() {
            true => 0,
            false => IMAGE_SEARCH_NODES_MAX / matches.len().max(1),
        };
        let count = width + request.previous_nodes().count();
        let home = self
            .sample_nodes
            .get(&request.job.id)
            .filter(|_| width == 1)
            .and_then(|nodes| nodes.get(&request.index))
            .copied();
        let mut candidates = Vec::new();
        for Match { group, needed } in matches {
            let group = self.groups.get_mut(group)?;
            let is_reserved = group.reservation_against(request, now).is_some();
            if is_reserved || !group.may_have_room(needed, request.planned_end(now)) {
                continue;
            }
            let before = candidates.len();
            let nodes = group.candidates(request, *needed, strategy, now, (count, for_images));
            let at_home = home.and_then(|id| group.nodes.get(&id)).and_then(|node| {
                let deadline = node.check(request, needed, now).ok()?;
                Some((
                    node,
                    Slot {
                        node: node.id,
                        resources: *needed,
                        deadline,
                    },
                ))
            });
            candidates.extend(nodes.chain(at_home).map(|(node, slot)| {
                let score = Score {
                    has_sample: Reverse(home == Some(node.id)),
                    ..group.score(request, node, needed, strategy, now)
                };
                (score, slot)
            }));
            if candidates.len() == before {
                group.record_miss(request, *needed, now);
            }
        }
        let last = width
            .checked_sub(1)
            .filter(|last| *last < candidates.len())?;
        candidates.select_nth_unstable_by(last, |one, other| one.0.cmp(&other.0));
        let mut slots: Vec<Slot> = candidates[..width].iter().map(|(_, slot)| *slot).collect();
        slots.sort_unstable_by_key(|slot| slot.node);
        Some(slots)
    }
}

impl NodeGroup {
    fn may_have_room(&self, needed: &Resources, end: Timestamp) -> bool {
        self.free.may_fit(needed) && !self.misses.covers(needed, &end)
    }

    /// The first `count` nodes on which the task can start now, in the order of the strategy. Then
    /// those of the next `for_images` that can have a better score.
    fn candidates(
        &self,
        request: &Request<'_>,
        resources: Resources,
        strategy: Strategy,
        now: Timestamp,
        (mut count, mut for_images): (usize, usize),
    ) -> impl Iterator<Item = (&NodeView, Slot)> {
        let fullest = (strategy == Strategy::Pack).then(|| self.free.fullest(resources));
        let emptiest = (strategy == Strategy::Spread).then(|| self.free.emptiest(resources));
        let mut ids = (fullest.into_iter().flatten()).chain(emptiest.into_iter().flatten());
        core::iter::from_fn(move || {
            while count > 0 || for_images > 0 {
                let node = self.nodes.get(&ids.next()?)?;
                if count == 0 {
                    for_images -= 1;
                    let has_image = node.images.contains(&request.job.spec.image);
                    if strategy == Strategy::Pack && !has_image {
                        continue;
                    }
                }
                if let Ok(deadline) = node.check(request, &resources, now) {
                    count = count.saturating_sub(1);
                    let slot = Slot {
                        node: node.id,
                        resources,
                        deadline,
                    };
                    return Some((node, slot));
                }
            }
            None
        })
    }

    /// Spares the following tasks a search that cannot succeed.
    fn record_miss(&mut self, request: &Request<'_>, needed: Resources, now: Timestamp) {
        self.free.update_frontier();
        let spec = &request.job.spec;
        if spec.gpu_filter().accepts_all() && !spec.placement().names_nodes() {
            self.misses.record(needed, request.planned_end(now));
        }
    }

    fn score(
        &self,
        request: &Request<'_>,
        node: &NodeView,
        needed: &Resources,
        strategy: Strategy,
        now: Timestamp,
    ) -> Score {
        let (spec, left) = (&request.job.spec, node.timeline.free().minus(needed));
        let preferred = spec.placement().preferred.iter();
        let preferred = preferred.filter(|selector| selector.matches(&self.sample.labels));
        let used = node.timeline.used_at(now).cpu.0;
        Score {
            was_tried: request.previous_nodes().any(|tried| tried == node.id),
            preferred_labels: Reverse(preferred.count()),
            is_reserved: Reverse(self.is_reserved(now)),
            has_sample: Reverse(false),
            // Spreading over GPUs must not pack by them.
            gpus_left: match strategy == Strategy::Spread && needed.gpus > 0 {
                true => 0,
                false => left.gpus,
            },
            allocated_share: match strategy {
                Strategy::Pack => 0,
                Strategy::Spread => {
                    used.saturating_mul(1_000_000) / self.sample.capacity().cpu.0.max(1)
                }
            },
            has_image: Reverse(node.images.contains(&spec.image)),
            left: left.amounts(),
            node: node.id,
        }
    }
}

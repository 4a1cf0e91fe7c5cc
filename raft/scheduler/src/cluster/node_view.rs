//! What the scheduler knows of one schedulable node.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use model::nodes::{Mismatch, named};

use model::nodes::Node;
use model::nodes::allocation::Allocation;
use model::{AttemptId, JobId, Millis, NodeId, Resources, State, TaskId, Timestamp};

use super::node_gpus::NodeGpus;
use super::obstacle::Obstacle;
use super::timeline::Timeline;
use crate::request::Request;

/// How much longer an attempt is expected to run when it has just passed its latest end.
const OVERRUN_TIME: Millis = Millis::seconds(60);
const ONE_GPU: Resources = Resources {
    gpus: 1,
    ..Resources::ZERO
};

/// A schedulable node.
#[derive(Clone)]
pub(super) struct NodeView {
    pub(super) id: NodeId,
    name: Arc<str>,
    pub(super) timeline: Timeline,
    pub(super) images: Arc<Vec<String>>,
    /// When the attempts that are being stopped have ended; 0 if there are none.
    pub(super) stops_end: Timestamp,
    /// The attempts in preemptible queues, in the order in which they are preempted.
    pub(super) victims: Vec<Victim>,
    gpus: NodeGpus,
    /// Start, expected end and resources of the attempts whose end is not known.
    unlimited: Vec<(Timestamp, Timestamp, Resources)>,
}

/// An attempt that can be preempted.
#[derive(Clone, Copy)]
pub(super) struct Victim {
    pub(super) attempt: AttemptId,
    pub(super) cost: VictimCost,
    pub(super) resources: Resources,
    pub(super) expected_end: Timestamp,
    pub(super) teardown_time: Millis,
}

/// Orders victims by the harm that a preemption does, least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VictimCost {
    pub(super) queue_priority: u8,
    /// A gang loses the work on all its nodes.
    pub(super) width: u32,
    since: Reverse<Timestamp>,
}

impl NodeView {
    /// Reads a node. Without `has_preemption`, no queue is preemptible.
    pub(super) fn read(state: &State, node: &Node, now: Timestamp, has_preemption: bool) -> Self {
        let assumed = state.policy().scheduler.assumed_time_limit;
        let (mut ends, mut victims, mut stops_end) = (Vec::new(), Vec::new(), Timestamp(0));
        let mut unlimited = Vec::new();
        let expected = state.allocations_on(node.id).map(|(task, own)| {
            (
                task,
                expected_end(&ends_with(state, task, own), assumed, now),
            )
        });
        let (gpus, held) = NodeGpus::read(state, node, expected);
        for (task, allocation) in state.allocations_on(node.id) {
            let ending = ends_with(state, task, allocation);
            let (spec, end) = (&allocation.spec, expected_end(&ending, assumed, now));
            let held = held
                .as_ref()
                .map(|all| all.get(&task).copied().unwrap_or_default());
            let mut resources = Resources {
                gpus: held.map_or(allocation.resources.gpus, |held| held.count),
                named: named::counts(&node.labels, &spec.placement().resources),
                ..allocation.resources
            };
            ends.push((end, resources));
            if ending.ends_at.is_none_or(|latest| end < latest) {
                unlimited.push((allocation.since, end, resources));
            }
            if ending.is_stopping {
                // No job waits for an attempt that should have stopped long ago.
                if ending
                    .ends_at
                    .is_some_and(|at| end <= at.plus(OVERRUN_TIME))
                {
                    stops_end = stops_end.max(end);
                }
            } else if has_preemption
                && let Some(queue) = state.queue(&spec.queue).filter(|it| it.preemptible)
            {
                if held.is_some_and(|held| !held.is_reclaimable) {
                    resources.gpus = 0;
                }
                victims.push(Victim {
                    attempt: task.attempt(allocation.number),
                    cost: VictimCost {
                        queue_priority: queue.priority,
                        width: spec.width(),
                        since: Reverse(allocation.since),
                    },
                    resources,
                    expected_end: end,
                    teardown_time: spec.max_stop_time(),
                });
            }
        }
        victims.sort_unstable_by_key(|victim| (victim.cost, Reverse(victim.attempt)));
        NodeView {
            id: node.id,
            name: node.name.as_str().into(),
            timeline: Timeline::new(
                Resources {
                    named: named::capacity(&node.labels),
                    gpus: node.usable_gpus().map(|_| 1).sum(),
                    ..node.usable()
                },
                ends,
            ),
            images: Arc::clone(&node.images),
            stops_end,
            victims,
            gpus,
            unlimited,
        }
    }

    /// The timeline if attempts without a time limit run for at least `runtime`, and for as long
    /// again as they have run; `None` if there are no such attempts.
    pub(super) fn cautious_timeline(&self, runtime: Millis, now: Timestamp) -> Option<Timeline> {
        let mut timeline = (!self.unlimited.is_empty()).then(|| self.timeline.clone())?;
        for (since, expected, resources) in &self.unlimited {
            let end = since.plus(runtime).max(now.plus(now.since(*since)));
            timeline.allocate(resources, (*expected, end));
        }
        Some(timeline)
    }

    /// True if an attempt is preemptible or being stopped.
    pub(super) fn is_reclaimable(&self) -> bool {
        !self.victims.is_empty() || self.stops_end > Timestamp(0)
    }

    pub(super) fn is_allowed_for(&self, request: &Request<'_>) -> bool {
        request.job.spec.placement().allows_node(&self.name)
    }

    /// Checks that a task can start here now. Returns [`model::command::Placement::deadline`].
    pub(super) fn check(
        &self,
        request: &Request<'_>,
        needed: &Resources,
        now: Timestamp,
    ) -> Result<Option<Timestamp>, Obstacle<'static>> {
        if let Some(mismatch) = Mismatch::of_name(&request.job.spec, &self.name) {
            return Err(Obstacle::Mismatch(mismatch));
        }
        let (free, end) = (self.timeline.free(), request.planned_end(now));
        if needed.rounded_gpus() > 0 {
            let free_at = self
                .gpus
                .free_at(self.id, request)
                .ok_or(Obstacle::BusyGpus)?;
            // New shares could otherwise keep a GPU for ever from a job that needs all of it.
            if needed.gpu_parts > 0 && !self.timeline.is_free_during(&ONE_GPU, (free_at, end)) {
                return Err(Obstacle::Planned);
            }
        }
        if !free.fits(needed) {
            return Err(match (free.cpu < needed.cpu, free.memory < needed.memory) {
                (true, true) => Obstacle::BusyCpuAndMemory,
                (true, false) => Obstacle::BusyCpu,
                (false, true) => Obstacle::BusyMemory,
                _ if free.gpus < needed.gpus => Obstacle::BusyGpus,
                _ if free.scratch < needed.scratch => Obstacle::BusyScratch,
                (false, false) => Obstacle::BusyNamed,
            });
        }
        match self.timeline.planned_from(needed) {
            Some(start) if start < end => Err(Obstacle::Planned),
            // Later tasks are planned as if it ends on time, even where it could run on.
            Some(_) | None => Ok(self.timeline.next_planned_start(end)),
        }
    }

    /// Adds an attempt for which [`NodeView::check`] has succeeded.
    pub(super) fn allocate(
        &mut self,
        request: &Request<'_>,
        resources: &Resources,
        end: Timestamp,
    ) {
        self.timeline.allocate(resources, (Timestamp(0), end));
        if resources.gpu_parts > 0
            && let Some(free_at) = self.gpus.free_at(self.id, request)
        {
            self.timeline.allocate(&ONE_GPU, (free_at, end));
        }
        if resources.rounded_gpus() > 0 {
            self.gpus.allocate(self.id, request, end);
        }
    }
}

/// The allocation of a task. One that only waits for the program of its gang counts as being
/// stopped with that program.
fn ends_with<'a>(state: &'a State, task: TaskId, own: &'a Allocation) -> Cow<'a, Allocation> {
    let following = || {
        let (job, first) = (state.job(task.job)?, TaskId { index: 0, ..task });
        let ends_at = match job.tasks.get(&0).and_then(|first| first.attempt()) {
            Some(attempt) => {
                let mut others = state.allocations_on(attempt.node);
                others
                    .find(|(id, it)| *id == first && it.is_stopping)?
                    .1
                    .ends_at
            }
            None => Some(job.cancel.as_ref()?.at.plus(own.spec.max_stop_time())),
        };
        Some(Cow::Owned(Allocation {
            ends_at,
            is_stopping: true,
            ..own.clone()
        }))
    };
    let may_follow = own.spec.only_waits(task.index) && !own.is_stopping;
    may_follow
        .then(following)
        .flatten()
        .unwrap_or(Cow::Borrowed(own))
}

/// The programs on a node on which [`ends_with`] depends, each with whether it is being stopped.
pub(super) fn programs_on(state: &State, node: NodeId) -> BTreeSet<(JobId, bool)> {
    let firsts = state
        .allocations_on(node)
        .filter(|(task, _)| task.index == 0);
    let programs = firsts.filter(|(_, it)| it.spec.placement().first_node_only);
    programs
        .map(|(task, it)| (task.job, it.is_stopping))
        .collect()
}

/// The end to plan with, which is after `now`. Each time that an attempt outlasts the expectation,
/// the next one is twice as far. A blocked job is therefore planned on another node in the end.
fn expected_end(allocation: &Allocation, assumed: Millis, now: Timestamp) -> Timestamp {
    let latest = match allocation.ends_at {
        Some(end) => first_after(now, end, OVERRUN_TIME),
        None => first_after(now, allocation.since.plus(assumed), assumed),
    };
    match allocation
        .spec
        .estimated_runtime()
        .filter(|_| !allocation.is_stopping)
    {
        Some(runtime) => first_after(now, allocation.since.plus(runtime), runtime)
            .min(allocation.ends_at.map_or(Timestamp::MAX, |_| latest)),
        None => latest,
    }
}

fn first_after(now: Timestamp, mut end: Timestamp, mut step: Millis) -> Timestamp {
    while end <= now && end < Timestamp::MAX {
        (end, step) = (end.plus(step), step.plus(step));
    }
    end
}

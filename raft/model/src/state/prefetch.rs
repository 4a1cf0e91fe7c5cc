//! Finds prefetched tasks, and checks whether they may start.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use crate::id::NodeId;
use crate::jobs::Job;
use crate::jobs::assignment::AttemptRef;
use crate::jobs::plan::{AttemptPlan, Reuse};
use crate::jobs::prefetch::CHAIN_TASKS_MAX;
use crate::jobs::task::Task;
use crate::nodes::Node;
use crate::projects::quota_usage::{QuotaUsage, UsageScopes};
use crate::unit::{Millis, Timestamp};

/// No task waits longer in a chain whose tasks are short.
const WAIT_MAX: Millis = Millis::seconds(60);

impl State {
    pub(crate) fn tasks_of_job_on<'a>(
        &'a self,
        job: &'a Job,
        node: NodeId,
    ) -> impl Iterator<Item = &'a Task> {
        let allocations = self.allocations.get(&node).into_iter();
        let of_job = allocations.flat_map(|node| {
            node.tasks
                .range(job.id.task_at(0)..=job.id.task_at(u32::MAX))
        });
        of_job.filter_map(|(id, _)| job.tasks.get(&id.index))
    }

    /// The task behind which a prefetched one waits on this node, and its position in the chain.
    pub(crate) fn find_prefetched(
        &self,
        node: NodeId,
        wanted: AttemptRef,
    ) -> Option<(&Task, usize)> {
        let id = wanted.attempt.task;
        let job = self.job(id.job).filter(|job| job.is_prefetched(id.index))?;
        self.tasks_of_job_on(job, node).find_map(|task| {
            let position = task
                .prefetched()
                .iter()
                .position(|next| next.attempt_ref(id.job) == wanted)?;
            Some((task, position))
        })
    }

    /// True if tasks of a job may take over the resources of its attempts on a node. The quotas on
    /// time and disk must have room for full chains.
    pub fn may_prefetch(&self, job: &Job, node: &Node, now: Timestamp) -> bool {
        let spec = &job.spec;
        let period = (now, spec.latest_end(now.plus(WAIT_MAX)));
        if AttemptPlan::of_job(spec).prefetch != Reuse::Allowed
            || job.placements_left() != u32::MAX
            || job.cancel.is_some()
            || job.has_too_many_requeued()
            || !node.is_schedulable()
            || node.mismatch(spec, &spec.resources).is_some()
            || !node.usable().fits(&self.allocated(node.id))
            || self
                .reservations_against(job, node.id, period)
                .next()
                .is_some()
        {
            return false;
        }
        let QuotaUsage { reserved, disk, .. } = QuotaUsage::of(job);
        let round = QuotaUsage {
            reserved,
            disk,
            ..QuotaUsage::default()
        };
        let replaced = QuotaUsage::started(spec, spec.resources);
        let with_chains = |usage: QuotaUsage| {
            (0..CHAIN_TASKS_MAX).fold(usage.minus(&replaced), |sum, _| sum.plus(&round))
        };
        let usage = UsageScopes {
            user: &with_chains(self.user_usage(&job.owner)),
            in_queue: &with_chains(self.queue_usage(&job.owner, &spec.queue)),
            project: &with_chains(self.project_usage(&spec.project)),
        };
        self.blocked_by(job, spec.resources, usage, now).is_empty()
    }
}

/// Each prefetched task of a job is in exactly one chain.
pub(super) fn check_chains(job: &Job) -> Result<(), String> {
    let mut in_chains = Vec::from_iter(
        job.tasks
            .values()
            .flat_map(Task::prefetched)
            .map(|task| task.index),
    );
    in_chains.sort_unstable();
    if job
        .array
        .iter()
        .flat_map(|array| array.prefetched.iter())
        .eq(in_chains)
    {
        return Ok(());
    }
    Err(format!(
        "the prefetched tasks of job {} differ from its chains",
        job.id
    ))
}

//! Read access to unfinished jobs and their tasks.

use core::ops::RangeInclusive;

use super::State;
use crate::id::{JobId, NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::task::Task;
use crate::projects::quota_usage::QuotaUsage;
use crate::users::UserName;

impl State {
    /// Returns an unfinished job.
    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.jobs.get(&id)
    }

    /// All unfinished jobs by id.
    pub fn jobs(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.values()
    }

    /// Number of unfinished jobs.
    pub fn active_jobs(&self) -> usize {
        self.jobs.size()
    }

    /// True if the job id has been assigned. The job may have finished.
    pub fn was_issued(&self, id: JobId) -> bool {
        id.0 > 0 && id.0 < self.meta.next_job && !self.is_skipped(id)
    }

    /// Jobs with pending tasks, in order of submission.
    pub fn pending(&self) -> impl Iterator<Item = &Job> {
        self.jobs().filter(|job| job.pending_count() > 0)
    }

    /// Number of unfinished jobs of one user.
    pub fn active_jobs_of(&self, owner: &UserName) -> usize {
        self.user_indexes
            .get(owner)
            .map_or(0, |index| index.jobs.len())
    }

    /// Total [`crate::jobs::spec::JobSpec::reserved_bytes`] of one user's unfinished jobs.
    pub fn spec_bytes_of(&self, owner: &UserName) -> usize {
        self.user_indexes
            .get(owner)
            .map_or(0, |index| index.spec_bytes)
    }

    /// Returns an unfinished task that has been placed, with its job.
    pub fn task(&self, id: TaskId) -> Option<(&Job, &Task)> {
        let job = self.job(id.job)?;
        Some((job, job.tasks.get(&id.index)?))
    }

    /// All unfinished tasks that have been placed, by id.
    pub fn tasks(&self) -> impl Iterator<Item = (&Job, &Task)> {
        self.jobs()
            .flat_map(|job| job.tasks.values().map(move |task| (job, task)))
    }

    /// The tasks on a node, by id.
    pub fn tasks_on(&self, node: NodeId) -> impl Iterator<Item = (&Job, &Task)> {
        self.allocations_on(node)
            .filter_map(|(id, _)| self.task(id))
    }

    /// True if a task of the job is on the node.
    pub fn has_task_on(&self, job: JobId, node: NodeId) -> bool {
        let allocation = self.allocations.get(&node);
        allocation.is_some_and(|allocation| allocation.tasks.range(ids_of(job)).next().is_some())
    }

    /// All requeued tasks, by id.
    pub fn requeued_tasks(&self) -> impl Iterator<Item = &Task> {
        self.requeued_tasks
            .iter()
            .filter_map(|id| Some(self.task(*id)?.1))
    }

    /// The requeued tasks of one job.
    pub fn requeued_tasks_of(&self, job: JobId) -> impl Iterator<Item = TaskId> {
        self.requeued_tasks.range(ids_of(job)).copied()
    }

    /// The pending tasks of a job that do not wait, in the order in which they are placed.
    pub fn placeable_tasks(&self, job: &Job) -> impl Iterator<Item = TaskId> {
        let eligible = job.eligible().take_while(|_| !job.has_too_many_requeued());
        let eligible = eligible.map(|index| job.id.task_at(index));
        self.requeued_tasks_of(job.id).chain(eligible)
    }

    /// Number of pending tasks.
    pub fn pending_count(&self) -> u64 {
        self.project_usages
            .values()
            .map(|usage| usage.pending)
            .sum()
    }

    /// The usage of each user in each queue, with the name of the queue.
    pub fn queue_usages(&self) -> impl Iterator<Item = (&str, &QuotaUsage)> {
        let usages = self.user_indexes.values().flat_map(|index| &index.queues);
        usages.map(|(queue, usage)| (queue.as_str(), usage))
    }
}

fn ids_of(job: JobId) -> RangeInclusive<TaskId> {
    job.task_at(0)..=job.task_at(u32::MAX)
}

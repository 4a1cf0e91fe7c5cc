//! The index of unfinished jobs by owner, project, queue and state. With it, the cost of counting
//! and listing them does not depend on their number.

use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use super::{JobIdBitmap, State};
use crate::id::JobId;
use crate::jobs::Job;
use crate::jobs::query::{ActiveState, JobFilter};
use crate::nodes::NodeStatus;
use crate::users::UserName;

/// What the jobs of one user in a group have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct JobGroup {
    /// Their state.
    pub status: GroupStatus,
    /// Their project.
    pub project: String,
    /// Their queue.
    pub queue: String,
}

/// The part of a [`JobGroup`] that changes while a job advances.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct GroupStatus {
    /// See [`Job::state`].
    pub state: ActiveState,
    /// True if no task is on a node, and none can be placed: the jobs are held, or wait for their
    /// dependency or begin time. They are in no class.
    pub is_deferred: bool,
}

impl GroupStatus {
    pub(super) fn of(job: &Job) -> GroupStatus {
        GroupStatus {
            state: job.state(),
            is_deferred: job.placed_count == 0 && !job.is_schedulable(),
        }
    }
}

impl JobGroup {
    /// True if a job of the group can match the filter.
    fn may_match(&self, filter: &JobFilter) -> bool {
        let state = self.status.state;
        let is_placed = !matches!(state, ActiveState::Pending | ActiveState::Held);
        let has_state = filter.states.is_empty()
            || filter.states.contains(&state)
            || is_placed && filter.states.contains(&ActiveState::Unknown);
        has_state
            && (filter.project.as_ref()).is_none_or(|project| *project == self.project)
            && (filter.queue.as_ref()).is_none_or(|queue| *queue == self.queue)
    }
}

impl State {
    /// The groups that can have jobs that match, with their owner and their jobs.
    pub fn job_groups<'a>(
        &'a self,
        filter: &JobFilter,
    ) -> impl Iterator<Item = (&'a UserName, &'a JobGroup, &'a JobIdBitmap)> {
        let owner = (filter.owner.clone()).map_or(Bound::Unbounded, Bound::Included);
        let indexes = self.user_indexes.range((owner.clone(), owner));
        let groups = indexes.flat_map(|(owner, index)| {
            (index.groups.iter()).map(move |(group, jobs)| (owner, group, jobs))
        });
        groups.filter(|(_, group, _)| group.may_match(filter))
    }

    /// Unfinished jobs, newest first, with ids below `before` if given. They include all that match
    /// the filter, and as few others as the indexes allow.
    pub fn candidates(
        &self,
        filter: &JobFilter,
        before: Option<JobId>,
    ) -> impl Iterator<Item = &Job> {
        let end = before.map_or(Bound::Unbounded, Bound::Excluded);
        let mut on_node = JobIdBitmap::default();
        let sets: Vec<JobIdBitmap> = match filter.node {
            Some(node) => {
                (self.allocations_on(node)).for_each(|(task, _)| on_node.insert(task.job));
                [on_node].into()
            }
            None => (self.job_groups(filter).map(|(_, _, jobs)| jobs.clone())).collect(),
        };
        let last = |jobs: &JobIdBitmap, end| jobs.range((Bound::Unbounded, end)).next_back();
        let newest = sets.iter().enumerate();
        let newest = newest.filter_map(|(set, jobs)| Some((last(jobs, end)?, set)));
        let mut newest: BinaryHeap<(JobId, usize)> = newest.collect();
        core::iter::from_fn(move || {
            let (id, set) = newest.pop()?;
            let next = last(sets.get(set)?, Bound::Excluded(id));
            newest.extend(next.map(|next| (next, set)));
            self.job(id)
        })
    }

    /// The jobs in the state [`ActiveState::Unknown`]. Their groups have another state.
    pub fn unknown_jobs(&self) -> impl Iterator<Item = &Job> {
        let down = self.nodes().filter(|node| node.status == NodeStatus::Down);
        let tasks = down.flat_map(|node| self.tasks_on(node.id));
        let jobs: BTreeMap<JobId, &Job> = tasks.map(|(job, _)| (job.id, job)).collect();
        (jobs.into_values()).filter(|job| self.active_state(job) == ActiveState::Unknown)
    }

    /// Each job is in its group and in no other.
    pub(super) fn check_job_groups(&self) -> Result<(), String> {
        let mut count = 0;
        for (owner, group, jobs) in self.job_groups(&JobFilter::default()) {
            let belongs = |job: &Job| {
                (&job.owner, GroupStatus::of(job)) == (owner, group.status)
                    && (&job.spec.project, &job.spec.queue) == (&group.project, &group.queue)
            };
            if jobs.is_empty() || !jobs.iter().all(|id| self.job(id).is_some_and(belongs)) {
                return Err("a group is empty or contains a wrong job".into());
            }
            count += jobs.len();
        }
        match count == self.jobs.size() {
            true => Ok(()),
            false => Err("a job is missing from its group".into()),
        }
    }
}

//! Queries for unfinished jobs.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::Job;
use super::attempt::Attempt;
use super::task::Task;
use crate::id::NodeId;
use crate::nodes::NodeStatus;
use crate::state::State;
use crate::unit::Timestamp;
use crate::users::UserName;

/// The state of an unfinished job, as users see it. Derived from the job and its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum ActiveState {
    /// Waits to be placed on a node.
    Pending,
    /// Not placed until it is released.
    Held,
    /// Placed on a node, not reported as running yet.
    Starting,
    /// Running.
    Running,
    /// Its processes are frozen.
    Suspended,
    /// Placed on a node, and cancelled or to be requeued.
    Stopping,
    /// Its node is down. Whether it still runs is unknown.
    Unknown,
}

impl ActiveState {
    /// All states.
    pub const ALL: [ActiveState; 7] = [
        ActiveState::Pending,
        ActiveState::Held,
        ActiveState::Starting,
        ActiveState::Running,
        ActiveState::Suspended,
        ActiveState::Stopping,
        ActiveState::Unknown,
    ];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A filter for unfinished jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JobFilter {
    /// Only jobs of this user.
    pub owner: Option<UserName>,
    /// Only jobs of this project.
    pub project: Option<String>,
    /// Only jobs of this queue.
    pub queue: Option<String>,
    /// Only jobs with this normalized image.
    pub image: Option<String>,
    /// Only jobs in one of these states; empty: any.
    pub states: Vec<ActiveState>,
    /// Only jobs on this node.
    pub node: Option<NodeId>,
    /// Only jobs with this tag.
    pub tag: Option<String>,
    /// Only jobs whose name contains this text.
    pub name: Option<String>,
    /// Only jobs submitted at or after this time.
    pub since: Option<Timestamp>,
    /// Only jobs submitted before this time.
    pub until: Option<Timestamp>,
}

fn pending_state(job: &Job) -> ActiveState {
    match job.held_by {
        Some(_) => ActiveState::Held,
        None => ActiveState::Pending,
    }
}

impl Job {
    /// The state as users see it, unless its nodes are down; see [`State::active_state`].
    pub fn state(&self) -> ActiveState {
        match (&self.array, self.placed_count, &self.cancel) {
            (None, ..) => self.task_state(0),
            (Some(_), 0, _) => pending_state(self),
            _ if self.is_gang()
                && self
                    .tasks
                    .values()
                    .take(1)
                    .any(|first| first.attempt().is_none() || self.is_ending(first)) =>
            {
                ActiveState::Stopping
            }
            (Some(_), placed, None) if placed == self.control_totals().frozen => {
                ActiveState::Suspended
            }
            (Some(_), _, None) => ActiveState::Running,
            (Some(_), _, Some(_)) => ActiveState::Stopping,
        }
    }

    fn task_state(&self, index: u32) -> ActiveState {
        let task = self.tasks.get(&index);
        let Some((task, attempt)) = task.zip(task.and_then(Task::attempt)) else {
            return pending_state(self);
        };
        if self.is_ending(task) {
            ActiveState::Stopping
        } else if attempt.frozen_at().is_some() {
            ActiveState::Suspended
        } else if attempt.started().is_some() {
            ActiveState::Running
        } else {
            ActiveState::Starting
        }
    }
}

impl State {
    /// The state of an unfinished job, as users see it.
    pub fn active_state(&self, job: &Job) -> ActiveState {
        let mut attempts = job.tasks.values().filter_map(Task::attempt);
        match job.placed_count > 0 && attempts.all(|attempt| self.is_down(attempt.node)) {
            true => ActiveState::Unknown,
            false => job.state(),
        }
    }

    /// The state of an unfinished task, as users see it.
    pub fn task_state(&self, job: &Job, index: u32) -> ActiveState {
        let attempt = job.tasks.get(&index).and_then(Task::attempt);
        let is_unknown = attempt.is_some_and(|attempt| self.is_down(attempt.node))
            || job.is_prefetched(index) && self.unknown_prefetched(job).any(|other| other == index);
        match is_unknown {
            true => ActiveState::Unknown,
            false => job.task_state(index),
        }
    }

    /// The tasks of a job whose attempts are on nodes that are down.
    pub fn unknown_tasks<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = &'a Task> {
        let is_down = |attempt: &Attempt| self.is_down(attempt.node);
        job.tasks
            .values()
            .filter(move |task| task.attempt().is_some_and(is_down))
    }

    /// The indices of the tasks that are prefetched behind [`State::unknown_tasks`]. They may have
    /// run too.
    pub fn unknown_prefetched<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = u32> {
        self.unknown_tasks(job)
            .flat_map(Task::prefetched)
            .map(|task| task.index)
    }

    /// Number of unfinished tasks by state. Held tasks count as pending.
    pub fn task_counts(&self) -> BTreeMap<ActiveState, u64> {
        let mut counts: BTreeMap<_, u64> = ActiveState::ALL.map(|state| (state, 0)).into();
        counts.remove(&ActiveState::Held);
        let mut unknown_prefetched = 0;
        for (job, task) in self.nodes().flat_map(|node| self.tasks_on(node.id)) {
            let state = self.task_state(job, task.id.index);
            *counts.entry(state).or_default() += 1;
            if state == ActiveState::Unknown {
                unknown_prefetched += task.prefetched().len() as u64;
            }
        }
        *counts.entry(ActiveState::Unknown).or_default() += unknown_prefetched;
        counts.insert(
            ActiveState::Pending,
            self.pending_count().saturating_sub(unknown_prefetched),
        );
        counts
    }

    /// True if the leader has marked the node as down.
    pub fn is_down(&self, node: NodeId) -> bool {
        self.node(node)
            .is_some_and(|node| node.status == NodeStatus::Down)
    }

    /// True if an unfinished job matches the filter.
    pub fn matches(&self, filter: &JobFilter, job: &Job) -> bool {
        let is_on = |node: NodeId| self.has_task_on(job.id, node);
        filter
            .owner
            .as_ref()
            .is_none_or(|owner| *owner == job.owner)
            && (filter.project.as_ref()).is_none_or(|project| *project == job.spec.project)
            && (filter.queue.as_ref()).is_none_or(|queue| *queue == job.spec.queue)
            && (filter.image.as_ref()).is_none_or(|image| *image == job.spec.image)
            && (filter.states.is_empty() || filter.states.contains(&self.active_state(job)))
            && filter.node.is_none_or(is_on)
            && filter
                .tag
                .as_ref()
                .is_none_or(|tag| job.spec.tags.contains(tag))
            && filter
                .name
                .as_ref()
                .is_none_or(|substring| job.spec.name.contains(substring.as_str()))
            && filter.since.is_none_or(|since| job.submitted_at >= since)
            && filter.until.is_none_or(|until| job.submitted_at < until)
    }
}

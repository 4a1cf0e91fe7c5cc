//! Jobs. A plain job has one task with index 0, an array has many.
//!
//! The log entry that finishes the last task also removes the job from [`crate::State`]; a
//! [`FinishedJob`] remains on disk.

pub mod array;
pub mod assignment;
pub mod attempt;
mod cancel;
pub mod confinement;
pub mod control;
pub mod dependency;
pub mod execution;
pub mod gang;
pub mod idle;
pub mod image;
pub mod index_set;
pub mod life;
pub mod plan;
pub mod prefetch;
pub mod query;
pub(crate) mod result;
pub mod retry;
pub mod schedule;
pub mod signal;
mod similar;
pub mod sizing;
pub mod spec;
pub mod study;
pub mod submitter;
pub mod task;
pub mod template;
pub mod usage_series;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use rpds::RedBlackTreeMapSync as Map;
use serde::{Deserialize, Serialize};

use self::array::Array;
use self::attempt::{AttemptResult, Outcome};
use self::control::{ControlTotals, SetBy};
use self::dependency::FinishedParent;
use self::index_set::IndexSet;
use self::spec::JobSpec;
use self::task::{Cancel, Task};
use crate::id::JobId;
use crate::limits::REQUEUED_TASKS_MAX;
use crate::resource::Resources;
use crate::unit::{Millis, Timestamp};
use crate::users::{JobRole, UserName};

/// An unfinished job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Job {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: UserName,
    /// When its submission was committed.
    pub submitted_at: Timestamp,
    /// Since when it waits in the queue: its submission, or the last end of a hold, a suspension, a
    /// wait or the attempt of a plain job.
    pub eligible_at: Timestamp,
    /// The spec. Stored in its own record because it rarely changes.
    #[serde(skip)]
    pub spec: Arc<JobSpec>,
    /// The cancellation request, if there is one.
    pub cancel: Option<Box<Cancel>>,
    /// The user who holds the job. No task of a held job is placed.
    pub held_by: Option<Box<UserName>>,
    /// Who has changed its fields.
    pub set_by: SetBy,
    /// Set while a task waits for the dependency or the begin time.
    pub wait: Option<Box<Wait>>,
    /// The share of the time limit that the owner was last warned of, in percent.
    pub time_notified: u8,
    /// True if the owner was notified of an idle task of this array.
    pub idle_notified: bool,
    /// The progress of an array; `None` for a plain job.
    pub array: Option<Box<Array>>,
    /// Unfinished tasks that have been placed, by index. Each is stored in its own record.
    #[serde(skip)]
    pub tasks: Map<u32, Task>,
    /// How many of them are on nodes now. Derived.
    #[serde(skip)]
    pub placed_count: u32,
    /// See [`Job::control_totals`]; `None` if all are zero. Derived.
    #[serde(skip)]
    pub control_totals: Option<Box<ControlTotals>>,
    /// See [`Job::extra_resources`]; `None` if there are none. Derived.
    #[serde(skip)]
    pub extra_resources: Option<Box<Resources>>,
    /// See [`Job::aging_since`]; 0 if that is `eligible_at`.
    #[serde(default, with = "versioned::Since::<3>")]
    pub aged_since: Timestamp,
}

/// See [`Job::wait`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Wait {
    /// When the wait ends even if no parent changes; `None` if that is not known yet.
    pub until: Option<Timestamp>,
}

/// A finished job, as stored on disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinishedJob {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: UserName,
    /// When its submission was committed.
    pub submitted_at: Timestamp,
    /// When its end was committed.
    pub finished_at: Timestamp,
    /// When its first start was committed.
    pub started_at: Option<Timestamp>,
    /// The spec.
    pub spec: Arc<JobSpec>,
    /// The cancellation request, if there was one.
    pub cancel: Option<Cancel>,
    /// The outcome.
    pub outcome: Outcome,
    /// All attempts of a plain job, oldest first. For arrays, see
    /// [`crate::jobs::task::FinishedTask`].
    pub attempts: Vec<AttemptResult>,
    /// Why the job finished, for users; empty if its last attempt or the cancellation says it.
    pub message: String,
    /// The outcomes of the tasks of an array.
    pub array: Option<Box<Array>>,
}

impl Job {
    /// Its owner and project.
    pub fn association(&self) -> (&UserName, &str) {
        (&self.owner, &self.spec.project)
    }

    /// See [`crate::scheduling::placement::PlacementSpec::nodes`].
    pub fn is_gang(&self) -> bool {
        self.spec.placement().nodes.is_some()
    }

    /// How the program of a gang has ended, if only its first task runs it.
    pub(crate) fn outcome_of_first_task(&self) -> Option<attempt::Outcome> {
        let has_ended = self.spec.placement().first_node_only && !self.is_unfinished(0);
        self.array
            .as_ref()
            .filter(|_| has_ended)
            .map(|array| array.outcome_of(0))
    }

    /// True if it is a gang with a finished task, which therefore cannot start again.
    pub fn is_incomplete_gang(&self) -> bool {
        let gang = self.array.as_ref().zip(self.spec.placement().nodes);
        gang.is_some_and(|(array, nodes)| array.unfinished < nodes.into())
    }

    /// Number of unfinished tasks that are not on a node.
    pub fn pending_count(&self) -> u64 {
        let unfinished = self.array.as_ref().map_or(1, |array| array.unfinished);
        unfinished.saturating_sub(self.placed_count.into())
    }

    /// Tasks that were never placed and wait neither for the dependency nor for the begin time.
    pub fn eligible(&self) -> impl Iterator<Item = u32> {
        let plain = (self.array.is_none() && self.is_eligible(0)).then_some(0);
        let of_array = self.array.iter().flat_map(|array| array.eligible.iter());
        plain.into_iter().chain(of_array)
    }

    /// True if the task is one of [`Job::eligible`].
    pub fn is_eligible(&self, index: u32) -> bool {
        match &self.array {
            Some(array) => array.eligible.contains(index),
            None => index == 0 && self.wait.is_none() && self.tasks.is_empty(),
        }
    }

    /// True if the task waits for the dependency or the begin time.
    pub fn is_waiting(&self, index: u32) -> bool {
        match &self.array {
            Some(array) => array.waiting.contains(index),
            None => index == 0 && self.wait.is_some(),
        }
    }

    /// True if the task exists and has not finished.
    pub fn is_unfinished(&self, index: u32) -> bool {
        self.tasks.contains_key(&index)
            || self.is_eligible(index)
            || self.is_waiting(index)
            || self.is_prefetched(index)
    }

    /// All unfinished tasks.
    pub fn unfinished(&self) -> IndexSet {
        let (Some(array), Some(spec)) = (&self.array, &self.spec.array) else {
            return 0.into();
        };
        let mut tasks = spec.indices.subset(self.tasks.keys().copied());
        tasks.extend(&array.eligible);
        tasks.extend(&array.waiting);
        tasks.extend(&array.prefetched);
        tasks
    }

    /// How many more tasks a hold, a suspension and the limit of the array allow on nodes.
    pub fn placements_left(&self) -> u32 {
        let limit = self.array.as_ref().and_then(|array| array.max_running);
        match self.held_by {
            Some(_) => 0,
            None if self.suspended_by().is_some() => 0,
            None => limit.map_or(u32::MAX, |limit| {
                limit.get().saturating_sub(self.placed_count)
            }),
        }
    }

    /// See [`Array::suspended_by`].
    pub fn suspended_by(&self) -> Option<JobRole> {
        self.array.as_ref()?.suspended_by
    }

    /// True if so many tasks are requeued that no other task is placed.
    pub fn has_too_many_requeued(&self) -> bool {
        self.tasks.size() >= self.placed_count as usize + REQUEUED_TASKS_MAX
    }

    /// The resources of the current or next attempt of a task; `None` is one that was never placed.
    pub fn resources_of(&self, task: Option<&Task>) -> Resources {
        if let Some(whole_node) = task.and_then(|task| task.attempt()?.whole_node) {
            return whole_node;
        }
        let mut resources = self.spec.resources;
        let grown = task.and_then(|task| task.grown_memory);
        resources.memory = grown.unwrap_or(resources.memory);
        resources.gpu_parts = task
            .and_then(Task::attempt)
            .map_or(resources.gpu_parts, |attempt| attempt.gpu_parts);
        resources
    }

    /// What the tasks on nodes have beyond [`JobSpec::least_resources`].
    pub fn extra_resources(&self) -> Resources {
        self.extra_resources.as_deref().copied().unwrap_or_default()
    }

    /// What a task adds to [`Job::extra_resources`].
    pub(crate) fn extra_resources_of(&self, task: &Task) -> Resources {
        let placed = task.attempt().map(|_| self.resources_of(Some(task)));
        placed
            .unwrap_or_default()
            .minus(&self.spec.least_resources())
    }

    /// Adds a task to [`Job::extra_resources`], or subtracts it.
    pub(crate) fn update_extra_resources(
        &mut self,
        task: &Task,
        combine: fn(&Resources, &Resources) -> Resources,
    ) {
        let sum = combine(&self.extra_resources(), &self.extra_resources_of(task));
        self.extra_resources = (sum != Resources::default()).then(|| Box::new(sum));
    }

    /// True if the scheduler may place a task.
    pub fn is_schedulable(&self) -> bool {
        let has_requeued = self.tasks.size() > self.placed_count as usize;
        let is_restarting = self.placed_count > 0 && self.is_gang();
        self.placements_left() > 0
            && !is_restarting
            && (has_requeued || self.eligible().next().is_some())
    }

    /// The cancellation that applies to a task: its own or the job's, whichever has the shorter
    /// grace period.
    pub fn cancel_of<'a>(&'a self, task: &'a Task) -> Option<&'a Cancel> {
        let cancels = task
            .cancel
            .as_deref()
            .into_iter()
            .chain(self.cancel.as_deref());
        cancels.min_by_key(|cancel| self.grace_period(cancel))
    }

    /// True if a task is on a node, and was cancelled or has a [`crate::jobs::control::Stop`].
    pub fn is_stopping(&self, task: &Task) -> bool {
        task.attempt()
            .is_some_and(|attempt| attempt.stop().is_some() || self.cancel_of(task).is_some())
    }

    /// Like [`Job::is_stopping`], but also if its node stops it at its time limit.
    pub fn is_ending(&self, task: &Task) -> bool {
        self.is_stopping(task) || task.attempt().is_some_and(attempt::Attempt::is_timed_out)
    }

    /// True if a task is being stopped in order to start again.
    pub(crate) fn is_restarting(&self, task: &Task) -> bool {
        let stop = task.attempt().and_then(attempt::Attempt::stop);
        self.cancel_of(task).is_none()
            && stop
                .is_some_and(|stop| self.spec.requeue || stop.reason.outcome() == Outcome::Requeued)
    }

    /// When it took its place in the queue, which a hold or a suspension does not change.
    pub fn aging_since(&self) -> Timestamp {
        if self.aged_since.0 == 0 {
            self.eligible_at
        } else {
            self.aged_since
        }
    }

    /// Puts it at the end of the queue.
    pub(crate) fn restart_wait(&mut self, now: Timestamp) {
        (self.eligible_at, self.aged_since) = (now, Timestamp(0));
    }

    /// What fair share charges for a task on a node.
    pub(crate) fn share_of(&self, task: &Task) -> Resources {
        let mut resources = self.resources_of(Some(task));
        let suspension = task.attempt().and_then(attempt::Attempt::suspension);
        if suspension.is_some_and(|suspension| suspension.is_cpu_uncharged) {
            resources.cpu.0 = 0;
        }
        resources
    }

    /// Sums over the changes of its attempts.
    pub fn control_totals(&self) -> ControlTotals {
        self.control_totals.as_deref().copied().unwrap_or_default()
    }

    /// The time between SIGTERM and SIGKILL for a cancellation.
    pub fn grace_period(&self, cancel: &Cancel) -> Millis {
        cancel.grace.unwrap_or(self.spec.grace_period)
    }

    /// When its first start was committed.
    pub fn started_at(&self) -> Option<Timestamp> {
        if let Some(array) = &self.array {
            return array.started_at;
        }
        self.tasks.get(&0)?.started_at
    }
}

impl FinishedJob {
    /// What dependents need to know of the job.
    pub fn as_parent(&self) -> FinishedParent {
        let array = self.array.as_deref();
        FinishedParent {
            started_at: self.started_at.unwrap_or(self.finished_at),
            unsuccessful: array.map(Array::all_unsuccessful).unwrap_or_default(),
        }
    }
}

//! Job arrays: many tasks with one spec.
//!
//! Tasks are stored as ranges of indices. A task has a record of its own only from its first
//! placement to its end, so the size of an array costs neither memory nor time.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::NonZeroU32;
use serde::{Deserialize, Serialize};

use super::gang::GangNode;
use super::index_set::IndexSet;
use super::result::Outcome;
use crate::id::AttemptRef;
use crate::limits;
use crate::unit::Timestamp;
use crate::users::JobRole;

/// The part of a job spec that makes the job an array.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ArraySpec {
    /// The indices of the array.
    pub indices: IndexSet,
    /// The subset of the indices to run; `None`: all. Tasks still see the size of the whole array.
    pub only: Option<IndexSet>,
    /// Maximum number of tasks on nodes at the same time.
    pub max_running: Option<NonZeroU32>,
    /// The remaining tasks are cancelled once this many have failed.
    pub max_failures: Option<NonZeroU32>,
    /// One text for each index from 0, or none at all.
    pub entries: Vec<String>,
}

/// The progress of an array.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Array {
    /// Number of tasks that have not finished.
    pub unfinished: u64,
    /// Tasks that wait for the dependency or the begin time of the job.
    pub waiting: IndexSet,
    /// Tasks that may start and were never placed.
    pub eligible: IndexSet,
    /// Finished tasks that did not succeed, by outcome. No set is empty.
    pub unsuccessful: BTreeMap<Outcome, IndexSet>,
    /// Number of tasks that were placed and neither succeeded nor were cancelled.
    pub failures: u32,
    /// The highest exit code of those tasks; a signal counts as 128 plus its number.
    pub exit_code_max: Option<i32>,
    /// The current value of [`ArraySpec::max_running`].
    pub max_running: Option<NonZeroU32>,
    /// When the start of the first task was committed.
    pub started_at: Option<Timestamp>,
    /// Why tasks finished without running, for users; empty if the outcomes say it.
    pub message: String,
    /// Set while the whole array is suspended: the lowest role that may resume it. No task is
    /// placed meanwhile.
    pub suspended_by: Option<JobRole>,
    /// The nodes of a gang's last placement, by index of the task. Empty for other arrays.
    pub hosts: Arc<Vec<GangNode>>,
    /// Tasks that wait in a [`super::prefetch::Chain`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub prefetched: IndexSet,
    /// How many short tasks have ended in a row, up to [`super::prefetch::SHORT_TASKS_MIN`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub short_tasks: u8,
    /// Set once a task has ended, if the job has a [`super::sizing::Sizing`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub usage: Option<alloc::boxed::Box<super::sizing::ArrayUsage>>,
    /// The start of the last finished attempt of a gang's first task, and its suspended time.
    #[serde(default, with = "versioned::Since::<3>")]
    pub gang_run: Option<(Timestamp, crate::Millis)>,
    /// The first cancellation of some of its tasks that its owner has not requested.
    #[serde(default, with = "versioned::Since::<4>")]
    pub foreign_cancel: Option<alloc::boxed::Box<super::cancel::Cancel>>,
}

/// What a task knows about its array.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ArrayTask {
    /// Number of indices.
    pub count: u64,
    /// The lowest index.
    pub min: u32,
    /// The highest index.
    pub max: u32,
    /// The step of the indices.
    pub step: u32,
    /// The task's element of [`ArraySpec::entries`].
    pub entry: Option<String>,
    /// See [`Array::hosts`].
    pub hosts: Arc<Vec<GangNode>>,
    /// Set for a prefetched task: [`super::prefetch::Chain::first`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub chain: Option<AttemptRef>,
}

impl ArraySpec {
    /// The array of a gang on this many nodes.
    pub fn of_gang(nodes: u32) -> ArraySpec {
        ArraySpec {
            indices: IndexSet::below(nodes),
            ..ArraySpec::default()
        }
    }

    /// The indices of the tasks to run.
    pub fn tasks(&self) -> &IndexSet {
        self.only.as_ref().unwrap_or(&self.indices)
    }

    /// What the task with this index knows about the array.
    pub fn task(&self, index: u32, array: &Array) -> ArrayTask {
        let (min, max) = self.indices.bounds().unwrap_or_default();
        ArrayTask {
            count: self.indices.len(),
            min,
            max,
            step: self.indices.step(),
            entry: self.entries.get(index as usize).cloned(),
            hosts: array.hosts.clone(),
            chain: None,
        }
    }

    /// Number of ranges in its lists of indices.
    pub fn range_count(&self) -> usize {
        self.indices.range_count() + self.only.as_ref().map_or(0, IndexSet::range_count)
    }

    /// The memory of the array's ranges if neighbouring tasks never have the same state.
    pub(crate) fn range_bytes_max(&self) -> usize {
        let tasks = usize::try_from(self.indices.len()).unwrap_or(usize::MAX);
        (self.range_count() + tasks.min(limits::ARRAY_RANGES_MAX)) * size_of::<(u32, u32)>()
    }
}

impl Array {
    /// The outcome of a finished task.
    pub fn outcome_of(&self, index: u32) -> Outcome {
        let found = self
            .unsuccessful
            .iter()
            .find(|(_, tasks)| tasks.contains(index));
        found.map_or(Outcome::Succeeded, |(outcome, _)| *outcome)
    }

    /// All finished tasks that did not succeed.
    pub fn all_unsuccessful(&self) -> IndexSet {
        let mut all = IndexSet::default();
        self.unsuccessful
            .values()
            .for_each(|tasks| all.extend(tasks));
        all
    }

    /// Records the end of tasks that are neither waiting nor eligible any more.
    pub(crate) fn finish(&mut self, tasks: &IndexSet, outcome: Outcome) {
        self.unfinished = self.unfinished.saturating_sub(tasks.len());
        if outcome != Outcome::Succeeded && !tasks.is_empty() {
            self.unsuccessful.entry(outcome).or_default().extend(tasks);
        }
    }

    /// The outcome of the finished array: that of its tasks if they agree, else `Failed` unless all
    /// unsuccessful tasks were cancelled. A gang has the outcome for which the rest was cancelled.
    pub(crate) fn outcome(&self, spec: &ArraySpec) -> Outcome {
        let mut causes = self
            .unsuccessful
            .keys()
            .filter(|it| **it != Outcome::Cancelled);
        if let (Some(cause), None, false) = (causes.next(), causes.next(), self.hosts.is_empty()) {
            return *cause;
        }
        let mut outcomes = self.unsuccessful.iter();
        match (outcomes.next(), outcomes.next()) {
            (None, _) => Outcome::Succeeded,
            (Some((Outcome::Cancelled, _)), None) => Outcome::Cancelled,
            (Some((outcome, tasks)), None) if tasks == spec.tasks() => *outcome,
            (Some(_), _) => Outcome::Failed,
        }
    }

    /// Number of ranges in all sets.
    pub(crate) fn range_count(&self) -> usize {
        let sets = self
            .unsuccessful
            .values()
            .chain([&self.waiting, &self.eligible]);
        sets.map(IndexSet::range_count).sum()
    }
}

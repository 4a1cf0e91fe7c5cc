//! What the plan of a repetition adds to its jobs, and what consumers have read (ADR 65).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::id::{JobId, TaskId};
use crate::jobs::index_set::IndexSet;

/// Tasks of one job of a plan.
pub const PLANNED_TASKS_MAX: u64 = 2_000_000;
/// The [`Reading`]s of one job, and the ranges of tasks in each. Beyond these, none is known.
pub const READINGS_MAX: usize = 32;
/// See [`READINGS_MAX`].
pub const READING_RANGES_MAX: usize = 1_000;

/// What a job has because a plan has submitted it. No request can set it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Planned {
    /// The first job that the plan did not know.
    pub horizon: JobId,
    /// The job whose results are outdated by those of this one.
    pub corrects: Option<JobId>,
    /// Set for a *part*, which has tasks of an earlier job of its submission with another request,
    /// and counts as a repair: by how much its id is higher.
    pub part_number: Option<u32>,
    /// For each of its parts, the tasks that run there. Here they wait for the end of that job.
    pub delegated: Vec<IndexSet>,
    /// The tasks that succeed without running, in ascending order.
    pub inherited: Vec<Inherited>,
    /// True if some of these have run with another request, and its user has accepted that.
    #[serde(default, with = "versioned::Since::<5>")]
    pub accepts: bool,
}

/// Consecutive tasks that have the results of consecutive earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Inherited {
    /// The index of the first.
    pub first: u32,
    /// Their number.
    pub count: u32,
    /// The task that has run for the first.
    pub source: TaskId,
}

/// Tasks that have not read the usual results for an input: those of the producer and its repairs
/// before their own job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reading {
    /// The position of the input.
    pub input: u32,
    /// The tasks of the consumer.
    pub tasks: IndexSet,
    /// The jobs that have delivered results, the preferred one first. `None` if one was running.
    pub sources: Option<Vec<JobId>>,
}

impl Planned {
    /// The task whose result this one has inherited.
    pub fn source_of(&self, index: u32) -> Option<TaskId> {
        let after = self.inherited.partition_point(|run| run.first <= index);
        let run = self.inherited.get(after.checked_sub(1)?)?;
        let offset = index - run.first;
        let source = run.source.index.checked_add(offset)?;
        (offset < run.count).then(|| run.source.job.task_at(source))
    }

    /// True if one of its tasks has the result of this earlier one.
    pub fn inherits(&self, source: TaskId) -> bool {
        self.inherited.iter().any(|run| {
            let offset = source.index.checked_sub(run.source.index);
            run.source.job == source.job && offset.is_some_and(|offset| offset < run.count)
        })
    }

    /// Adds a task that follows all others.
    pub fn inherit(&mut self, index: u32, source: TaskId) {
        if let Some(last) = self.inherited.last_mut()
            && last.first + last.count == index
            && last.source.job.task_at(last.source.index + last.count) == source
        {
            last.count += 1;
        } else {
            self.inherited.push(Inherited {
                first: index,
                count: 1,
                source,
            });
        }
    }

    /// The tasks that succeed without running.
    pub fn inherited_tasks(&self) -> IndexSet {
        let runs = self.inherited.iter();
        IndexSet::of_ranges(runs.map(|run| run.first..run.first.saturating_add(run.count)))
    }

    /// The jobs from which it inherits.
    pub fn source_jobs(&self) -> BTreeSet<JobId> {
        self.inherited.iter().map(|run| run.source.job).collect()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let ranges: usize = self.delegated.iter().map(IndexSet::range_count).sum();
        size_of_val(self.inherited.as_slice()) + ranges * size_of::<u64>()
    }
}

/// Adds a reading, which replaces that of an earlier attempt. Returns false beyond the limits.
pub(crate) fn add_reading(all: &mut Vec<Reading>, mut new: Reading) -> bool {
    let readers = new.tasks.clone();
    for other in all.iter_mut().filter(|other| other.input == new.input) {
        if other.sources == new.sources {
            new.tasks.extend(&core::mem::take(&mut other.tasks));
        } else {
            other.tasks = other.tasks.difference(&readers);
        }
    }
    all.retain(|other| !other.tasks.is_empty());
    all.push(new);
    all.len() <= READINGS_MAX
        && all
            .iter()
            .all(|one| one.tasks.range_count() <= READING_RANGES_MAX)
}

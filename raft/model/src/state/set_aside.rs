//! The records of the history that are still needed, and have therefore survived their purge.

use alloc::vec::Vec;

use rpds::RedBlackTreeMapSync as Map;

use super::{State, entry};
use crate::format::encode;
use crate::history::{JobHistory, SetAside};
use crate::id::{JobId, TaskId};
use crate::jobs::FinishedJob;
use crate::jobs::task::FinishedTask;
use crate::limits::per_user_limit;
use crate::table::RecordKey;
use crate::users::UserName;

/// Encoded bytes of the records of all users.
const BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Default)]
pub(crate) struct SetAsideRecords {
    /// By [`JobHistory::key`].
    records: Map<RecordKey, SetAside>,
    /// The number of records of each job. No count is zero.
    counts: Map<JobId, usize>,
    bytes_by_owner: Map<UserName, usize>,
    bytes: usize,
}

impl SetAsideRecords {
    pub(crate) fn get(&self, key: &RecordKey) -> Option<&SetAside> {
        self.records.get(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &RecordKey> {
        self.records.keys()
    }

    pub(crate) fn has_room_for(&self, owner: &UserName) -> bool {
        let own = self.bytes_by_owner.get(owner).copied().unwrap_or(0);
        own < per_user_limit(BYTES_MAX, self.bytes - own)
    }

    pub(crate) fn put(&mut self, aside: SetAside) {
        let key = aside.record.key();
        self.remove(&key);
        let bytes = encode(&aside).len();
        self.bytes += bytes;
        *entry(&mut self.bytes_by_owner, &aside.owner) += bytes;
        *entry(&mut self.counts, &aside.record.job()) += 1;
        self.records.insert_mut(key, aside);
    }

    /// The first keys of the records of a job.
    pub(crate) fn keys_of(&self, job: JobId, count_max: usize) -> Vec<RecordKey> {
        let task = |index| RecordKey::SetAsideTask(job.task_at(index));
        let tasks = self.records.range(task(0)..=task(u32::MAX));
        let own = self.records.get_key_value(&RecordKey::SetAsideJob(job));
        let all = own.into_iter().chain(tasks);
        all.map(|(key, _)| key.clone()).take(count_max).collect()
    }

    pub(crate) fn remove(&mut self, key: &RecordKey) {
        let Some(aside) = self.records.get(key) else {
            return;
        };
        let bytes = encode(aside).len();
        self.bytes -= bytes;
        *entry(&mut self.bytes_by_owner, &aside.owner) -= bytes;
        let job = aside.record.job();
        let count = entry(&mut self.counts, &job);
        *count -= 1;
        if *count == 0 {
            self.counts.remove_mut(&job);
        }
        self.records.remove_mut(key);
    }
}

impl State {
    /// The record of a job, if it was set aside.
    pub fn set_aside_job(&self, id: JobId) -> Option<&FinishedJob> {
        match &self.set_aside.get(&RecordKey::SetAsideJob(id))?.record {
            JobHistory::Job(job) => Some(job),
            JobHistory::Task(_) => None,
        }
    }

    /// The record of a task, if it was set aside.
    pub fn set_aside_task(&self, id: TaskId) -> Option<&FinishedTask> {
        match &self.set_aside.get(&RecordKey::SetAsideTask(id))?.record {
            JobHistory::Task(task) => Some(task),
            JobHistory::Job(_) => None,
        }
    }

    /// True if the record of a job or of one of its tasks was set aside.
    pub fn has_set_aside(&self, job: JobId) -> bool {
        self.set_aside.counts.contains_key(&job)
    }

    /// The jobs whose records were set aside, and are no longer needed.
    pub fn unneeded_set_aside(&self) -> impl Iterator<Item = JobId> {
        let jobs = self.set_aside.counts.keys().copied();
        let mut of_studies = None;
        jobs.filter(move |job| {
            let of_studies = of_studies.get_or_insert_with(|| self.jobs_of_studies());
            self.need_for(*job).is_none() && !of_studies.contains(job)
        })
    }
}

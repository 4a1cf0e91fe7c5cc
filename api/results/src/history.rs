//! The records of finished jobs and tasks: in the history, set aside, or in a kept copy.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use model::history::{JobHistory, SetAside};
use model::jobs::FinishedJob;
use model::jobs::attempt::AttemptResult;
use model::jobs::task::FinishedTask;
use model::{Command, JobId, NodeId, TaskId, Timestamp};

use crate::cluster::Results;
use crate::error::ReadError;

/// Tasks that are read from the history at once.
pub(crate) const BATCH_TASKS_MAX: usize = 512;
/// The tasks of an array that a list of results looks at for a removed node.
const SAMPLED_TASKS_MAX: usize = 64;

impl Results {
    /// The record of a finished job; `None` if it is purged.
    pub async fn finished_job(&self, id: JobId) -> Result<Option<FinishedJob>, ReadError> {
        if let Some(job) = self.log.job(id).await? {
            return Ok(Some(job));
        }
        if let Some(job) = self.log.state().set_aside_job(id) {
            return Ok(Some(job.clone()));
        }
        let copy = self.open_copy(id).await?;
        Ok(copy.map(|copy| copy.manifest.job.clone()))
    }

    /// The last attempt of each of these finished tasks, also of jobs that are no arrays.
    pub async fn final_attempts(
        &self,
        ids: &[TaskId],
    ) -> Result<Vec<Option<AttemptResult>>, ReadError> {
        let mut attempts = Vec::new();
        let mut of_jobs = BTreeMap::new();
        for (id, task) in ids.iter().zip(self.finished_tasks(ids).await?) {
            if let Some(mut task) = task {
                attempts.push(task.attempts.pop());
                continue;
            }
            if let Entry::Vacant(unknown) = of_jobs.entry(id.job) {
                let job = self.finished_job(id.job).await?;
                let single = job.filter(|job| job.spec.array.is_none());
                unknown.insert(single.and_then(|job| job.attempts.last().cloned()));
            }
            attempts.push(of_jobs[&id.job].clone());
        }
        Ok(attempts)
    }

    /// The records of finished tasks of arrays; `None` for those that are purged or never ran.
    pub async fn finished_tasks(
        &self,
        ids: &[TaskId],
    ) -> Result<Vec<Option<FinishedTask>>, ReadError> {
        let is_of_one_job = |one: &TaskId, other: &TaskId| one.job == other.job;
        if ids.is_sorted() && ids.chunk_by(is_of_one_job).count() == 1 {
            return self.tasks_of_one_array(ids).await;
        }
        // Inherited tasks come from several jobs, in any order.
        let mut sorted = ids.to_vec();
        sorted.sort_unstable();
        let mut found = BTreeMap::new();
        let arrays = Vec::from_iter(sorted.chunk_by(is_of_one_job));
        for own in arrays {
            let records = self.tasks_of_one_array(own).await?;
            found.extend(own.iter().zip(records));
        }
        Ok(ids
            .iter()
            .map(|id| found.get(id).cloned().flatten())
            .collect())
    }

    async fn tasks_of_one_array(
        &self,
        ids: &[TaskId],
    ) -> Result<Vec<Option<FinishedTask>>, ReadError> {
        let mut records = self.recorded_tasks(ids).await?;
        if records.contains(&None)
            && self.may_have_more_in_copy(ids[0].job).await?
            && let Some(copy) = self.open_copy(ids[0].job).await?
        {
            for (id, record) in ids.iter().zip(&mut records) {
                if record.is_none() {
                    let task = self.checked(&copy.place, copy.task(id.index).await).await?;
                    *record = task.and_then(|task| task.record);
                }
            }
        }
        Ok(records)
    }

    /// As [`Results::finished_tasks`], but without looking in the kept copy.
    pub(crate) async fn recorded_tasks(
        &self,
        ids: &[TaskId],
    ) -> Result<Vec<Option<FinishedTask>>, ReadError> {
        let mut records = self.log.tasks(ids.into()).await?;
        let state = self.log.state();
        for (id, record) in ids.iter().zip(&mut records) {
            if record.is_none() {
                *record = state.set_aside_task(*id).cloned();
            }
        }
        Ok(records)
    }

    /// Sets aside the records that are still needed, before the history drops them.
    pub async fn set_aside(&self, records: Vec<JobHistory>) -> Result<(), ReadError> {
        let state = self.log.state();
        let of_studies = state.jobs_of_studies();
        let mut owners = BTreeMap::new();
        let mut batch = Batch::default();
        for record in records {
            let id = record.job();
            let is_aside = match &record {
                JobHistory::Job(_) => state.set_aside_job(id).is_some(),
                JobHistory::Task(task) => state.set_aside_task(task.id).is_some(),
            };
            if is_aside || state.need_for(id).is_none() && !of_studies.contains(&id) {
                continue;
            }
            let owner = match (owners.remove(&id), state.job(id), state.kept_job(id)) {
                (Some(known), ..) => known,
                (None, Some(job), _) => Some(job.owner.clone()),
                (None, None, Some(kept)) => Some(kept.owner.clone()),
                (None, None, None) => self.finished_job(id).await?.map(|job| job.owner),
            };
            owners.insert(id, owner.clone());
            if let Some(owner) = owner
                && let Some(full) = batch.push(SetAside { owner, record })
            {
                self.log.commit(Command::SetAside(full)).await?;
            }
        }
        if !batch.records.is_empty() {
            self.log.commit(Command::SetAside(batch.records)).await?;
        }
        Ok(())
    }

    /// The ends of the finished tasks of a job whose last attempt has run on a node.
    pub async fn ends_on(&self, id: JobId, node: NodeId) -> Result<Vec<Timestamp>, ReadError> {
        let mut places = self.places_of(id, usize::MAX).await?;
        places.retain(|(other, _)| *other == node);
        Ok(places.into_iter().map(|(_, end)| end).collect())
    }

    /// True if one of the first tasks of a job has left its files on a node that was removed.
    pub async fn has_removed_node(&self, id: JobId) -> Result<bool, ReadError> {
        let state = self.log.state();
        if state.nodes().any(|node| !node.info.shared_dir.is_empty()) {
            return Ok(false);
        }
        let places = self.places_of(id, SAMPLED_TASKS_MAX).await?;
        Ok(places.iter().any(|(node, _)| state.node(*node).is_none()))
    }

    /// The node and the end of the last attempt of those first tasks of a job that have run.
    async fn places_of(
        &self,
        id: JobId,
        tasks_max: usize,
    ) -> Result<Vec<(NodeId, Timestamp)>, ReadError> {
        let place = |attempts: &[AttemptResult]| {
            let last = attempts.last().filter(|last| last.started.is_some())?;
            Some((last.node, last.finished_at))
        };
        let active = self.log.state().job(id).map(|job| job.spec.clone());
        let spec = match active {
            Some(spec) => spec,
            None => match self.finished_job(id).await? {
                Some(job) if job.array.is_none() => {
                    return Ok(Vec::from_iter(place(&job.attempts)));
                }
                Some(job) => job.spec,
                None => return Ok(Vec::new()),
            },
        };
        let Some(array) = &spec.array else {
            return Ok(Vec::new());
        };
        let indices = array.tasks();
        let ids = Vec::from_iter(
            indices
                .iter()
                .take(tasks_max)
                .map(|index| id.task_at(index)),
        );
        let mut places = Vec::new();
        for batch in ids.chunks(16 * BATCH_TASKS_MAX) {
            let tasks = self.finished_tasks(batch).await?;
            let tasks = tasks.iter().flatten();
            places.extend(tasks.filter_map(|task| place(&task.attempts)));
        }
        Ok(places)
    }

    /// False if no purge can have reached the tasks of a kept job.
    async fn may_have_more_in_copy(&self, id: JobId) -> Result<bool, ReadError> {
        if self.log.state().kept_job(id).is_none() {
            return Ok(false);
        }
        let job = self.log.job(id).await?;
        let purged_until = self.log.state().meta().purged.jobs.time;
        Ok(job.is_none_or(|job| job.submitted_at < purged_until))
    }
}

/// The records of one entry of the log.
#[derive(Default)]
struct Batch {
    records: Vec<SetAside>,
    bytes: usize,
}

impl Batch {
    const BYTES: usize = 1 << 20;

    /// Returns the records once they fill an entry.
    fn push(&mut self, record: SetAside) -> Option<Vec<SetAside>> {
        self.bytes += model::format::encode(&record).len();
        self.records.push(record);
        if self.bytes < Batch::BYTES {
            return None;
        }
        Some(std::mem::take(self).records)
    }
}

//! The checkpoints of all tasks (ADR 68).

use alloc::format;

use super::State;
use crate::files::checkpoint::{Handover, Standing, TaskCheckpoints};
use crate::id::{AttemptRef, JobId, TaskId};
use crate::jobs::Job;
use crate::unit::Timestamp;
use crate::users::UserName;

impl State {
    /// The record of a task.
    pub fn task_checkpoints(&self, owner: &UserName, task: TaskId) -> Option<&TaskCheckpoints> {
        self.checkpoints.get(owner)?.get(&task)
    }

    /// The records of the tasks of a job.
    pub fn job_checkpoints(
        &self,
        owner: &UserName,
        job: JobId,
    ) -> impl Iterator<Item = (TaskId, &TaskCheckpoints)> + use<'_> {
        let own = self.checkpoints.get(owner).into_iter();
        own.flat_map(move |own| own.range(job.task_at(0)..=job.task_at(u32::MAX)))
            .map(|(task, record)| (*task, record))
    }

    /// What is still stored of a record.
    pub fn stored_checkpoints(&self, owner: &UserName, record: &TaskCheckpoints) -> Handover {
        record.handover(|id| self.uploads.get(owner, id).is_some())
    }

    /// What the cluster has recorded about an attempt of this user.
    pub fn checkpoint_standing(&self, owner: &UserName, attempt: AttemptRef) -> Standing {
        if let Some((_, placed)) = self.placed_attempt(attempt) {
            let is_stopped = placed.stop().is_some() || placed.own_requeue().is_some();
            return Standing::Current { is_stopped };
        }
        match self.task_checkpoints(owner, attempt.attempt.task) {
            // A restored record does not know the newest archives.
            Some(record) if !self.predates_recovery(attempt.fencing_token) => {
                Standing::Ended(record.both().map(|own| own.writer.fencing_token).collect())
            }
            Some(_) | None => Standing::Unknown,
        }
    }

    /// When a record is removed; `None` while its job has not finished.
    pub fn checkpoint_expiry(&self, record: &TaskCheckpoints) -> Option<Timestamp> {
        Some(
            record
                .unused_since?
                .plus(self.policy.software.upload_retention),
        )
    }

    /// What the next attempt of a task gets; `None` if its job has no checkpoints.
    pub(super) fn handover(&self, job: &Job, task: TaskId) -> Option<Handover> {
        let spec = job.spec.checkpoint()?;
        let mut handover = self.stored_checkpoints(&job.owner, &self.checkpoints_or_new(job, task));
        if let Some(earlier) = spec.resumes
            && handover.current.is_none()
            && spec.resumed_tasks.is_empty()
        {
            handover
                .loss
                .get_or_insert_with(|| format!("job {earlier} has none for this task"));
        }
        Some(handover)
    }

    pub(crate) fn checkpoints_or_new(&self, job: &Job, task: TaskId) -> TaskCheckpoints {
        let known = self.task_checkpoints(&job.owner, task).cloned();
        known.unwrap_or_else(|| TaskCheckpoints {
            // The time tells it from a task of another cluster on the same volume.
            folder: format!(
                ".go-checkpoints-{}/{task}-{}",
                job.owner, job.submitted_at.0
            ),
            ..TaskCheckpoints::default()
        })
    }

    pub(super) fn all_checkpoints(
        &self,
    ) -> impl Iterator<Item = (&UserName, TaskId, &TaskCheckpoints)> {
        self.checkpoints
            .iter()
            .flat_map(|(owner, own)| own.iter().map(move |(task, record)| (owner, *task, record)))
    }

    pub(crate) fn expired_checkpoints(
        &self,
        now: Timestamp,
    ) -> impl Iterator<Item = (UserName, TaskId)> {
        self.all_checkpoints()
            .filter(move |(_, _, record)| {
                self.checkpoint_expiry(record).is_some_and(|at| at <= now)
            })
            .map(|(owner, task, _)| (owner.clone(), task))
    }

    pub(crate) fn put_checkpoints(
        &mut self,
        owner: &UserName,
        task: TaskId,
        record: TaskCheckpoints,
    ) {
        super::entry(&mut self.checkpoints, owner).insert_mut(task, record);
    }

    pub(crate) fn take_checkpoints(
        &mut self,
        owner: &UserName,
        task: TaskId,
    ) -> Option<TaskCheckpoints> {
        let record = self.task_checkpoints(owner, task)?.clone();
        let own = self.checkpoints.get_mut(owner)?;
        own.remove_mut(&task);
        if own.is_empty() {
            self.checkpoints.remove_mut(owner);
        }
        Some(record)
    }
}

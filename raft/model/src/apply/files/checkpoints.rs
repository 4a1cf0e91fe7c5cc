//! Records, passes on and removes checkpoints (ADR 68).
//!
//! Each upload with a checkpoint belongs to one record, and is removed when that drops it.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::upload::check_parts;
use crate::apply::{ApplyContext, invalid};
use crate::command::Rejection;
use crate::files::checkpoint::{Saved, TASKS_PER_USER_MAX, TaskCheckpoints, WriterEnd, upload_id};
use crate::files::upload::{Content, Digest, Part, Upload};
use crate::id::{AttemptRef, JobId, TaskId};
use crate::jobs::attempt::{AttemptResult, Outcome};
use crate::jobs::spec::JobSpec;
use crate::table::RecordKey;
use crate::unit::Timestamp;
use crate::users::UserName;

const FIELD: &str = "checkpoint";
/// Records that one entry removes when they have expired.
const EXPIRED_MAX: usize = 256;

impl ApplyContext<'_> {
    /// Rejects a job that could store no checkpoint, or has none to resume from.
    pub(in crate::apply) fn check_checkpoint(
        &self,
        by: &UserName,
        spec: &JobSpec,
    ) -> Result<(), Rejection> {
        let Some(checkpoint) = spec.checkpoint() else {
            return Ok(());
        };
        let quota = self.state.keep_quota();
        if spec.keep_on().is_none() && self.state.kept_usage(by) >= quota {
            return Err(Rejection::QuotaExceeded {
                field: FIELD.into(),
                message: format!("the keep quota of {quota} is full: free some, or use --keep-on"),
            });
        }
        let Some(earlier) = checkpoint.resumes else {
            return Ok(());
        };
        let mut has_any = false;
        for (task, _, record) in self.resumed(by, spec) {
            if self.state.job(earlier).is_some() && !self.has_finished(task) {
                return Err(invalid("resume", format!("task {task} has not finished")));
            }
            has_any |= self.state.stored_checkpoints(by, record).current.is_some();
        }
        // A study goes on without those that have expired since its plan.
        if !has_any && checkpoint.resumed_tasks.is_empty() {
            let message = format!(
                "job {earlier} has no checkpoint for these tasks: none was saved, it has ended, or \
                 an earlier --resume has taken it over"
            );
            return Err(invalid("resume", message));
        }
        Ok(())
    }

    /// Moves the checkpoints that a new job resumes to its own tasks.
    pub(in crate::apply) fn take_over_checkpoints(
        &mut self,
        owner: &UserName,
        job: JobId,
        spec: &JobSpec,
    ) {
        let resumed = self.resumed(owner, spec);
        for (task, index) in Vec::from_iter(resumed.map(|(task, index, _)| (task, index))) {
            if let Some(mut record) = self.state.take_checkpoints(owner, task) {
                self.mark_dirty(RecordKey::Checkpoints(owner.clone(), task));
                record.unused_since = None;
                self.set_checkpoints(owner, job.task_at(index), Some(record));
            }
        }
    }

    /// Creates the upload for the checkpoint of a current attempt, in place of an earlier try.
    pub(super) fn offer_checkpoint(
        &mut self,
        owner: &UserName,
        id: Digest,
        writer: AttemptRef,
        parts: Vec<Part>,
    ) -> Result<(), Rejection> {
        let task = writer.attempt.task;
        let job = self.state.placed_attempt(writer).map(|(job, _)| job);
        let job = job.filter(|job| job.owner == *owner && job.spec.checkpoint().is_some());
        let job = job.ok_or_else(|| invalid(FIELD, "the attempt has ended"))?;
        if self.state.uploads.get(owner, id).is_some() {
            return Ok(());
        }
        check_parts(&Content::Files, &parts)?;
        let upload = Upload {
            name: format!("checkpoint of {}", writer.attempt),
            content: Content::Checkpoint,
            parts: Arc::new(parts),
            is_complete: false,
            used_at: self.now(),
            lost_at: None,
        };
        let mut record = self.state.checkpoints_or_new(job, task);
        self.check_room(owner, id, &upload, record.offered)?;
        self.state.uploads.put(owner, id, upload);
        self.mark_dirty(RecordKey::Upload(owner.clone(), id));
        record.offered = Some(id);
        self.set_checkpoints(owner, task, Some(record));
        Ok(())
    }

    /// Records that the current attempt of a task ends without a report. It may have run.
    pub(in crate::apply) fn record_lost_checkpoint(&mut self, task: TaskId) {
        self.record_saved(task, WriterEnd::Killed, Err("its node was lost".into()));
    }

    /// Moves what the current attempt of a task has saved from its result into the record.
    pub(in crate::apply) fn record_checkpoint(
        &mut self,
        task: TaskId,
        result: &mut AttemptResult,
        runs_again: bool,
    ) {
        let saved = result
            .results
            .as_mut()
            .and_then(|results| results.checkpoint.take());
        let job = self.state.job(task.job);
        let Some(job) = job.filter(|job| job.spec.checkpoint().is_some()) else {
            return;
        };
        let owner = job.owner.clone();
        let exit = result.exit;
        let continues = exit.code.is_some_and(|code| job.spec.continues_after(code));
        if !runs_again && result.outcome == Outcome::Succeeded {
            return self.set_checkpoints(&owner, task, None);
        }
        let gap = self.state.checkpoints_or_new(job, task).gap;
        let is_lost = gap.is_some_and(|gap| gap.attempt == task.attempt(result.number));
        // A node that is given up may have run the attempt without reporting its start.
        let may_have_run = result.started.is_some() || result.outcome == Outcome::NodeFailed;
        if !is_lost && (saved.is_some() || may_have_run) {
            let was_killed =
                exit.signal.is_some() || exit.oom_killed || result.outcome == Outcome::SystemError;
            let saved = saved.unwrap_or_else(|| Err("its node has made no copy".into()));
            let end = WriterEnd::of(exit.code, was_killed, continues);
            self.record_saved(task, end, saved);
        }
        if !runs_again && self.trim_finished(&owner, task) {
            result.message += &format!(
                " (it cannot be resumed: {TASKS_PER_USER_MAX} tasks have checkpoints; see goctl \
                 keep --remove-checkpoints)"
            );
        }
    }

    /// Drops the record of a finished task if it has no archive, or its owner has too many. Returns
    /// true if that has cost an archive.
    fn trim_finished(&mut self, owner: &UserName, task: TaskId) -> bool {
        let record = self.state.task_checkpoints(owner, task);
        let has_archive = record.is_some_and(|own| own.both().next().is_some());
        let count = self
            .state
            .checkpoints
            .get(owner)
            .map_or(0, |own| own.size());
        if has_archive && count <= TASKS_PER_USER_MAX {
            return false;
        }
        self.set_checkpoints(owner, task, None);
        has_archive
    }

    /// Begins the retention of the checkpoints of a job that has finished.
    pub(in crate::apply) fn retire_checkpoints(&mut self, owner: &UserName, job: JobId) {
        let records = self.state.job_checkpoints(owner, job);
        for (task, mut record) in Vec::from_iter(records.map(|(task, own)| (task, own.clone()))) {
            record.unused_since = Some(self.now());
            self.set_checkpoints(owner, task, Some(record));
            self.trim_finished(owner, task);
        }
    }

    pub(super) fn remove_checkpoints(
        &mut self,
        owner: &UserName,
        job: JobId,
    ) -> Result<(), Rejection> {
        if self.state.job(job).is_some() {
            let what = format!("job {job} has not finished, and needs its checkpoints");
            return Err(Rejection::Conflict { what });
        }
        for task in Vec::from_iter(self.state.job_checkpoints(owner, job).map(|(task, _)| task)) {
            self.set_checkpoints(owner, task, None);
        }
        Ok(())
    }

    /// Removes the records that have expired by `time`, and returns their number.
    pub(in crate::apply) fn expire_checkpoints(&mut self, time: Timestamp) -> usize {
        let expired = Vec::from_iter(self.state.expired_checkpoints(time).take(EXPIRED_MAX));
        for (owner, task) in &expired {
            self.set_checkpoints(owner, *task, None);
        }
        expired.len()
    }

    /// The earlier tasks that a job resumes, each with its new index.
    fn resumed(
        &self,
        owner: &UserName,
        spec: &JobSpec,
    ) -> impl Iterator<Item = (TaskId, u32, &TaskCheckpoints)> {
        let new_index = |task: TaskId| match &spec.checkpoint()?.resumed_tasks {
            all if all.is_empty() => Some(task.index),
            some => some.get(&task.index).copied(),
        };
        let earlier = spec.checkpoint().and_then(|own| own.resumes).into_iter();
        earlier
            .flat_map(|job| self.state.job_checkpoints(owner, job))
            .filter_map(move |(task, record)| Some((task, new_index(task)?, record)))
            .filter(|(_, index, _)| spec.has_task(*index))
    }

    /// For a task of an unfinished job. One with a checkpoint has not succeeded.
    fn has_finished(&self, task: TaskId) -> bool {
        let array = self.state.job(task.job).and_then(|job| job.array.as_ref());
        array.is_some_and(|array| {
            array
                .unsuccessful
                .values()
                .any(|tasks| tasks.contains(task.index))
        })
    }

    fn check_room(
        &self,
        owner: &UserName,
        id: Digest,
        upload: &Upload,
        replaced: Option<Digest>,
    ) -> Result<(), Rejection> {
        let mut uploads = self.state.uploads.clone();
        let used = self.state.kept_usage(owner);
        let others = used.0 - uploads.checkpoint_usage(owner);
        if let Some(replaced) = replaced {
            uploads.remove(owner, replaced);
        }
        uploads.put(owner, id, upload.clone());
        let quota = self.state.keep_quota();
        let message = if others + uploads.checkpoint_usage(owner) > quota.0 {
            let mebibytes = upload.size().0.div_ceil(1 << 20);
            format!("{mebibytes}M do not fit into what is left of the keep quota of {quota}")
        } else if uploads.has_too_many_checkpoints(owner) {
            format!("{owner} has too many checkpoints on the heads")
        } else {
            return Ok(());
        };
        let field = FIELD.into();
        Err(Rejection::QuotaExceeded { field, message })
    }

    fn record_saved(&mut self, id: TaskId, end: WriterEnd, mut saved: Saved) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let (Some(attempt), Some(_)) = (task.attempt(), job.spec.checkpoint()) else {
            return;
        };
        let writer = AttemptRef {
            attempt: id.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
        };
        let owner = job.owner.clone();
        if let Ok(archive) = &saved
            && !archive.is_on_volume
        {
            let upload = self
                .state
                .uploads
                .get(&owner, upload_id(writer, archive.digest));
            if !upload.is_some_and(|upload| upload.is_complete) {
                saved = Err("the heads have lost its copy".into());
            }
        }
        let mut record = self.state.checkpoints_or_new(job, id);
        record.record(writer, end, saved);
        self.set_checkpoints(&owner, id, Some(record));
    }

    fn set_checkpoints(&mut self, owner: &UserName, task: TaskId, new: Option<TaskCheckpoints>) {
        let old = self.state.take_checkpoints(owner, task);
        if old.is_some() || new.is_some() {
            self.mark_dirty(RecordKey::Checkpoints(owner.clone(), task));
        }
        let needed = Vec::from_iter(new.iter().flat_map(TaskCheckpoints::uploads));
        for id in old.iter().flat_map(TaskCheckpoints::uploads) {
            if !needed.contains(&id) {
                self.remove_upload(owner.clone(), id);
            }
        }
        if let Some(record) = new {
            self.state.put_checkpoints(owner, task, record);
        }
    }
}

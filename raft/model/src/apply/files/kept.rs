//! Records which jobs are kept, and the progress of their copies.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::command::{ChangeResults, CopyStep, Rejection, Reply, ResultsChange};
use crate::files::kept::{
    CopyLocation, CopySummary, KEPT_JOBS_PER_USER_MAX, KeepRequest, KeepStatus, KeptCopy, KeptJob,
    Outlook, paths_error,
};
use crate::files::upload::{Blob, Content, Part, Upload};
use crate::id::{JobId, LogIndex};
use crate::jobs::spec::JobSpec;
use crate::limits::PARTS_MAX;
use crate::since;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::unit::Bytes;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(in crate::apply) fn change_results(
        &mut self,
        command: ChangeResults,
    ) -> Result<Reply, Rejection> {
        let ChangeResults { user, job, change } = command;
        self.check_owner(&user)?;
        let owner = self.state.job(job).map(|job| &job.owner).or(self
            .state
            .kept
            .record(job)
            .map(|kept| &kept.owner));
        if !self.state.was_issued(job) || owner.is_some_and(|owner| *owner != user) {
            return Err(invalid("id", format!("{user} has no job {job}")));
        }
        match change {
            ResultsChange::Keep(mut request) => {
                request.paths = self.with_kept_paths(Some(job), &request.paths)?;
                if self.state.kept.record(job).is_none() {
                    self.check_kept_count(&user, 1)?;
                    self.check_keep_quota(&user)?;
                }
                self.keep(job, &user, request);
            }
            ResultsChange::Withdraw(paths) => {
                let mut request = self.kept_job(job)?.request;
                if let Some(on_volume) = &request.on_volume
                    && let Some(path) = paths.iter().find(|path| on_volume.covers(path))
                {
                    let place = on_volume.destination();
                    let message = format!(
                        "`{path:.80}` is in {place:.200}/{job}, and can be deleted only there"
                    );
                    return Err(invalid("path", message));
                }
                if let Some(path) = paths.iter().find(|path| !request.paths.contains(path)) {
                    return Err(invalid(
                        "path",
                        format!("`{path:.80}` is not among its kept paths"),
                    ));
                }
                request.paths.retain(|path| !paths.contains(path));
                self.keep(job, &user, request);
            }
            ResultsChange::Edit => self.record_edit(job, None),
            ResultsChange::EditTask(task) => self.record_edit(job, Some(task)),
            ResultsChange::RemoveCheckpoints => self.remove_checkpoints(&user, job)?,
            ResultsChange::SetTitle(title) => self.set_title(job, title)?,
            ResultsChange::Read(reading) => self.record_reading(job, reading),
            ResultsChange::Trim(trimmed) => {
                let mut kept = self.kept_job(job)?;
                kept.trimmed.files |= trimmed.files;
                kept.trimmed.logs |= trimmed.logs;
                self.put_kept(job, kept);
            }
            ResultsChange::ReleaseInputs => {
                let mut kept = self.kept_job(job)?;
                let uploads = &self.state.uploads;
                kept.request.uploads.retain(|id| {
                    let upload = uploads.get(&user, *id);
                    upload.is_some_and(|upload| upload.content == Content::Entries)
                });
                kept.has_released_inputs = true;
                self.put_kept(job, kept);
            }
            ResultsChange::Release => {
                if let Some(mut kept) = self.state.kept.take(job) {
                    for location in [
                        kept.draft.take(),
                        kept.copy.take().map(|copy| copy.location),
                    ] {
                        self.discard(job, &mut kept, location);
                    }
                    kept.request = KeepRequest::default();
                    kept.status = KeepStatus::Removed;
                    kept.damage = None;
                    kept.has_released_inputs = false;
                    // Only an administrator could still end the access of its guests.
                    let key = (user.clone(), job);
                    if kept.keeper.take().is_some() && self.state.shares.remove_mut(&key) {
                        self.mark_dirty(RecordKey::Share(key.0, key.1));
                    }
                    self.put_kept(job, kept);
                }
            }
            ResultsChange::Share { guest, name, step } => {
                self.share(&user, job, &guest, &name, step)?
            }
            ResultsChange::Unshare(guest) => self.unshare(&user, job, &guest),
        }
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn give_results(
        &mut self,
        from: &UserName,
        to: &UserName,
    ) -> Result<Reply, Rejection> {
        self.user(to)?;
        if from == to {
            return Err(invalid("give_to", "must be another user"));
        }
        let held = self.state.kept_jobs_of(from);
        let held = Vec::from_iter(held.map(|(job, kept)| (job, kept.clone())));
        self.check_kept_count(to, held.len())?;
        let size = Bytes(held.iter().map(|(_, kept)| kept.size().0).sum());
        let used = self.state.kept_usage(to);
        let room = Bytes(self.state.keep_quota().0.saturating_sub(used.0));
        if size > room {
            return Err(Rejection::QuotaExceeded {
                field: "give_to".into(),
                message: format!(
                    "the results have {size}, and {to} has room for {room}: remove some with goctl \
                     keep --remove, or raise --keep-quota in the policy"
                ),
            });
        }
        for (job, mut kept) in held {
            kept.keeper = Some(to.clone()).filter(|to| *to != kept.owner);
            self.put_kept(job, kept);
        }
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn record_copy(
        &mut self,
        job: JobId,
        step: CopyStep,
    ) -> Result<Reply, Rejection> {
        let outdated = || Rejection::Conflict {
            what: format!("this copy of job {job} is no longer wanted"),
        };
        let mut kept = self.state.kept.record(job).ok_or_else(outdated)?.clone();
        let current = kept.draft;
        let draft = |id: LogIndex| current.filter(|draft| draft.id == id).ok_or_else(outdated);
        match step {
            CopyStep::Begin { is_in_bucket } => {
                if !kept.awaits_copy() || self.state.job(job).is_some() {
                    return Err(outdated());
                }
                // A job stays blocked while it is tried again, so that its alert does not end.
                if !self.state.has(since::KEPT_UPKEEP)
                    || !matches!(kept.status, KeepStatus::Failed(_))
                {
                    kept.status = KeepStatus::Pending;
                }
                self.begin_draft(job, &mut kept, is_in_bucket);
            }
            CopyStep::Batch(id, blobs) => {
                kept.draft = Some(self.add_batch(job, &kept.owner, draft(id)?, blobs)?)
            }
            CopyStep::Finish(id, summary, nodes) => {
                let location = draft(id)?;
                let room = self.state.room_to_keep(&kept);
                if summary.size > room {
                    self.end_draft(job, &mut kept, KeepStatus::OverQuota(room));
                } else {
                    self.finish_draft(job, &mut kept, location, summary);
                    kept.status = if kept.lacks_paths() {
                        KeepStatus::OverQuota(room)
                    } else if nodes.is_empty() {
                        KeepStatus::Done
                    } else {
                        KeepStatus::AwaitsNodes(nodes)
                    };
                }
            }
            CopyStep::OverQuota(id, room) => {
                draft(id)?;
                self.end_draft(job, &mut kept, KeepStatus::OverQuota(room));
            }
            CopyStep::Fail(id, reason) => {
                draft(id)?;
                self.end_draft(job, &mut kept, KeepStatus::Failed(truncated(reason)));
            }
            CopyStep::Deleted(id) => kept.discarded.retain(|other| *other != id),
        }
        self.put_kept(job, kept);
        Ok(Reply::Done)
    }

    /// Fails unless a user may keep those of these new jobs that ask for it.
    pub(super) fn check_new_kept(
        &self,
        user: &UserName,
        specs: &[JobSpec],
    ) -> Result<(), Rejection> {
        let mut count = 0;
        for lineage in specs.iter().flat_map(|spec| &spec.attachments().lineage) {
            if lineage.repairs.is_none() && !lineage.keep.is_empty() {
                self.check_keep_quota(user)?;
            }
            count += usize::from(
                !self
                    .with_kept_paths(lineage.repairs, &lineage.keep)?
                    .is_empty(),
            );
        }
        self.check_kept_count(user, count)
    }

    /// Keeps what a new job names, and for a repair what is kept of its original.
    pub(super) fn keep_new(&mut self, job: JobId, owner: &UserName, spec: &JobSpec) {
        let lineage = spec.attachments().lineage();
        let paths = self
            .with_kept_paths(lineage.repairs, &lineage.keep)
            .unwrap_or_default();
        if !paths.is_empty() {
            let uploads = spec.attachments().kept_ids(owner);
            self.keep(
                job,
                owner,
                KeepRequest {
                    name: spec.name.clone(),
                    paths,
                    uploads,
                    on_volume: spec.keep_on().cloned(),
                },
            );
        }
    }

    pub(super) fn put_kept(&mut self, job: JobId, kept: KeptJob) {
        if kept.status == KeepStatus::Removed && kept.discarded.is_empty() {
            self.state.kept.take(job);
        } else {
            self.state.kept.put(job, kept);
        }
        self.mark_dirty(RecordKey::Kept(job));
    }

    /// From version 4 on, the results and images of a disabled account can be changed too.
    pub(super) fn check_owner(&self, user: &UserName) -> Result<(), Rejection> {
        if self.state.has(since::RESULTS_OF_FORMER_USERS) && self.state.user(&user.0).is_some() {
            return Ok(());
        }
        self.user(user).map(drop)
    }

    fn kept_job(&self, job: JobId) -> Result<KeptJob, Rejection> {
        let kept = self.state.kept_job(job).cloned();
        kept.ok_or_else(|| invalid("id", format!("job {job} is not kept")))
    }

    fn with_kept_paths(
        &self,
        job: Option<JobId>,
        paths: &[String],
    ) -> Result<Vec<String>, Rejection> {
        let kept = job.and_then(|job| self.state.kept_job(job));
        let mut all = Vec::from_iter(
            kept.iter()
                .flat_map(|kept| &kept.request.paths)
                .chain(paths)
                .cloned(),
        );
        all.sort_unstable();
        all.dedup();
        paths_error(&all).map_or(Ok(all), |message| Err(invalid("keep", message)))
    }

    /// Jobs beyond the quota stay on their nodes, so their number must not grow.
    fn check_keep_quota(&self, user: &UserName) -> Result<(), Rejection> {
        self.state
            .kept
            .first_over_quota(user)
            .map_or(Ok(()), |job| {
                Err(Rejection::QuotaExceeded {
                    field: "keep".into(),
                    message: format!("job {job} waits for room in the quota: see goctl keep"),
                })
            })
    }

    fn check_kept_count(&self, user: &UserName, more: usize) -> Result<(), Rejection> {
        if more > 0 && self.state.kept.count_of(user) + more > KEPT_JOBS_PER_USER_MAX {
            return Err(limit_exceeded(
                "kept jobs of one user",
                KEPT_JOBS_PER_USER_MAX,
            ));
        }
        Ok(())
    }

    fn keep(&mut self, job: JobId, owner: &UserName, mut request: KeepRequest) {
        if let Some(on_volume) = &request.on_volume {
            request.paths.retain(|path| !on_volume.covers(path));
        }
        let is_lost = self.state.is_copy_lost(job);
        let mut kept = self.state.kept.take(job).unwrap_or_default();
        if kept.has_released_inputs {
            request.uploads.clone_from(&kept.request.uploads);
        }
        if let Some(damage) = &mut kept.damage {
            damage.outlook = Outlook::Repairing;
        }
        let needs_copy = match kept.status {
            KeepStatus::Pending => false,
            // Only a new copy shows whether the bucket still has all objects.
            KeepStatus::Done => {
                is_lost
                    || kept.damage.is_some()
                    || kept
                        .copy
                        .iter()
                        .any(|copy| copy.summary.gap.is_some() || copy.location.is_in_bucket)
            }
            KeepStatus::AwaitsNodes(_)
            | KeepStatus::OverQuota(_)
            | KeepStatus::Failed(_)
            | KeepStatus::Removed => true,
        };
        if needs_copy || kept.request.paths != request.paths {
            self.end_draft(job, &mut kept, KeepStatus::Pending);
        }
        self.put_kept(
            job,
            KeptJob {
                owner: owner.clone(),
                request,
                ..kept
            },
        );
    }

    fn add_batch(
        &mut self,
        job: JobId,
        owner: &UserName,
        draft: CopyLocation,
        blobs: Vec<Blob>,
    ) -> Result<CopyLocation, Rejection> {
        if self.state.uploads.kept_weight() + blobs.len() > PARTS_MAX {
            return Err(limit_exceeded(
                "blobs of kept results on the heads",
                PARTS_MAX,
            ));
        }
        self.complete_last_batch(job, owner, draft);
        let upload = Upload {
            name: format!("kept results of job {job}"),
            content: Content::Results,
            parts: Arc::new(
                blobs
                    .into_iter()
                    .map(|blob| Part { blob, entries: 0 })
                    .collect(),
            ),
            is_complete: false,
            used_at: self.now(),
            lost_at: None,
        };
        let id = draft.batch_id(job, draft.batches);
        self.state.uploads.put(owner, id, upload);
        self.mark_dirty(RecordKey::Upload(owner.clone(), id));
        Ok(CopyLocation {
            batches: draft.batches + 1,
            ..draft
        })
    }

    fn complete_last_batch(&mut self, job: JobId, owner: &UserName, draft: CopyLocation) {
        if let Some(id) = draft
            .batches
            .checked_sub(1)
            .map(|last| draft.batch_id(job, last))
            && let Some(upload) = self.state.uploads.get_mut(owner, id)
        {
            upload.is_complete = true;
            self.mark_dirty(RecordKey::Upload(owner.clone(), id));
        }
    }

    fn end_draft(&mut self, job: JobId, kept: &mut KeptJob, status: KeepStatus) {
        self.discard_draft(job, kept);
        kept.status = status;
    }

    pub(super) fn begin_draft(&mut self, job: JobId, kept: &mut KeptJob, is_in_bucket: bool) {
        self.discard_draft(job, kept);
        kept.draft = Some(CopyLocation {
            id: self.at.index,
            is_in_bucket,
            batches: 0,
        });
    }

    pub(super) fn finish_draft(
        &mut self,
        job: JobId,
        kept: &mut KeptJob,
        location: CopyLocation,
        summary: CopySummary,
    ) {
        self.complete_last_batch(job, &kept.owner, location);
        kept.draft = None;
        let at = self.now();
        self.replace_copy(
            job,
            kept,
            KeptCopy {
                location,
                at,
                summary,
            },
        );
    }

    fn record_edit(&mut self, job: JobId, task: Option<u32>) {
        let next = JobId(self.state.meta.next_job);
        self.change_relatives(self.state.original_of(job), |own| own.add_edit(task, next));
    }

    pub(super) fn replace_copy(&mut self, job: JobId, kept: &mut KeptJob, copy: KeptCopy) {
        if copy.summary.recipe.is_some() {
            kept.trimmed.files = kept.may_be_trimmed();
        }
        let older = kept.copy.replace(copy);
        self.discard(job, kept, older.map(|copy| copy.location));
        kept.damage = None;
    }

    pub(super) fn discard_draft(&mut self, job: JobId, kept: &mut KeptJob) {
        let draft = kept.draft.take();
        self.discard(job, kept, draft);
    }

    fn discard(&mut self, job: JobId, kept: &mut KeptJob, location: Option<CopyLocation>) {
        let Some(location) = location else { return };
        kept.discarded
            .extend(location.is_in_bucket.then_some(location.id));
        for batch in 0..location.batches {
            self.remove_upload(kept.owner.clone(), location.batch_id(job, batch));
        }
    }
}

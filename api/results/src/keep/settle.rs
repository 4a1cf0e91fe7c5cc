//! Does what is due for one kept job: a repair, a copy, and the deletion of discarded copies.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::command::{CopyStep, RepairStep};
use model::files::kept::index::CopyRoot;
use model::files::kept::{
    CopyLocation, CopySummary, Damage, KeepStatus, KeptCopy, KeptJob, Outlook,
};
use model::{Command, JobId, LogIndex, Millis, State};

use super::Abort;
use super::copier::{self, Draft, Order};
use super::writer::TOO_MANY_PATHS;
use crate::cluster::Results;
use crate::copy::StoredCopy;
use crate::error::{ErrorKind, ReadError};
use crate::paths::kept_path;
use crate::store::{CachedStore, Place};

const ADOPTION_PERIOD: Millis = Millis(24 * 3_600_000);

/// True if [`Results::settle`] has something to do.
pub(super) fn is_due(state: &State, job: JobId, kept: &KeptJob) -> bool {
    is_copy_due(state, job, kept)
        || kept.outlook() == Some(Outlook::Repairing)
        || !kept.discarded.is_empty()
}

/// A job with too many paths is tried again only when its owner asks.
fn is_copy_due(state: &State, job: JobId, kept: &KeptJob) -> bool {
    let is_refused = matches!(&kept.status, KeepStatus::Failed(reason) if reason == TOO_MANY_PATHS);
    !is_refused && state.is_copy_due(job, kept)
}

/// Opens a copy. A root that was made from a manifest gets the paths of its tasks, and a gap, so
/// that it is copied again with a complete record.
async fn open_as_root(
    store: Arc<CachedStore>,
    place: Place,
    root: &mut CopyRoot,
) -> Result<Arc<StoredCopy>, ReadError> {
    let copy = StoredCopy::open(store, place, root.copy.summary.clone()).await?;
    if root.paths.is_empty() {
        let mut paths = BTreeSet::new();
        for (_, page) in &copy.manifest.tasks {
            for task in copy.task_page(*page).await?.iter() {
                paths.extend(task.trees.iter().filter_map(|(top, _)| kept_path(top)));
            }
        }
        root.paths = paths.into_iter().collect();
        root.copy.summary.gap = Some("it is not known whether it has all tasks".into());
    }
    Ok(copy)
}

impl Results {
    /// Does what is due for a kept job. Only the leader should.
    pub async fn settle(&self, job: JobId) -> Result<(), ReadError> {
        // First, because the newest copy may be what the restored state takes for a draft.
        if let Err(error) = Box::pin(self.adopt_newer_copy(job)).await {
            self.block_if_pending(job, &error).await?;
            return Err(error);
        }
        let repaired = Box::pin(self.repair_if_due(job)).await;
        let copied = Box::pin(self.copy_if_due(job)).await;
        Box::pin(self.delete_discarded(job)).await?;
        repaired.and(copied)
    }

    /// During the first day after a recovery, finds the newer copies of all jobs. Later, a job's
    /// newer copy is sought only when its copy is missed.
    pub async fn adopt_newer_copies(&self) -> Result<(), ReadError> {
        let state = self.log.state();
        let recovery = state.meta().recoveries.last();
        if recovery.is_some_and(|recovery| state.now().since(recovery.at) < ADOPTION_PERIOD) {
            for job in Vec::from_iter(state.kept_jobs_from(JobId(0)).map(|(job, _)| job)) {
                Box::pin(self.adopt_newer_copy(job)).await?;
            }
        }
        Ok(())
    }

    /// Tells those who wait for a copy why it is not begun.
    async fn block_if_pending(&self, job: JobId, cause: &ReadError) -> Result<(), ReadError> {
        let state = self.log.state();
        if state
            .kept_job(job)
            .is_some_and(|kept| kept.status == KeepStatus::Pending)
        {
            let id = self
                .record_copy(job, CopyStep::Begin { is_in_bucket: true })
                .await?;
            self.record_copy(job, CopyStep::Fail(id, cause.message.clone()))
                .await?;
        }
        Ok(())
    }

    /// Looks in the bucket for a copy that was made after the backup of a restored cluster.
    async fn adopt_newer_copy(&self, job: JobId) -> Result<(), ReadError> {
        let state = self.log.state();
        let (Ok(bucket), Some(fence), Some(kept)) =
            (self.bucket(), state.fence(), state.kept_job(job))
        else {
            return Ok(());
        };
        let predates_recovery = state
            .meta()
            .recoveries
            .iter()
            .any(|recovery| job.0 < recovery.skipped_jobs.start);
        if !predates_recovery || !state.may_adopt(job, LogIndex(fence.index.0 - 1)) {
            return Ok(());
        }
        let copies = bucket
            .copies(&format!("{}/{job}/", state.meta().cluster))
            .await?;
        // A copy without a root may be half deleted, and must not replace a copy that still exists.
        let has_own = kept.copy.as_ref().is_some_and(|own| {
            let mut places = copies.iter();
            !own.location.is_in_bucket || places.any(|(place, _)| place.copy == own.location.id)
        });
        for (place, listed) in copies.into_iter().rev() {
            if !state.may_adopt(job, place.copy) {
                continue;
            }
            let root = if has_own {
                bucket.root(&place).await?
            } else {
                bucket.find_root(&place, &listed).await?
            };
            let Some(mut root) = root else {
                continue;
            };
            let store = self.store_of(root.copy.location)?;
            let copy = match open_as_root(store, place, &mut root).await {
                Err(error) if error.is_damage() => continue,
                opened => opened?,
            };
            // A job that was running at the time of the backup has had two ends.
            let record = self
                .log
                .job(job)
                .await?
                .or(state.set_aside_job(job).cloned());
            if root.owner == kept.owner && record.is_none_or(|record| record == copy.manifest.job) {
                self.record_repair(job, RepairStep::Adopt(root.into()))
                    .await?;
                break;
            }
        }
        Ok(())
    }

    async fn repair_if_due(&self, job: JobId) -> Result<(), ReadError> {
        let kept = self.log.state().kept_job(job).cloned().unwrap_or_default();
        let (Some(Outlook::Repairing), Some(old)) = (kept.outlook(), &kept.copy) else {
            return Ok(());
        };
        match self.verify(job).await {
            Ok(()) => {
                self.record_repair(job, RepairStep::Intact(old.location.id))
                    .await?;
                return Ok(());
            }
            Err(error) if !error.is_damage() => return Err(error),
            Err(_) => {}
        }
        let is_in_bucket = self.bucket().is_ok();
        let id = self
            .record_repair(job, RepairStep::Begin { is_in_bucket })
            .await?;
        let (kept, draft) = self.with_draft(job, id)?;
        let step = match Box::pin(self.repair(job, &kept, draft)).await {
            Ok(summary) => RepairStep::Finish(id, summary),
            Err(damage) => RepairStep::Fail(id, damage),
        };
        self.record_repair(job, step).await.map(drop)
    }

    /// Writes a copy with the bytes of the damaged one.
    async fn repair(
        &self,
        job: JobId,
        kept: &KeptJob,
        draft: CopyLocation,
    ) -> Result<CopySummary, Damage> {
        let lost = |reason| Damage {
            reason,
            outlook: Outlook::Lost,
        };
        let paths = kept
            .recipe()
            .map_or(&kept.request.paths, |recipe| &recipe.paths);
        let mut order = match self.order(job, paths, draft, u64::MAX).await {
            Err(error) if error.is_damage() => return Err(lost(error.message)),
            order => order.map_err(Abort::Failed)?,
        };
        let cause = match self.open_whole_index(job).await {
            Ok(earlier) => {
                order.earlier = earlier;
                let written = Box::pin(copier::write(self, &order)).await?;
                return Ok(self.finish(&order, written).await?);
            }
            Err(error) if error.is_damage() => error,
            Err(error) => return Err(Damage::new(error.message)),
        };
        let Some(recipe) = kept.recipe() else {
            return Err(lost(format!(
                "{cause}; it is too old to be compared with its nodes"
            )));
        };
        let written = Box::pin(copier::write(self, &order)).await?;
        if written.summary.recipe.as_ref() == Some(recipe) {
            return Ok(self.finish(&order, written).await?);
        }
        let old_gap = kept
            .copy
            .as_ref()
            .and_then(|copy| copy.summary.gap.as_ref());
        let is_comparable = written.summary.gap.as_ref() == old_gap;
        let outlook = if !written.awaited.is_empty() {
            Outlook::Repairing
        } else if is_comparable && !kept.trimmed.files && !kept.trimmed.logs {
            Outlook::NodesDiffer
        } else {
            Outlook::Lost
        };
        let reason = match written.summary.gap {
            Some(gap) if !is_comparable => format!("{cause}; a new one fails, as {gap}"),
            None if !is_comparable => {
                format!("{cause}; it was incomplete, and cannot be compared with its nodes")
            }
            Some(_) | None => format!("{cause}; its nodes do not have the files that were kept"),
        };
        Err(Damage { reason, outlook })
    }

    async fn copy_if_due(&self, job: JobId) -> Result<(), ReadError> {
        let is_due = |state: Arc<State>| {
            state
                .kept_job(job)
                .is_some_and(|kept| is_copy_due(&state, job, kept))
        };
        if !is_due(self.log.state()) {
            return Ok(());
        }
        let (kept, draft) = self.begin_copy(job).await?;
        let mut step = self.try_copy(job, &kept, draft).await;
        if let CopyStep::OverQuota(_, room) = step {
            for paths in Box::pin(self.fitting_paths(job, &kept, room.0)).await? {
                let (mut newest, draft) = self.begin_copy(job).await?;
                // Its owner or another leader may have changed what the selection rests on.
                if newest.request == kept.request
                    && newest.copy == kept.copy
                    && self.log.state().room_to_keep(&newest) <= room
                {
                    newest.request.paths = paths;
                }
                step = self.try_copy(job, &newest, draft).await;
                if !matches!(step, CopyStep::OverQuota(..)) {
                    break;
                }
            }
        }
        self.record_copy(job, step).await.map(drop)
    }

    async fn begin_copy(&self, job: JobId) -> Result<(KeptJob, CopyLocation), ReadError> {
        let is_in_bucket = self.bucket().is_ok();
        let id = self
            .record_copy(job, CopyStep::Begin { is_in_bucket })
            .await?;
        self.with_draft(job, id)
    }

    /// Returns the step that ends the draft.
    async fn try_copy(&self, job: JobId, kept: &KeptJob, draft: CopyLocation) -> CopyStep {
        let room = self.log.state().room_to_keep(kept);
        match Box::pin(self.copy(job, kept, draft, room.0)).await {
            Ok(step) => step,
            Err(Abort::OverQuota) => CopyStep::OverQuota(draft.id, room),
            Err(Abort::Failed(error)) => CopyStep::Fail(draft.id, error.message),
        }
    }

    async fn copy(
        &self,
        job: JobId,
        kept: &KeptJob,
        draft: CopyLocation,
        room: u64,
    ) -> Result<CopyStep, Abort> {
        let mut order = self.order(job, &kept.request.paths, draft, room).await?;
        let old = kept.copy.clone().unwrap_or_default();
        let is_gone = |error: &ReadError| error.is_damage() || self.store_of(old.location).is_err();
        let mut unreadable = None;
        match self.open_whole_index(job).await {
            Ok(earlier) => order.earlier = earlier,
            Err(error) if is_gone(&error) => unreadable = Some(error),
            Err(error) => return Err(error.into()),
        }
        let mut written = Box::pin(copier::write(self, &order)).await?;
        // Without a digest, nothing would show what was removed from the nodes.
        let is_comparable = kept.recipe().is_some() || (!kept.trimmed.files && !kept.trimmed.logs);
        if let Some(error) = unreadable
            && !(is_comparable && written.matches(&old))
        {
            return Err(error.into());
        }
        let awaited = std::mem::take(&mut written.awaited);
        Ok(CopyStep::Finish(
            draft.id,
            self.finish(&order, written).await?,
            awaited,
        ))
    }

    pub(super) async fn order(
        &self,
        job: JobId,
        paths: &[String],
        draft: CopyLocation,
        room: u64,
    ) -> Result<Order, ReadError> {
        let purged = || ErrorKind::Refused.because("the job has been purged from the history");
        let job = self.finished_job(job).await?.ok_or_else(purged)?;
        Ok(Order {
            job,
            paths: paths.into(),
            draft,
            room,
            earlier: None,
            is_comparison: false,
        })
    }

    /// Stores the manifest of a draft, and in a bucket its root.
    async fn finish(&self, order: &Order, draft: Draft) -> Result<CopySummary, Abort> {
        let Draft {
            mut writer,
            mut summary,
            ..
        } = draft;
        // Afterwards, a draft from before a recovery would no longer be newer than the copy.
        let state = self.log.state();
        let job = order.job.id;
        let kept = state.kept_job(job);
        if kept.is_some_and(|kept| kept.discarded.iter().any(|id| state.may_adopt(job, *id))) {
            Box::pin(self.delete_discarded(job)).await?;
        }
        summary.manifest = Box::pin(writer.finish()).await?;
        summary.size = model::Bytes(writer.usage);
        if order.draft.is_in_bucket {
            let root = CopyRoot {
                owner: order.job.owner.clone(),
                paths: order.paths.clone(),
                copy: KeptCopy {
                    location: order.draft,
                    at: self.log.state().now(),
                    summary: summary.clone(),
                },
            };
            self.bucket()?.write_root(&writer.place, &root).await?;
        }
        Ok(summary)
    }

    pub(super) async fn open_whole_index(
        &self,
        job: JobId,
    ) -> Result<Option<Arc<StoredCopy>>, ReadError> {
        let Some(copy) = self.open_copy(job).await? else {
            return Ok(None);
        };
        for blob in copy.index_blobs() {
            self.checked(&copy.place, copy.store.read(&copy.place, blob).await)
                .await?;
        }
        Ok(Some(copy))
    }

    async fn delete_discarded(&self, job: JobId) -> Result<(), ReadError> {
        let state = self.log.state();
        let Some((_, kept)) = state.unsettled_kept_jobs().find(|(id, _)| *id == job) else {
            return Ok(());
        };
        for copy in kept.discarded.clone() {
            let place = Place {
                cluster: state.meta().cluster,
                owner: kept.owner.clone(),
                job,
                copy,
            };
            // A draft of a restored state may have become the only complete copy since.
            let may_be_newest = state.may_adopt(job, copy);
            let bucket = self.bucket()?;
            let mut must_stay = false;
            if may_be_newest {
                let listed = bucket.listed(&place).await?;
                must_stay = bucket.find_root(&place, &listed).await?.is_some();
            }
            if !must_stay {
                bucket.delete(&place).await?;
            }
            self.record_copy(job, CopyStep::Deleted(copy)).await?;
        }
        Ok(())
    }

    /// The record of a kept job, and its draft. Fails if the draft is no longer the one with this
    /// id.
    fn with_draft(&self, job: JobId, id: LogIndex) -> Result<(KeptJob, CopyLocation), ReadError> {
        let kept = self.log.state().kept_job(job).cloned().unwrap_or_default();
        match kept.draft {
            Some(draft) if draft.id == id => Ok((kept, draft)),
            Some(_) | None => Err(ErrorKind::Refused.because("the copy is no longer wanted")),
        }
    }

    async fn record_copy(&self, job: JobId, step: CopyStep) -> Result<LogIndex, ReadError> {
        self.log.commit(Command::RecordCopy(job, step.into())).await
    }
}

impl From<Abort> for Damage {
    fn from(abort: Abort) -> Damage {
        match abort {
            Abort::Failed(error) if error.kind == ErrorKind::Lost => Damage {
                reason: error.message,
                outlook: Outlook::Lost,
            },
            Abort::Failed(error) => Damage::new(error.message),
            Abort::OverQuota => Damage::new("it is too large".into()),
        }
    }
}

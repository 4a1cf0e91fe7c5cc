//! Kept and shared jobs, and what their owners use of the quota.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use rpds::RedBlackTreeMapSync as Map;

use super::job_indexes::remove_from;
use super::{JobIdBitmap, State, entry};
use crate::files::kept::{DEFAULT_QUOTA, KeepStatus, KeptJob};
use crate::files::share::Share;
use crate::files::upload::Digest;
use crate::id::{JobId, LogIndex, NodeId};
use crate::jobs::spec::JobSpec;
use crate::jobs::study::StepName;
use crate::nodes::NodeStatus;
use crate::unit::Bytes;
use crate::users::UserName;

/// The kept jobs of all users, with their indexes.
#[derive(Clone, Default)]
pub(crate) struct KeptJobs {
    pub(super) by_id: Map<JobId, KeptJob>,
    pub(super) by_upload: Map<(UserName, Digest), JobIdBitmap>,
    by_holder: Map<UserName, JobIdBitmap>,
    over_quota: Map<UserName, JobIdBitmap>,
    usage: Map<UserName, u64>,
    /// Those for which the leader has something to do, now or later.
    unsettled: JobIdBitmap,
}

impl KeptJobs {
    pub(crate) fn put(&mut self, id: JobId, kept: KeptJob) {
        self.take(id);
        for upload in &kept.request.uploads {
            entry(&mut self.by_upload, &(kept.owner.clone(), *upload)).insert(id);
        }
        entry(&mut self.by_holder, kept.holder()).insert(id);
        *entry(&mut self.usage, kept.holder()) += kept.size().0;
        if kept.awaits_copy() || kept.damage.is_some() || !kept.discarded.is_empty() {
            self.unsettled.insert(id);
        }
        if matches!(kept.status, KeepStatus::OverQuota(_)) {
            entry(&mut self.over_quota, kept.holder()).insert(id);
        }
        self.by_id.insert_mut(id, kept);
    }

    pub(crate) fn take(&mut self, id: JobId) -> Option<KeptJob> {
        let kept = self.by_id.get(&id)?.clone();
        for upload in &kept.request.uploads {
            remove_from(&mut self.by_upload, &(kept.owner.clone(), *upload), id);
        }
        remove_from(&mut self.by_holder, kept.holder(), id);
        *entry(&mut self.usage, kept.holder()) -= kept.size().0;
        remove_from(&mut self.over_quota, kept.holder(), id);
        self.unsettled.remove(id);
        self.by_id.remove_mut(&id);
        Some(kept)
    }

    /// Also returns a record that has been removed, and still has objects in the bucket.
    pub(crate) fn record(&self, id: JobId) -> Option<&KeptJob> {
        self.by_id.get(&id)
    }

    pub(crate) fn has_upload(&self, user: &UserName, id: Digest) -> bool {
        self.by_upload.contains_key(&(user.clone(), id))
    }

    pub(crate) fn first_over_quota(&self, user: &UserName) -> Option<JobId> {
        self.over_quota.get(user)?.first()
    }

    pub(crate) fn count_of(&self, user: &UserName) -> usize {
        self.by_holder.get(user).map_or(0, JobIdBitmap::len)
    }
}

impl State {
    /// Returns a job that is kept, or is to be kept.
    pub fn kept_job(&self, id: JobId) -> Option<&KeptJob> {
        self.kept
            .record(id)
            .filter(|kept| kept.status != KeepStatus::Removed)
    }

    /// The kept jobs that a user [holds](KeptJob::holder), the oldest first.
    pub fn kept_jobs_of(
        &self,
        user: &UserName,
    ) -> impl Iterator<Item = (JobId, &KeptJob)> + use<'_> {
        let ids = self
            .kept
            .by_holder
            .get(user)
            .into_iter()
            .flat_map(JobIdBitmap::iter);
        ids.filter_map(|id| Some((id, self.kept_job(id)?)))
    }

    /// The kept jobs of all users from this ID on.
    pub fn kept_jobs_from(&self, first: JobId) -> impl Iterator<Item = (JobId, &KeptJob)> {
        let ids = self.kept.by_id.range(first..).map(|(id, _)| *id);
        ids.filter_map(|id| Some((id, self.kept_job(id)?)))
    }

    /// True if a copy of a finished job was begun before the last recovery, and after its own.
    pub fn may_adopt(&self, job: JobId, copy: LogIndex) -> bool {
        let is_newer = |kept: &KeptJob| kept.copy.iter().all(|own| own.location.id < copy);
        self.job(job).is_none()
            && self.fence().is_some_and(|fence| copy < fence.index)
            && self.kept_job(job).is_some_and(is_newer)
    }

    /// The records for which the leader has something to do, now or later.
    pub fn unsettled_kept_jobs(&self) -> impl Iterator<Item = (JobId, &KeptJob)> {
        self.kept
            .unsettled
            .iter()
            .filter_map(|id| Some((id, self.kept.record(id)?)))
    }

    /// The size of the kept results, the images and the checkpoints of a user.
    pub fn kept_usage(&self, user: &UserName) -> Bytes {
        Bytes(
            self.kept.usage.get(user).copied().unwrap_or(0)
                + self.uploads.image_usage(user)
                + self.uploads.checkpoint_usage(user),
        )
    }

    /// The size of the results that each user may keep.
    pub fn keep_quota(&self) -> Bytes {
        self.policy.software.keep_quota.unwrap_or(DEFAULT_QUOTA)
    }

    /// The size that a new copy of a job may have.
    pub fn room_to_keep(&self, kept: &KeptJob) -> Bytes {
        let others = self
            .kept_usage(kept.holder())
            .0
            .saturating_sub(kept.size().0);
        Bytes(self.keep_quota().0.saturating_sub(others))
    }

    /// True if a job has finished, and a new copy may get further than the last one.
    pub fn is_copy_due(&self, id: JobId, kept: &KeptJob) -> bool {
        let is_settled = |node: &NodeId| {
            // A full node is not ready, and may stay so until the copy is made.
            self.node(*node)
                .is_none_or(|node| node.status == NodeStatus::Ready || node.is_full())
        };
        self.job(id).is_none()
            && match &kept.status {
                KeepStatus::Pending => true,
                KeepStatus::Failed(_) => !kept.is_lost(),
                KeepStatus::AwaitsNodes(nodes) => nodes.iter().any(is_settled),
                KeepStatus::OverQuota(room) => self.room_to_keep(kept) > *room,
                KeepStatus::Done | KeepStatus::Removed => false,
            }
    }

    /// True if no head has some blob of the copy of a job.
    pub fn is_copy_lost(&self, id: JobId) -> bool {
        self.kept_job(id).is_some_and(|kept| {
            let location = kept
                .copy
                .as_ref()
                .map(|copy| copy.location)
                .unwrap_or_default();
            (0..location.batches)
                .filter_map(|batch| self.uploads.get(&kept.owner, location.batch_id(id, batch)))
                .any(|upload| upload.lost_at.is_some())
        })
    }

    /// The user to whom the results of a job, or of its original, were given.
    pub fn keeper_of(&self, job: JobId) -> Option<&UserName> {
        let keeper = |job| self.kept_job(job)?.keeper.as_ref();
        keeper(job).or_else(|| keeper(self.original_of(job)))
    }

    /// The user who decides about the results of a job of this owner.
    pub fn holder_of<'a>(&'a self, owner: &'a UserName, job: JobId) -> &'a UserName {
        self.keeper_of(job).unwrap_or(owner)
    }

    /// True if a user may see the results of a job of this owner, but not its request.
    pub fn is_guest(&self, user: &UserName, owner: &UserName, job: JobId) -> bool {
        let share = self.share_of(owner, job);
        self.keeper_of(job) == Some(user) || share.is_some_and(|share| share.guests.contains(user))
    }

    /// False for a job with uploads that has run before nodes recorded which files these are.
    pub fn tells_uploads_apart(&self, job: JobId, spec: &JobSpec) -> bool {
        job.0 > self.meta.last_job_of_version_2 || spec.attachments().files.is_empty()
    }

    /// The guests of a job of this owner, which are those of its original.
    pub fn share_of(&self, owner: &UserName, job: JobId) -> Option<&Share> {
        self.shares.get(&(owner.clone(), self.original_of(job)))
    }

    /// The shared jobs of one owner, the oldest first.
    pub fn shares_of(&self, owner: &UserName) -> impl Iterator<Item = (JobId, &Share)> + use<'_> {
        let keys = (owner.clone(), JobId(0))..=(owner.clone(), JobId(u64::MAX));
        self.shares
            .range(keys)
            .map(|((_, job), share)| (*job, share))
    }

    /// The shared versions of a job. If one was corrected twice, they include both corrections.
    pub fn shared_versions(&self, owner: &UserName, job: JobId) -> Vec<(JobId, &Share)> {
        let mut versions = self.versions_of(job);
        let mut shares = Vec::from_iter(self.shares_of(owner));
        if shares.is_empty() {
            return shares;
        }
        let step = self.step_of(owner, job);
        for (job, share) in &shares {
            if step.is_some() && share.step == step {
                versions.extend(self.versions_of(*job));
            }
        }
        shares.retain(|(job, _)| {
            let earlier = self.own_relatives(*job).and_then(|own| own.corrects);
            versions.extend(earlier.filter(|it| versions.contains(it)).map(|_| *job));
            versions.contains(job)
        });
        shares
    }

    /// The step that a version of a job is now, or was when it was shared.
    pub fn step_of(&self, owner: &UserName, job: JobId) -> Option<StepName> {
        let newest = self.newest_version_of(job);
        let current = self.studies_of(owner).find_map(|(name, study)| {
            let (step, _) = study.steps.iter().find(|(_, own)| *own == newest)?;
            Some(StepName {
                study: name.into(),
                step: step.clone(),
            })
        });
        current.or_else(|| self.share_of(owner, newest)?.step.clone())
    }

    /// The guests of any version of a job.
    pub fn guests_of(&self, owner: &UserName, job: JobId) -> BTreeSet<&UserName> {
        let shares = self.shared_versions(owner, job).into_iter();
        shares.flat_map(|(_, share)| &share.guests).collect()
    }

    /// The shared jobs of all owners.
    pub fn shares(&self) -> impl Iterator<Item = (&UserName, JobId, &Share)> {
        self.shares
            .iter()
            .map(|((owner, job), share)| (owner, *job, share))
    }
}

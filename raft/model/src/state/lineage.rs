//! Queries for the repairs and consumers of jobs.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::State;
use crate::files::lineage::{RELATED_JOBS_MAX, Relatives};
use crate::id::JobId;

impl State {
    /// The original of a repair. Any other job is its own.
    pub fn original_of(&self, job: JobId) -> JobId {
        self.own_relatives(job)
            .and_then(|own| own.original)
            .unwrap_or(job)
    }

    /// True if the job is so old that the state may no longer have its repairs.
    pub fn has_forgotten_repairs(&self, job: JobId) -> bool {
        self.relatives.size() >= RELATED_JOBS_MAX
            && self.kept_job(self.original_of(job)).is_none()
            && self
                .relatives
                .first()
                .is_some_and(|(oldest, _)| self.original_of(job) < *oldest)
    }

    /// The repairs and consumers of a job or its original, if there are any.
    pub fn relatives_of(&self, job: JobId) -> Option<&Relatives> {
        self.own_relatives(self.original_of(job))
    }

    /// The original of a job, what that has corrected, and its corrections.
    pub fn versions_of(&self, job: JobId) -> BTreeSet<JobId> {
        let chain = |next: fn(&Relatives) -> Option<JobId>| {
            let first = Some(self.original_of(job));
            core::iter::successors(first, move |job| next(self.own_relatives(*job)?))
        };
        let earlier = chain(|own| own.corrects);
        earlier.chain(chain(|own| own.corrected_by)).collect()
    }

    /// The jobs that have inherited results of this one.
    pub fn heirs_of(&self, job: JobId) -> impl Iterator<Item = JobId> {
        let own = self.own_relatives(job).into_iter();
        own.flat_map(|own| own.heirs.iter().copied())
    }

    /// The jobs whose results this one has inherited, and its parts.
    pub fn inherited_jobs(&self, job: JobId) -> impl Iterator<Item = JobId> {
        let own = self.own_relatives(job).into_iter();
        own.flat_map(|own| own.inherits_from.iter().copied())
    }

    /// [`Relatives::edited_before`] of the results of a job, also of the inherited ones.
    pub fn edited_before(&self, job: JobId) -> Option<JobId> {
        let jobs = self.inherited_jobs(self.original_of(job)).chain([job]);
        jobs.filter_map(|job| self.relatives_of(job)?.edited_before)
            .max()
    }

    /// The last correction of a job or of its original, or else that original.
    pub fn newest_version_of(&self, job: JobId) -> JobId {
        let mut job = self.original_of(job);
        while let Some(next) = self.own_relatives(job).and_then(|own| own.corrected_by) {
            job = next;
        }
        job
    }

    /// The title of the results of a job: its own, or that of the job which it has corrected.
    pub fn title_of(&self, job: JobId) -> Option<&str> {
        let mut own = self.relatives_of(job)?;
        while own.title.is_none() {
            own = self.relatives_of(own.corrects?)?;
        }
        own.title.as_deref().filter(|title| !title.is_empty())
    }

    /// The record of the job itself, also if it is a repair.
    pub fn own_relatives(&self, job: JobId) -> Option<&Relatives> {
        self.relatives
            .get(&job)
            .or_else(|| self.kept_job(job)?.relatives.as_ref())
    }

    /// The jobs in which a consumer looks for the success of a task, in this order: the repairs
    /// before it, the newest first; the original; and the later repairs. So no later repair
    /// changes a result that one of its tasks has read.
    pub fn result_sources(&self, job: JobId, consumer: Option<JobId>) -> Vec<JobId> {
        let repairs = self.relatives_of(job).map_or(&[][..], |own| &own.repairs);
        let earlier = repairs.partition_point(|id| consumer.is_none_or(|consumer| *id < consumer));
        let (earlier, later) = repairs.split_at(earlier);
        earlier
            .iter()
            .rev()
            .chain([&self.original_of(job)])
            .chain(later)
            .copied()
            .collect()
    }
}

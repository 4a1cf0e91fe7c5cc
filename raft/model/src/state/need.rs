//! The rule for deleting results. Whatever removes the directories of a job or its records in the
//! history asks here whether they are still needed (ADR 64).

use alloc::collections::BTreeSet;

use super::State;
use crate::files::kept::CopyLocation;
use crate::files::need::Need;
use crate::id::JobId;

impl State {
    /// Why the directories and the records of a job must stay, if they must.
    pub fn need_for(&self, job: JobId) -> Option<Need> {
        if let Some(kept) = self.kept_job(job) {
            if kept.damage.is_some() || self.is_copy_lost(job) {
                return Some(Need::DamagedCopy);
            }
            if kept.awaits_copy() {
                return Some(Need::Copy);
            }
        }
        self.waiting_consumers(job).next().map(Need::Consumer)
    }

    /// All jobs with a [`Need`].
    pub fn needed_results(&self) -> BTreeSet<JobId> {
        let producers = self.consumer_jobs.keys();
        let producers = producers.flat_map(|job| self.result_sources(*job, None));
        let producers = producers
            .flat_map(|job| self.inherited_jobs(job).chain([job]))
            .filter(|job| self.waiting_consumers(*job).next().is_some());
        let unsettled = self.unsettled_kept_jobs().map(|(job, _)| job);
        // Until version 4, only the marks of its batches tell that a copy is damaged.
        let lost = self
            .uploads()
            .lost_batches()
            .map(|(_, id, _)| CopyLocation::job_of_batch(id));
        producers
            .chain(
                unsettled
                    .chain(lost)
                    .filter(|job| self.need_for(*job).is_some()),
            )
            .collect()
    }

    /// The unfinished jobs that inherit or take the results of a job: directly, through the job
    /// that it repairs, or through an heir.
    pub fn waiting_consumers(&self, job: JobId) -> impl Iterator<Item = JobId> {
        let holders = self.heirs_of(job).chain([job]);
        let named = BTreeSet::from_iter(holders.map(|job| self.original_of(job)).chain([job]));
        let consumers = named
            .into_iter()
            .filter_map(|job| self.consumer_jobs.get(&job));
        consumers.flat_map(|jobs| jobs.iter())
    }
}

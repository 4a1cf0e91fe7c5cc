//! The index of schedulable jobs by equivalence class.

use alloc::collections::BTreeSet;
use alloc::string::String;

use super::{JobIdBitmap, Journal, State, entry};
use crate::id::JobId;
use crate::jobs::Job;
use crate::scheduling::class::JobClass;

impl State {
    /// Equivalence classes of schedulable jobs, with their jobs.
    pub fn pending_classes(&self) -> impl Iterator<Item = (&JobClass, &JobIdBitmap)> {
        self.pending.iter()
    }

    /// The job of each class that starts next.
    pub fn first_jobs_of_classes(&self) -> impl Iterator<Item = &Job> {
        (self.pending.values()).filter_map(|jobs| self.job(jobs.first()?))
    }

    /// The schedulable jobs of a class; `None` if it has none.
    pub fn jobs_of_class(&self, class: &JobClass) -> Option<&JobIdBitmap> {
        self.pending.get(class)
    }

    /// The journal of the jobs that have become or ceased to be the first of their class, or whose
    /// [`Job::eligible_at`] has changed while they were.
    pub fn class_changes(&self) -> &Journal<JobId> {
        &self.class_changes
    }

    /// Adds a job to its class, or records that it has changed.
    pub(super) fn put_in_class(&mut self, class: &JobClass, id: JobId) {
        let jobs = entry(&mut self.pending, class);
        let first = jobs.first();
        jobs.insert(id);
        if first.is_none_or(|first| id <= first) {
            self.record_first_jobs(id, first);
        }
    }

    pub(super) fn remove_from_class(&mut self, class: &JobClass, id: JobId) {
        let jobs = entry(&mut self.pending, class);
        jobs.remove(id);
        let first = jobs.first();
        if first.is_none() {
            self.pending.remove_mut(class);
        }
        if first.is_none_or(|first| id < first) {
            self.record_first_jobs(id, first);
        }
    }

    fn record_first_jobs(&mut self, one: JobId, other: Option<JobId>) {
        self.class_changes.record(one);
        if let Some(other) = other {
            self.class_changes.record(other);
        }
    }

    /// The classes contain exactly the schedulable jobs.
    pub(super) fn check_classes(&self) -> Result<(), String> {
        let mut indexed = BTreeSet::new();
        for (class, jobs) in &self.pending {
            let in_class = |id| self.job(id).is_some_and(|job| JobClass::of(job) == *class);
            if jobs.is_empty() || !jobs.iter().all(in_class) {
                return Err("a class is empty or contains a wrong job".into());
            }
            indexed.extend(jobs.iter());
        }
        let schedulable = self.jobs().filter(|job| job.is_schedulable());
        match schedulable.map(|job| job.id).eq(indexed) {
            true => Ok(()),
            false => Err("a pending job is missing from its class".into()),
        }
    }
}

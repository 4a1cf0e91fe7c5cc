//! The index of schedulable jobs by equivalence class.

use alloc::collections::BTreeSet;
use alloc::string::String;

use super::{JobIdBitmap, State, entry};
use crate::class::{JobClass, PendingJob};
use crate::id::JobId;
use crate::job::Job;
use crate::unit::Timestamp;

/// The schedulable jobs of one class. Derived.
#[derive(Clone, Default)]
pub(crate) struct ClassIndex {
    jobs: JobIdBitmap,
    first: Member,
}

/// The fields of a [`PendingJob`] that differ within a class.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Member {
    id: JobId,
    submitted_at: Timestamp,
    eligible_at: Timestamp,
}

impl Member {
    /// `None` if the job is not schedulable.
    pub(super) fn of(job: &Job) -> Option<Member> {
        job.is_schedulable().then_some(Member {
            id: job.id,
            submitted_at: job.submitted_at,
            eligible_at: job.eligible_at,
        })
    }
}

impl State {
    /// Equivalence classes of schedulable jobs, with their jobs.
    pub fn pending_classes(&self) -> impl Iterator<Item = (&JobClass, &JobIdBitmap)> {
        (self.pending.iter()).map(|(class, index)| (class, &index.jobs))
    }

    /// The first job of each class, with all its jobs.
    pub fn class_heads(&self) -> impl Iterator<Item = (PendingJob<'_>, &JobIdBitmap)> {
        self.pending.iter().map(head)
    }

    /// The first job of a class, with all its jobs; `None` if it has none.
    pub fn class_head(&self, class: &JobClass) -> Option<(PendingJob<'_>, &JobIdBitmap)> {
        self.pending.get_key_value(class).map(head)
    }

    /// Adds a job to its class, or updates it.
    pub(super) fn put_in_class(&mut self, class: &JobClass, member: Member) {
        let index = entry(&mut self.pending, class);
        if index.jobs.is_empty() || member.id <= index.first.id {
            index.first = member;
        }
        index.jobs.insert(member.id);
    }

    pub(super) fn remove_from_class(&mut self, class: &JobClass, id: JobId) {
        let index = entry(&mut self.pending, class);
        index.jobs.remove(id);
        if index.jobs.is_empty() {
            self.pending.remove_mut(class);
        } else if index.first.id == id {
            let next = index.jobs.first().and_then(|id| self.jobs.get(&id));
            index.first = next.and_then(Member::of).unwrap_or_default();
        }
    }

    /// The classes contain exactly the schedulable jobs.
    pub(super) fn check_classes(&self) -> Result<(), String> {
        let mut indexed = BTreeSet::new();
        for (class, ClassIndex { jobs, first }) in &self.pending {
            let in_class = |id| self.job(id).is_some_and(|job| JobClass::of(job) == *class);
            let expected = jobs.first().and_then(|id| Member::of(self.job(id)?));
            if expected != Some(*first) || !jobs.iter().all(in_class) {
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

fn head<'a>((class, index): (&'a JobClass, &'a ClassIndex)) -> (PendingJob<'a>, &'a JobIdBitmap) {
    let first = PendingJob {
        id: index.first.id,
        owner: &class.owner,
        spec: &class.spec,
        submitted_at: index.first.submitted_at,
        eligible_at: index.first.eligible_at,
    };
    (first, &index.jobs)
}

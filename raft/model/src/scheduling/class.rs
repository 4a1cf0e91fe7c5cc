//! Equivalence classes of pending jobs, as in Borg: if one job of a class cannot start now, none
//! can.

use alloc::sync::Arc;
use core::cmp::Ordering;

use crate::jobs::Job;
use crate::jobs::spec::JobSpec;
use crate::users::UserName;

/// An equivalence class, represented by the owner and spec of one of its jobs.
#[derive(Clone, Debug)]
pub struct JobClass {
    /// The owner of the jobs.
    pub owner: UserName,
    /// The spec of one job. The others have the same [`JobSpec::scheduling_key`].
    pub spec: Arc<JobSpec>,
}

impl JobClass {
    /// Returns the class of a job.
    pub fn of(job: &Job) -> JobClass {
        JobClass {
            owner: job.owner.clone(),
            spec: Arc::clone(&job.spec),
        }
    }

    fn key(&self) -> impl Ord + '_ {
        (self.spec.scheduling_key(), &self.owner)
    }
}

impl Ord for JobClass {
    fn cmp(&self, other: &JobClass) -> Ordering {
        // Jobs of one submission often share their spec.
        if Arc::ptr_eq(&self.spec, &other.spec) && self.owner == other.owner {
            return Ordering::Equal;
        }
        self.key().cmp(&other.key())
    }
}

impl PartialOrd for JobClass {
    fn partial_cmp(&self, other: &JobClass) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for JobClass {
    fn eq(&self, other: &JobClass) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for JobClass {}

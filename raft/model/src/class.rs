//! Equivalence classes of pending jobs, as in Borg: if one job of a class cannot start now, none
//! can.

use alloc::sync::Arc;
use core::cmp::Ordering;

use crate::account::UserName;
use crate::id::JobId;
use crate::job::Job;
use crate::spec::JobSpec;
use crate::unit::Timestamp;

/// An equivalence class, represented by the owner and spec of one of its jobs.
#[derive(Clone, Debug)]
pub struct JobClass {
    /// The owner of the jobs.
    pub owner: UserName,
    /// The spec of one job. The others have the same [`JobSpec::scheduling_key`].
    pub spec: Arc<JobSpec>,
}

/// What decides the priority of a job. The state has it at hand for the first job of each class,
/// because looking up a job among a million takes longer than all else that a pass does with it.
#[derive(Clone, Copy, Debug)]
pub struct PendingJob<'a> {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: &'a UserName,
    /// The spec of a job of its class.
    pub spec: &'a Arc<JobSpec>,
    /// See [`Job::submitted_at`].
    pub submitted_at: Timestamp,
    /// See [`Job::eligible_at`].
    pub eligible_at: Timestamp,
}

impl<'a> From<&'a Job> for PendingJob<'a> {
    fn from(job: &'a Job) -> PendingJob<'a> {
        PendingJob {
            id: job.id,
            owner: &job.owner,
            spec: &job.spec,
            submitted_at: job.submitted_at,
            eligible_at: job.eligible_at,
        }
    }
}

impl JobClass {
    /// Returns the class of a job.
    pub fn of<'a>(job: impl Into<PendingJob<'a>>) -> JobClass {
        let job = job.into();
        JobClass {
            owner: job.owner.clone(),
            spec: Arc::clone(job.spec),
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

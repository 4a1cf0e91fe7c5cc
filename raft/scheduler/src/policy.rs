//! Scheduling policies: the order in which pending jobs are considered.
//!
//! A policy only orders. Quotas, fit, backfill and preemption are the same for all of them. For a
//! program that also chooses the nodes, see [`crate::Scheduler::plan_choices`].

pub mod multifactor;
pub mod original;

use alloc::boxed::Box;

use model::jobs::Job;
use model::scheduling::policy::PolicyKind;
use model::users::UserName;
use model::{Resources, State, Timestamp};

use crate::class_cache::ClassCache;
use crate::fair_share::FairShare;
use multifactor::Multifactor;
use original::OriginalFairShare;

pub use crate::class_cache::{JobSummary, PendingJob};

/// A scheduling policy, for one pass.
///
/// The priority of a job is the sum of both parts; higher goes first, then the lower job id. A pass
/// asks only for the next job of each [`model::scheduling::class::JobClass`], whose jobs start in
/// the order of their submission.
pub trait PriorityPolicy {
    /// The part of the priority that does not change during the pass.
    fn job_priority(&self, job: PendingJob<'_>) -> f64;

    /// The part that all jobs of a user in a project have in common. A placement may lower it.
    fn association_priority(&self, _owner: &UserName, _project: &str) -> f64 {
        0.0
    }

    /// Called for each task that the pass places.
    fn record_placement(&mut self, _job: &Job, _resources: &Resources) {}
}

/// First in, first out, except that jobs with a higher nice value come later.
pub struct Fifo;

impl PriorityPolicy for Fifo {
    fn job_priority(&self, job: PendingJob<'_>) -> f64 {
        0.0 - f64::from(job.summary.nice)
    }
}

/// The policy that the cluster is set to. For a program, that is its fallback.
pub(crate) fn configured<'a>(
    state: &'a State,
    classes: &'a ClassCache,
    capacity: Resources,
    now: Timestamp,
) -> Box<dyn PriorityPolicy + 'a> {
    match state.policy().scheduler.kind {
        PolicyKind::Fifo => Box::new(Fifo),
        PolicyKind::FairshareOriginal => Box::new(OriginalFairShare::for_jobs(
            state,
            now,
            classes.first_jobs(),
        )),
        PolicyKind::Multifactor | PolicyKind::Exec(_) => {
            let shares = FairShare::new(state, now, capacity, classes.associations());
            Box::new(Multifactor::with_shares(state, now, shares))
        }
    }
}

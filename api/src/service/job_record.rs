//! A job with its attempts, active or finished.

use api_types::job::Job;
use model::account::UserName;
use model::job::FinishedJob;
use model::{JobId, NodeId, State, Timestamp};

use super::caller::Caller;
use super::convert::job::View;
use super::error::Error;
use super::{Snapshot, convert};

/// A job that the caller may see.
pub(super) enum JobRecord {
    Active(Box<model::job::Job>),
    Finished(Box<FinishedJob>),
}

/// An attempt of a job. Until its start is reported, the node may not know the attempt.
pub(super) struct AttemptInfo {
    pub(super) number: u32,
    pub(super) node: NodeId,
    pub(super) started: bool,
    pub(super) finished: bool,
}

impl Caller {
    /// Finds an active or finished job. Jobs that the caller may not see are reported as not found.
    pub(super) async fn find_job(
        &self,
        snapshot: &Snapshot,
        id: JobId,
    ) -> Result<JobRecord, Error> {
        let (state, not_found) = (&snapshot.data, || self.job_not_found(id));
        if let Some(job) = state.job(id) {
            let is_visible =
                self.can_view_job(state, &job.owner, &job.spec.project, job.submitted_at);
            let record = is_visible.then(|| JobRecord::Active(Box::new(job.clone())));
            return record.ok_or_else(not_found);
        }
        if !state.was_issued(id) {
            return Err(not_found());
        }
        match self.service.store().finished_job(id).await? {
            Some(job) if self.can_view_finished(state, &job) => {
                Ok(JobRecord::Finished(Box::new(job)))
            }
            Some(_) | None => Err(not_found()),
        }
    }
}

impl JobRecord {
    pub(super) fn owner(&self) -> &UserName {
        match self {
            JobRecord::Active(job) => &job.owner,
            JobRecord::Finished(job) => &job.owner,
        }
    }

    /// Converts the job with all its fields.
    pub(super) fn to_api(&self, state: &State, now: Timestamp) -> Job {
        match self {
            JobRecord::Active(job) => convert::job::from_active(state, job, now, View::Full),
            JobRecord::Finished(job) => convert::job::from_finished(job, View::Full),
        }
    }

    /// Finds an attempt by number. Without one, the last attempt, or `None` if there is none yet.
    pub(super) fn attempt(&self, number: Option<u32>) -> Result<Option<AttemptInfo>, Error> {
        let (id, past, current) = match self {
            JobRecord::Active(job) => (job.id, &job.finished_attempts, job.attempt()),
            JobRecord::Finished(job) => (job.id, &job.attempts, None),
        };
        let past = past.iter().map(|result| AttemptInfo {
            number: result.number,
            node: result.node,
            started: result.started.is_some(),
            finished: true,
        });
        let current = current.map(|attempt| AttemptInfo {
            number: attempt.number,
            node: attempt.node,
            started: attempt.started().is_some(),
            finished: false,
        });
        let mut attempts = past.chain(current);
        let Some(number) = number else {
            return Ok(attempts.last());
        };
        let attempt = attempts.find(|attempt| attempt.number == number);
        attempt.map(Some).ok_or_else(|| {
            let id = id.task().attempt(number);
            Error::not_found(format!("attempt {id}")).with_field("attempt")
        })
    }
}

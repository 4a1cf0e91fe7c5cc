//! Jobs and tasks whose records the retention policy has removed from the history.

use model::history::PurgedJob;
use model::jobs::array::Array;
use model::jobs::attempt::Outcome;
use model::{JobId, State, TaskId};

use super::caller::Caller;
use super::convert;
use super::error::{Code, Error};

/// The message of a task whose attempts may have been purged.
pub(super) const TASK_MESSAGE: &str = "any attempts have been purged from the history";

const HINT: &str = "the cluster keeps history up to an age and a size: `goctl admin policy show`";

impl Caller {
    /// Finds what remains of a purged job; `None` if the caller may not see it.
    pub(super) async fn find_purged(
        &self,
        state: &State,
        id: JobId,
    ) -> Result<Option<PurgedJob>, Error> {
        if !state.was_issued(id) || state.job(id).is_some() {
            return Ok(None);
        }
        let job = self.service.store().purged_job(id).await?;
        Ok(job.filter(|job| self.can_view_job(state, &job.owner, &job.project, job.submitted_at)))
    }

    /// True if the caller may see a job, purged or not.
    pub(super) async fn is_visible(&self, state: &State, id: JobId) -> Result<bool, Error> {
        Ok(self.find_stored(state, id).await?.is_some()
            || self.find_purged(state, id).await?.is_some())
    }
}

/// False if the outcome of a finished task says that it never had an attempt.
pub(super) fn may_have_run(array: &Array, index: u32) -> bool {
    let outcome = array.outcome_of(index);
    !matches!(outcome, Outcome::DependencyFailed | Outcome::QuotaExceeded)
}

/// The error for a request that needs the record of a purged job.
pub(super) fn job_error(job: &PurgedJob) -> Error {
    let (id, outcome, at) = (job.id, job.outcome.as_str(), convert::time(job.finished_at));
    let detail =
        format!("job {id} has been purged from the history; it ended as {outcome} at {at}");
    Error::new(Code::Purged, detail, HINT)
}

/// The error for a request that needs an attempt of a purged task.
pub(super) fn task_error(id: TaskId) -> Error {
    Error::new(Code::Purged, format!("task {id}: {TASK_MESSAGE}"), HINT)
}

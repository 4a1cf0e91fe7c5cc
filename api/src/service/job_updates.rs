//! Hold, change, suspend, resume and requeue jobs.

use api_types::jobs::update::{
    ControlRequest, UpdateRequest, UpdateResponse, UpdateResult, UpdatedJob,
};
use model::command::{self, Command, ControlAction, ControlJobs, Reply, UpdateJobs};
use model::limits::TAGS_MAX;
use model::{JobId, Millis};

use super::caller::Caller;
use super::convert::array::INDICES_HINT;
use super::convert::request::{NICE_MAX, api_field, nice};
use super::error::Error;
use super::jobs::job_ids;

impl Caller {
    /// Holds, releases or changes jobs.
    pub(crate) async fn update_jobs(
        &self,
        request: UpdateRequest,
    ) -> Result<UpdateResponse, Error> {
        if request
            .tags
            .as_ref()
            .is_some_and(|tags| tags.len() > TAGS_MAX)
        {
            return Err(Error::invalid(
                "tags",
                format!("at most {TAGS_MAX}"),
                "use fewer tags",
            ));
        }
        let invalid_nice = || {
            let hint = "use a number in this range: priorities can only be lowered";
            Error::invalid("nice", format!("must be 0 to {NICE_MAX}"), hint)
        };
        let nice = request
            .nice
            .map(|value| nice(Some(value)).ok_or_else(invalid_nice));
        let update = UpdateJobs {
            jobs: job_ids(request.ids)?,
            by: self.name().clone(),
            hold: request.hold,
            max_running: request.max_running,
            time_limit: request.time_limit_seconds.map(Millis::seconds),
            nice: nice.transpose()?,
            queue: request.queue,
            tags: request.tags,
        };
        if let Some(error) = update.field_error() {
            return Err(Error::invalid(
                api_field(&error.field),
                error.message,
                error.hint,
            ));
        }
        self.propose_update(Command::UpdateJobs(update)).await
    }

    /// Suspends, resumes or requeues jobs or some of their tasks.
    pub(crate) async fn control_jobs(
        &self,
        action: ControlAction,
        request: ControlRequest,
    ) -> Result<UpdateResponse, Error> {
        let tasks = request.tasks.as_deref().map(str::parse).transpose();
        let command = Command::ControlJobs(ControlJobs {
            jobs: job_ids(request.ids)?,
            tasks: tasks.map_err(|text: String| Error::invalid("tasks", text, INDICES_HINT))?,
            by: self.name().clone(),
            action,
        });
        self.propose_update(command).await
    }

    async fn propose_update(&self, command: Command) -> Result<UpdateResponse, Error> {
        let applied = self.propose(command).await?;
        let results = match applied.reply {
            Reply::Updated(results) => results.into_iter(),
            Reply::Rejected(rejection) => return Err(rejection.into()),
            _ => return Err(Error::internal("unexpected reply type")),
        };
        self.service.wait_applied(applied.index).await;
        let items = results
            .map(|(id, result)| updated_job(id, result))
            .collect();
        Ok(UpdateResponse { items })
    }
}

fn updated_job(id: JobId, result: command::UpdateResult) -> UpdatedJob {
    let (result, message) = match result {
        command::UpdateResult::Updated => (UpdateResult::Updated, None),
        command::UpdateResult::NotFound => (UpdateResult::NotFound, None),
        command::UpdateResult::NotPending => (UpdateResult::NotPending, None),
        command::UpdateResult::NotArray => (UpdateResult::NotArray, None),
        command::UpdateResult::HeldByOther => (UpdateResult::HeldByOther, None),
        command::UpdateResult::NotRunning => (UpdateResult::NotRunning, None),
        command::UpdateResult::Denied(reason) => (UpdateResult::Denied, Some(reason)),
    };
    UpdatedJob {
        id: id.0,
        result,
        message,
    }
}

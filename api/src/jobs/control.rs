//! Cancel, hold, change, suspend, resume and requeue jobs.

use std::collections::BTreeSet;

use api_types::jobs::Job;
use api_types::jobs::request::{
    BatchCancelRequest, CancelRequest, CancelResponse, CancelResult, CancelledJob,
};
use api_types::jobs::update::{
    ControlRequest, UpdateRequest, UpdateResponse, UpdateResult, UpdatedJob,
};
use model::Credential;
use model::command::{
    self, CancelJobs, Command, ControlAction, ControlJobs, MarkJobLost, Reply, UpdateJobs,
};
use model::jobs::index_set::IndexSet;
use model::limits::{GRACE_PERIOD_MAX, SELECTED_JOBS_MAX, TAGS_MAX};
use model::{JobId, JobRef, Millis};

use super::record::task_not_found;
use super::request::{INDICES_HINT, NICE_MAX, api_field, nice};
use crate::convert;
use crate::front_end::extract::{JobIdPath, Json, OptionalJson};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Cancel a job or some of its tasks.
///
/// Cancelling a job that has already finished is not an error, and changes nothing.
#[utoipa::path(
    post, path = "/jobs/{id}/cancel", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    request_body = CancelRequest,
    responses((status = 200, body = CancelResponse)),
)]
pub(crate) async fn cancel_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    OptionalJson(request): OptionalJson<CancelRequest>,
) -> Result<Json<CancelResponse>, Error> {
    Ok(Json(caller.cancel_job(id, request).await?))
}

/// Cancel several jobs.
#[utoipa::path(
    post, path = "/jobs:cancel", tag = "jobs", request_body = BatchCancelRequest,
    responses((status = 200, body = CancelResponse)),
)]
pub(crate) async fn cancel_jobs(
    caller: Caller,
    Json(request): Json<BatchCancelRequest>,
) -> Result<Json<CancelResponse>, Error> {
    Ok(Json(caller.cancel_jobs(request).await?))
}

/// Hold, release or change active jobs.
#[utoipa::path(
    post, path = "/jobs:update", tag = "jobs", request_body = UpdateRequest,
    responses((status = 200, body = UpdateResponse)),
)]
pub(crate) async fn update_jobs(
    caller: Caller,
    Json(request): Json<UpdateRequest>,
) -> Result<Json<UpdateResponse>, Error> {
    Ok(Json(caller.update_jobs(request).await?))
}

/// Suspend running jobs or tasks.
///
/// They become `suspended` once their nodes have frozen them. If that fails, they keep running and
/// their `message` says why.
#[utoipa::path(
    post, path = "/jobs:suspend", tag = "jobs", request_body = ControlRequest,
    responses((status = 200, body = UpdateResponse)),
)]
pub(crate) async fn suspend_jobs(
    caller: Caller,
    Json(request): Json<ControlRequest>,
) -> Result<Json<UpdateResponse>, Error> {
    Ok(Json(
        caller.control_jobs(ControlAction::Suspend, request).await?,
    ))
}

/// Resume suspended jobs or tasks.
///
/// They stay `suspended` until their CPUs are free.
#[utoipa::path(
    post, path = "/jobs:resume", tag = "jobs", request_body = ControlRequest,
    responses((status = 200, body = UpdateResponse)),
)]
pub(crate) async fn resume_jobs(
    caller: Caller,
    Json(request): Json<ControlRequest>,
) -> Result<Json<UpdateResponse>, Error> {
    Ok(Json(
        caller.control_jobs(ControlAction::Resume, request).await?,
    ))
}

/// Stop running jobs or tasks, and run them again from the beginning.
///
/// Not idempotent: a repeated request may stop the next attempt.
#[utoipa::path(
    post, path = "/jobs:requeue", tag = "jobs", request_body = ControlRequest,
    responses((status = 200, body = UpdateResponse)),
)]
pub(crate) async fn requeue_jobs(
    caller: Caller,
    Json(request): Json<ControlRequest>,
) -> Result<Json<UpdateResponse>, Error> {
    Ok(Json(
        caller.control_jobs(ControlAction::Requeue, request).await?,
    ))
}

/// Mark a job on a lost node as lost. Only do this if the job certainly no longer runs.
///
/// The job is requeued if it allows that, else it fails. For operators.
#[utoipa::path(
    post, path = "/jobs/{id}/mark-lost", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Job)),
)]
pub(crate) async fn mark_job_lost(
    caller: Caller,
    JobIdPath(job): JobIdPath,
) -> Result<Json<Job>, Error> {
    let by = caller.name().clone();
    caller
        .apply_and_read(Command::MarkJobLost(MarkJobLost { job, by }))
        .await?;
    let snapshot = caller.service.local_snapshot();
    let record = caller.find_job(&snapshot, job).await?;
    Ok(Json(record.to_api(&snapshot.data, caller.service.now())))
}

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
        let caller = match self.credential {
            Credential::Attempt(own) => Some(own.attempt.task),
            _ => None,
        };
        let command = Command::ControlJobs(ControlJobs {
            jobs: job_ids(request.ids)?,
            tasks: tasks.map_err(|text: String| Error::invalid("tasks", text, INDICES_HINT))?,
            by: self.name().clone(),
            action,
            caller,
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

    /// Cancels a job or some of its tasks.
    pub(crate) async fn cancel_job(
        &self,
        id: JobRef,
        request: CancelRequest,
    ) -> Result<CancelResponse, Error> {
        let invalid = |message: String| Error::invalid("tasks", message, INDICES_HINT);
        let tasks = match (id.task, request.tasks) {
            (index, None) => index.map(IndexSet::from),
            (None, Some(text)) => Some(text.parse().map_err(invalid)?),
            (Some(_), Some(_)) => return Err(invalid("requires the ID of a whole job".into())),
        };
        let not_found = match &tasks {
            Some(tasks) => task_not_found(format!("{:.40} of job {}", tasks.to_string(), id.job)),
            None => self.job_not_found(id.job),
        };
        let request = BatchCancelRequest {
            ids: vec![id.job.0],
            reason: request.reason,
            grace_period_seconds: request.grace_period_seconds,
            signal: request.signal,
        };
        let response = self.cancel(request, tasks).await?;
        let mut items = response.items.iter();
        if items.all(|item| item.result == CancelResult::NotFound) {
            return Err(not_found);
        }
        Ok(response)
    }

    /// Cancels several jobs.
    pub(crate) async fn cancel_jobs(
        &self,
        request: BatchCancelRequest,
    ) -> Result<CancelResponse, Error> {
        self.cancel(request, None).await
    }

    async fn cancel(
        &self,
        request: BatchCancelRequest,
        tasks: Option<IndexSet>,
    ) -> Result<CancelResponse, Error> {
        let jobs = job_ids(request.ids)?;
        let indices = tasks.as_ref().map(IndexSet::to_string);
        let grace = request.grace_period_seconds.map(Millis::seconds);
        if grace.is_some_and(|grace| grace > GRACE_PERIOD_MAX) {
            let message = format!("at most {} seconds", GRACE_PERIOD_MAX.0 / 1000);
            let hint = "use a shorter time between SIGTERM and SIGKILL";
            return Err(Error::invalid("grace_period_seconds", message, hint));
        }
        let signal = request.signal.as_deref().map(str::parse).transpose();
        let signal =
            signal.map_err(|text: String| Error::invalid("signal", text, "omit it for TERM"))?;
        let command = Command::CancelJobs(CancelJobs {
            jobs,
            tasks,
            by: self.name().clone(),
            reason: convert::checked_reason(request.reason.unwrap_or_default())?,
            grace,
            signal: signal.unwrap_or_default(),
        });
        let applied = self.propose(command).await?;
        let results = match applied.reply {
            Reply::Cancelled(results) => results,
            Reply::Rejected(rejection) => return Err(rejection.into()),
            Reply::Done
            | Reply::Submitted { .. }
            | Reply::Planned { .. }
            | Reply::Joined(_)
            | Reply::Expired(_)
            | Reply::Updated(_) => return Err(Error::internal("unexpected reply type")),
        };
        let is_applied = self.service.wait_applied(applied.index).await;
        let state = self.service.state();
        let mut items = Vec::with_capacity(results.len());
        for (id, mut result) in results {
            // The state machine does not know the owners of finished jobs; they are only on disk.
            if result == CancelResult::AlreadyFinished && !self.can_view_all() {
                // An unreadable history must not fail the request: its other jobs are cancelled.
                let is_visible = is_applied && self.is_visible(&state, id).await.unwrap_or(false);
                if !is_visible {
                    result = CancelResult::NotFound;
                }
            }
            items.push(CancelledJob {
                id: id.0,
                tasks: indices.clone(),
                result,
            });
        }
        Ok(CancelResponse { items })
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

/// Checks the length of a list of jobs, and removes duplicates: each would cost as much again.
fn job_ids(ids: Vec<u64>) -> Result<Vec<JobId>, Error> {
    if ids.is_empty() || ids.len() > SELECTED_JOBS_MAX {
        let message = format!("{} jobs; must be 1 to {SELECTED_JOBS_MAX}", ids.len());
        let hint = "split the list into several requests";
        return Err(Error::invalid("ids", message, hint));
    }
    let mut seen = BTreeSet::new();
    Ok(ids
        .into_iter()
        .filter(|id| seen.insert(*id))
        .map(JobId)
        .collect())
}

//! Jobs: list, submit, show, cancel and wait for them.

use api_types::header::IDEMPOTENCY_KEY;
use api_types::history::import::{ImportRequest, ImportResponse};
use api_types::jobs::request::{
    BatchCancelRequest, BatchSubmitRequest, BatchSubmitResponse, CancelRequest, CancelResponse,
    JobRequest, SubmitResponse,
};
use api_types::jobs::update::{ControlRequest, UpdateRequest, UpdateResponse};
use api_types::jobs::{Job, JobPage, LiveUsage};
use api_types::query::{JobQuery, ReadQuery, WaitQuery};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::command::ControlAction;

use crate::front_end::extract::{JobIdPath, Json, OptionalJson, Query};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List jobs: active jobs, newest first, then on request finished jobs, the last to end first.
#[utoipa::path(
    get, path = "/jobs", tag = "jobs", params(JobQuery),
    responses((status = 200, body = JobPage, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn list_jobs(
    caller: Caller,
    Query(query): Query<JobQuery>,
) -> Result<Snapshot<JobPage>, Error> {
    caller.list_jobs(query).await
}

/// Submit a job.
///
/// Responds once the job is on disk on a quorum of the heads. Retries with the same
/// `Idempotency-Key` and the same body return the same job for 24 hours, with status 200.
#[utoipa::path(
    post, path = "/jobs", tag = "jobs",
    params(
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes"),
        ("GoDocker-Follow" = Option<String>, Header,
            description = "With any value: submit only if the token may also read the job"),
    ),
    request_body = JobRequest,
    responses(
        (status = 201, body = SubmitResponse, headers(("Location" = String))),
        (status = 200, body = SubmitResponse, description = "The key was used before"),
    ),
)]
pub(crate) async fn submit_job(
    caller: Caller,
    headers: HeaderMap,
    Json(request): Json<JobRequest>,
) -> Result<Response, Error> {
    let key = idempotency_key(&headers);
    if headers.contains_key(api_types::header::FOLLOW) {
        caller.require_reading()?;
    }
    let submitted = caller.submit_job(key, request).await?;
    let (id, replayed) = (submitted.id, submitted.replayed);
    Ok(submission(id, replayed, axum::Json(submitted)))
}

/// Add finished jobs of another scheduler to the history.
///
/// Invalid jobs are left out, and a job is never added twice. Imported jobs count in usage reports,
/// but not against quotas or in fair share.
#[utoipa::path(
    post, path = "/jobs:import", tag = "jobs", request_body = ImportRequest,
    responses((status = 200, body = ImportResponse)),
)]
pub(crate) async fn import_jobs(
    caller: Caller,
    Json(request): Json<ImportRequest, BATCH_BYTES_MAX>,
) -> Result<axum::Json<ImportResponse>, Error> {
    Ok(axum::Json(caller.import_jobs(request).await?))
}

/// Submit several jobs: all or none.
///
/// The jobs get consecutive IDs, in the given order.
#[utoipa::path(
    post, path = "/jobs:batch", tag = "jobs",
    params(("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes")),
    request_body = BatchSubmitRequest,
    responses(
        (status = 201, body = BatchSubmitResponse, headers(("Location" = String))),
        (status = 200, body = BatchSubmitResponse, description = "The key was used before"),
    ),
)]
pub(crate) async fn submit_batch(
    caller: Caller,
    headers: HeaderMap,
    Json(batch): Json<BatchSubmitRequest, BATCH_BYTES_MAX>,
) -> Result<Response, Error> {
    let key = idempotency_key(&headers);
    let submitted = caller.submit_batch(key, batch).await?;
    let (first, replayed) = (submitted.first, submitted.replayed);
    Ok(submission(first, replayed, axum::Json(submitted)))
}

fn idempotency_key(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(IDEMPOTENCY_KEY)?;
    Some(value.to_str().unwrap_or_default().into())
}

/// 201 with the location of the first job, or 200 if the idempotency key was used before.
fn submission(first: u64, replayed: bool, body: impl IntoResponse) -> Response {
    let status = if replayed {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let location = format!("{}/jobs/{first}", api_types::PREFIX);
    (status, [(header::LOCATION, location)], body).into_response()
}

/// Show a job or a task.
///
/// This is a linearizable read: it reflects all earlier changes. Without a quorum, the response
/// comes from the local state of this head, and `GoDocker-Stale` is `true`.
#[utoipa::path(
    get, path = "/jobs/{id}", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), ReadQuery),
    responses((status = 200, body = Job, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn show_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<ReadQuery>,
) -> Result<Snapshot<Job>, Error> {
    caller.show_job(id, query).await
}

/// Wait until a job has finished.
///
/// Responds when the job has finished, or after `timeout` seconds with its current state.
#[utoipa::path(
    get, path = "/jobs/{id}/wait", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), WaitQuery),
    responses((status = 200, body = Job, headers(("GoDocker-Index" = u64)))),
)]
pub(crate) async fn wait_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<WaitQuery>,
) -> Result<Snapshot<Job>, Error> {
    caller.wait_job(id, query).await
}

/// Show the resources that a job uses now, or used in its last attempt.
#[utoipa::path(
    get, path = "/jobs/{id}/usage", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = LiveUsage)),
)]
pub(crate) async fn job_usage(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<axum::Json<LiveUsage>, Error> {
    Ok(axum::Json(caller.job_usage(id).await?))
}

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
) -> Result<axum::Json<CancelResponse>, Error> {
    Ok(axum::Json(caller.cancel_job(id, request).await?))
}

/// Cancel several jobs.
#[utoipa::path(
    post, path = "/jobs:cancel", tag = "jobs", request_body = BatchCancelRequest,
    responses((status = 200, body = CancelResponse)),
)]
pub(crate) async fn cancel_jobs(
    caller: Caller,
    Json(request): Json<BatchCancelRequest>,
) -> Result<axum::Json<CancelResponse>, Error> {
    Ok(axum::Json(caller.cancel_jobs(request).await?))
}

/// Hold, release or change active jobs.
#[utoipa::path(
    post, path = "/jobs:update", tag = "jobs", request_body = UpdateRequest,
    responses((status = 200, body = UpdateResponse)),
)]
pub(crate) async fn update_jobs(
    caller: Caller,
    Json(request): Json<UpdateRequest>,
) -> Result<axum::Json<UpdateResponse>, Error> {
    Ok(axum::Json(caller.update_jobs(request).await?))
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
) -> Result<axum::Json<UpdateResponse>, Error> {
    Ok(axum::Json(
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
) -> Result<axum::Json<UpdateResponse>, Error> {
    Ok(axum::Json(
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
) -> Result<axum::Json<UpdateResponse>, Error> {
    Ok(axum::Json(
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
) -> Result<axum::Json<Job>, Error> {
    Ok(axum::Json(caller.mark_job_lost(job).await?))
}

//! Explanations of the scheduler: why a job is pending, its priority, and fair share.

use api_types::jobs::request::JobRequest;
use api_types::scheduling::priority::{FairShareQuery, FairShareReport, Priority};
use api_types::scheduling::why::Explanation;

use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Explain why a job or a task is pending, and estimate its start.
///
/// This simulates the scheduler and has a rate limit. To wait for a job, use `/jobs/{id}/wait`.
#[utoipa::path(
    get, path = "/jobs/{id}/why", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Explanation, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn explain_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Snapshot<Explanation>, Error> {
    caller.explain_job(id).await
}

/// Explain a job as if it were submitted now, without submitting it.
///
/// A job that would be rejected gets the same error as from `POST /jobs`. The rate limit is that of
/// `/jobs/{id}/why`.
#[utoipa::path(
    post, path = "/jobs:check", tag = "jobs",
    request_body = JobRequest,
    responses((status = 200, body = Explanation, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn check_job(
    caller: Caller,
    Json(request): Json<JobRequest>,
) -> Result<Snapshot<Explanation>, Error> {
    caller.check_job(request).await
}

/// Show the priority of an unfinished job, and its factors.
#[utoipa::path(
    get, path = "/jobs/{id}/priority", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Priority, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn job_priority(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Snapshot<Priority>, Error> {
    caller.job_priority(id).await
}

/// Show the fair share of projects and their users.
///
/// Users see their own rows and the totals of their projects, project managers also the users of
/// their projects, operators everything.
#[utoipa::path(
    get, path = "/fairshare", tag = "usage", params(FairShareQuery),
    responses((status = 200, body = FairShareReport)),
)]
pub(crate) async fn fair_share(
    caller: Caller,
    Query(query): Query<FairShareQuery>,
) -> Result<axum::Json<FairShareReport>, Error> {
    Ok(axum::Json(caller.fair_share(query).await?))
}

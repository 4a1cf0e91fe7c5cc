//! Progress and summary of jobs.

use api_types::files::results::{Progress, Summary};

use crate::front_end::extract::JobIdPath;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the progress that a job has written to the file `$GO_PROGRESS`.
///
/// It is read from the node of the current or last attempt.
#[utoipa::path(
    get, path = "/jobs/{id}/progress", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Progress)),
)]
pub(crate) async fn job_progress(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<axum::Json<Progress>, Error> {
    Ok(axum::Json(caller.job_progress(id).await?))
}

/// Show the summary that a job has written to the file `$GO_SUMMARY`.
///
/// It is read from the node of the current or last attempt.
#[utoipa::path(
    get, path = "/jobs/{id}/summary", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Summary)),
)]
pub(crate) async fn job_summary(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<axum::Json<Summary>, Error> {
    Ok(axum::Json(caller.job_summary(id).await?))
}

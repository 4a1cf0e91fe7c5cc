//! Job logs: stdout and stderr of an attempt.

use api_types::header::{LOG_ATTEMPT, LOG_OFFSET};
use api_types::query::LogQuery;
use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use crate::front_end::extract::{JobIdPath, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Read the stdout or stderr of a job.
///
/// The response contains the exact bytes that the job wrote. `GoDocker-Log-Offset` is the offset of
/// the first byte: to resume an interrupted response, add the number of bytes received. If the job
/// has not started, the response is empty. With `follow`, the server first waits up to one minute
/// for the start; if the response is still empty, repeat the request.
#[utoipa::path(
    get, path = "/jobs/{id}/logs", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), LogQuery),
    responses((status = 200, body = Vec<u8>, content_type = "application/octet-stream", headers(
        ("GoDocker-Log-Offset" = u64), ("GoDocker-Log-Attempt" = String),
    ))),
)]
pub(crate) async fn job_logs(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<LogQuery>,
) -> Result<Response, Error> {
    let log = caller.job_log(id, query).await?;
    let body = log.content.map_or_else(Body::empty, Body::from_stream);
    let mut response = body.into_response();
    let headers = response.headers_mut();
    let media_type = HeaderValue::from_static("application/octet-stream");
    headers.insert(header::CONTENT_TYPE, media_type);
    headers.insert(LOG_OFFSET, HeaderValue::from(log.offset));
    if let Some(attempt) = log.attempt
        && let Ok(attempt) = HeaderValue::from_str(&attempt.to_string())
    {
        headers.insert(LOG_ATTEMPT, attempt);
    }
    Ok(response)
}

//! Job files: list, download, upload and remove them.

pub(crate) mod download;
mod range;

use api_types::files::{FileListQuery, FilePage, FileQuery, FileWriteResponse};
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::denied_requests::AlreadyAudited;
use crate::front_end::error::ApiError;
use crate::front_end::extract::{JobIdPath, Query};
use crate::request_body::content_length;
use crate::service::audit::{ABORTED, Outcome, PendingEvent};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the files of a job.
///
/// The directory of an attempt contains its output (`stdout.log`, `stderr.log`), a summary
/// (`summary.json`, once it has finished), and `work`, which the job sees as `/mnt/go-docker`.
/// Symbolic links are listed but not followed: `god.log` and `god.err` lead to the
/// first two files.
#[utoipa::path(
    get, path = "/jobs/{id}/files", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), FileListQuery),
    responses((status = 200, body = FilePage)),
)]
pub(crate) async fn list_files(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<FileListQuery>,
) -> Result<axum::Json<FilePage>, Error> {
    Ok(axum::Json(caller.list_files(id, query).await?))
}

/// Upload a file to the directory of a job.
///
/// The file is written with the permissions of the job's user, below `work`, while the job runs or
/// after it has finished. It replaces an existing file atomically; missing directories are created.
/// Later attempts of the job have their own directory, without the file. Files count against the
/// disk quotas of the user and the project.
#[utoipa::path(
    put, path = "/jobs/{id}/files/content", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), FileQuery),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 200, body = FileWriteResponse)),
)]
pub(crate) async fn put_file(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<FileQuery>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let event = caller.start_event(&query.path);
    let (size, content) = (content_length(&headers), body.into_data_stream());
    let result = caller.write_file(id, query, size, content).await;
    record_response(event, result.map(axum::Json))
}

/// Remove a file or directory of a job.
///
/// Directories are removed with their content. Requires the permissions of the job's user.
#[utoipa::path(
    delete, path = "/jobs/{id}/files/content", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), FileQuery),
    responses((status = 204, description = "The file was removed")),
)]
pub(crate) async fn remove_file(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<FileQuery>,
) -> Response {
    let event = caller.start_event(&query.path);
    let result = caller.remove_file(id, query).await;
    record_response(event, result.map(|()| StatusCode::NO_CONTENT))
}

/// Converts the result of a request that changes job files to a response, and records the event.
fn record_response(event: PendingEvent, result: Result<impl IntoResponse, Error>) -> Response {
    let result = result.map_err(ApiError::from);
    event.finish(match &result {
        Ok(_) => Outcome::Done,
        Err(error) => outcome_of(error.status()),
    });
    let mut response = result.into_response();
    response.extensions_mut().insert(AlreadyAudited);
    response
}

/// The audit result for an error response.
fn outcome_of(status: StatusCode) -> Outcome {
    match status {
        StatusCode::BAD_REQUEST | StatusCode::REQUEST_TIMEOUT => Outcome::Failed(ABORTED.into()),
        status if status.is_server_error() => Outcome::Failed(status.as_str().into()),
        status => Outcome::Denied(status.as_str().into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_depends_on_the_status() {
        let denied = |reason: &str| Outcome::Denied(reason.into());
        let failed = |reason: &str| Outcome::Failed(reason.into());
        let cases = [
            (StatusCode::FORBIDDEN, denied("403")),
            (StatusCode::NOT_FOUND, denied("404")),
            (StatusCode::PAYLOAD_TOO_LARGE, denied("413")),
            (StatusCode::BAD_REQUEST, failed(ABORTED)),
            (StatusCode::REQUEST_TIMEOUT, failed(ABORTED)),
            (StatusCode::BAD_GATEWAY, failed("502")),
        ];
        for (status, expected) in cases {
            assert_eq!(outcome_of(status), expected, "{status}");
        }
    }
}

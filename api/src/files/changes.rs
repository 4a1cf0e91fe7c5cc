//! Writes and removes files in the job directory. Only for the owner of the job.
//!
//! These changes are not commands, so front ends record them in the audit log: see
//! [`crate::history::audit::PendingEvent`].

use std::fmt::Display;
use std::time::Duration;

use api_types::files::storage::FileRemovalQuery;
use api_types::files::{FileQuery, FileWriteResponse};
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use model::command::{ChangeResults, ResultsChange};
use model::files::disk_usage::RemainingQuota;
use model::projects::quota::QuotaSubject;
use model::since;
use model::{Command, JobRef};
use results::keep::Consent;
use tokio::time::{Instant, timeout};

use super::{Access, FileTarget, node_error};
use crate::backend::BackendError;
use crate::backend::files::FileError;
use crate::denied_requests::AlreadyAudited;
use crate::front_end::error::ApiError;
use crate::front_end::extract::{JobIdPath, Query};
use crate::history::audit::{ABORTED, PendingEvent};
use crate::history::audit_buffer::Outcome;
use crate::limits::{BODY_CHUNK_TIMEOUT, UPLOAD_BYTES_MAX, UPLOAD_RATE_MIN};
use crate::request_limits::content_length;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Maximum size of a file.
struct FileLimit {
    bytes: u64,
    /// The disk quota that limits the size, if it is less than [`UPLOAD_BYTES_MAX`].
    quota: Option<QuotaSubject>,
}

/// A file, with the number of bytes received and the time spent waiting for them. Time in which
/// the node accepts no data does not count.
struct IncomingFile<S> {
    limit: FileLimit,
    chunks: S,
    bytes: u64,
    waited: Duration,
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
    let size = content_length(&headers);
    let content = body.into_data_stream();
    let result = write_file(&caller, id, query, size, content).await;
    record_response(event, result.map(axum::Json))
}

/// Remove a file or directory of a job.
///
/// Directories are removed with their content, and `work` of a finished attempt is emptied.
/// Requires the permissions of the job's user. The status is 409 if the path is kept, and would
/// stay readable; or if a copy, an unfinished job or a correction needs it.
#[utoipa::path(
    delete, path = "/jobs/{id}/files/content", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), FileRemovalQuery),
    responses((status = 204, description = "The file was removed")),
)]
pub(crate) async fn remove_file(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<FileRemovalQuery>,
) -> Response {
    let event = caller.start_event(&query.path);
    let result = caller.remove_file(id, query).await;
    record_response(event, result.map(|()| StatusCode::NO_CONTENT))
}

impl Caller {
    /// Lets receipts and exact reruns know that results are no longer as their job has left them.
    async fn record_edit(&self, target: &FileTarget) -> Result<(), Error> {
        let (state, job) = (self.service.state(), target.file.attempt.task.job);
        let is_known = state
            .relatives_of(job)
            .is_some_and(|own| own.edited_before.as_ref() > own.consumers.last());
        // A study tells the tasks apart, and may have no new consumer between two edits.
        let names_task = state.has(since::STUDIES);
        if target.is_finished
            && target.file.path.starts_with("work")
            && (names_task || !is_known || state.heirs_of(job).next().is_some())
        {
            let change = ChangeResults {
                user: self.name().clone(),
                job,
                change: if names_task {
                    ResultsChange::EditTask(target.file.attempt.task.index)
                } else {
                    ResultsChange::Edit
                },
            };
            self.service
                .propose_internal(Command::ChangeResults(change.into()))
                .await?;
        }
        Ok(())
    }

    /// Removes a file, or a directory with its content. Requires the permissions of the job's user.
    pub(crate) async fn remove_file(
        &self,
        id: JobRef,
        query: FileRemovalQuery,
    ) -> Result<(), Error> {
        let consent = Consent {
            node_only: query.node_only == Some(true),
            lose_results: query.lose_results == Some(true),
        };
        let target = self
            .find_file(id, query.attempt, query.path, Access::Write)
            .await?;
        if target.is_finished {
            let results = &self.service.results;
            Box::pin(results.allow_removal(&target.file, target.is_last, consent))
                .await
                .map_err(|refusal| super::kept::refused(refusal, &target.file))?;
        }
        // A job may take or inherit what is left of it, now or later.
        self.record_edit(&target).await?;
        let result = self.service.backend().files().remove(target.file).await;
        result.map_err(|error| node_error(error, &target.node))?;
        drop(target.permits);
        Ok(())
    }
}

/// Writes a file below `work` with the permissions of the job's user. Replaces an existing file
/// atomically, and creates missing directories. `size` is the announced size of the content.
async fn write_file<E: Display + Send + 'static>(
    caller: &Caller,
    id: JobRef,
    query: FileQuery,
    size: Option<u64>,
    content: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
) -> Result<FileWriteResponse, Error> {
    if size.is_some_and(|bytes| bytes > UPLOAD_BYTES_MAX) {
        let hint = "put large data into a volume";
        let limit = usize::try_from(UPLOAD_BYTES_MAX).unwrap_or(usize::MAX);
        return Err(Error::too_large("the file", limit, hint));
    }
    let path = query.path.clone();
    let target = caller
        .find_file(id, query.attempt, query.path, Access::Write)
        .await?;
    let has_ended = caller.service.state().job(id.job).is_none();
    if has_ended {
        Box::pin(super::kept::check_replacement(caller, &target.file)).await?;
    }
    let attempt = target.file.attempt.to_string();
    let limit = FileLimit::new(&target.disk_quotas);
    if limit.bytes == 0 || size.is_some_and(|bytes| bytes > limit.bytes) {
        return Err(limit.exceeded().into());
    }
    caller.record_edit(&target).await?;
    let bytes_max = limit.bytes;
    let files = caller.service.backend().files();
    let content = Box::pin(limit_file(content, limit));
    // If this future is dropped, the node aborts the transfer and discards the partial file.
    let written = tokio::select! {
        written = files.write(target.file, bytes_max, target.disk_quotas, content) => written,
        error = caller.access_revoked(Some(id.job)) => Err(error),
    };
    let bytes = written.map_err(|error| node_error(error, &target.node))?;
    drop(target.permits);
    Ok(FileWriteResponse {
        attempt,
        path,
        bytes,
    })
}

impl FileLimit {
    fn new(quotas: &[RemainingQuota]) -> FileLimit {
        match quotas.iter().min_by_key(|quota| quota.bytes) {
            Some(quota) if quota.bytes.0 < UPLOAD_BYTES_MAX => FileLimit {
                bytes: quota.bytes.0,
                quota: Some(quota.subject.clone()),
            },
            Some(_) | None => FileLimit {
                bytes: UPLOAD_BYTES_MAX,
                quota: None,
            },
        }
    }

    fn exceeded(&self) -> BackendError {
        let bytes = self.bytes;
        match &self.quota {
            Some(subject) => {
                let message = format!("the disk quota of {subject} leaves {bytes} bytes");
                BackendError::File(FileError::NoSpace, message)
            }
            None => {
                let message = format!("the file is too large: at most {bytes} bytes");
                BackendError::File(FileError::TooLarge, message)
            }
        }
    }
}

/// Like [`limit_file`] for a volume, whose size is the concern of its file system.
pub(super) fn limit_rate(body: Body) -> crate::backend::files::Content {
    Box::pin(limit_file(
        body.into_data_stream(),
        FileLimit {
            bytes: u64::MAX,
            quota: None,
        },
    ))
}

/// Limits the size of a file, the pauses in it, and its average rate to at least
/// [`UPLOAD_RATE_MIN`].
fn limit_file<E: Display + Send + 'static>(
    content: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    limit: FileLimit,
) -> impl Stream<Item = Result<Bytes, BackendError>> + Send + 'static {
    let file = IncomingFile {
        limit,
        chunks: content,
        bytes: 0,
        waited: Duration::ZERO,
    };
    stream::unfold(Some(file), async |file| {
        let mut file = file?;
        let chunk = file.next().await?;
        let rest = chunk.is_ok().then_some(file);
        Some((chunk, rest))
    })
}

impl<S, E> IncomingFile<S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Display,
{
    async fn next(&mut self) -> Option<Result<Bytes, BackendError>> {
        let started = Instant::now();
        let time_limit = BODY_CHUNK_TIMEOUT + Duration::from_secs(self.bytes / UPLOAD_RATE_MIN);
        let wait = time_limit
            .saturating_sub(self.waited)
            .min(BODY_CHUNK_TIMEOUT);
        let result = timeout(wait, self.chunks.next()).await;
        self.waited += started.elapsed();
        Some(match result {
            Ok(Some(Ok(bytes))) => {
                self.bytes += bytes.len() as u64;
                if self.bytes > self.limit.bytes {
                    Err(self.limit.exceeded())
                } else {
                    Ok(bytes)
                }
            }
            Ok(Some(Err(error))) => {
                let message = format!("the request body was interrupted: {error}");
                Err(BackendError::File(FileError::Aborted, message))
            }
            Ok(None) => return None,
            Err(_elapsed) => {
                let bytes = self.bytes;
                let seconds = self.waited.as_secs();
                let message = format!("received only {bytes} bytes in {seconds} s");
                Err(BackendError::File(FileError::Timeout, message))
            }
        })
    }
}

/// Converts the result of a request that changes job files to a response, and records the event.
pub(super) fn record_response(
    event: PendingEvent,
    result: Result<impl IntoResponse, Error>,
) -> Response {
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

//! Job logs: stdout and stderr of an attempt.

use std::time::Duration;

use api_types::header::{LOG_ATTEMPT, LOG_OFFSET};
use api_types::query::LogQuery;
use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use model::files::record::log_name;
use model::users::{FileRoot, Role, Scope, UserName};
use model::{AttemptId, JobRef, NodeId};
use results::read::{Answer, Audience};
use tokio::time::Instant;

use super::source;
use super::stream::{JobStream, from_node};
use crate::backend::files::FileRef;
use crate::backend::{BackendError, LogRequest, LogResponse, LogStart, LogStream};
use crate::front_end::extract::{JobIdPath, Query};
use crate::limits::WAIT_SECONDS_MAX;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The output of a job.
#[derive(Default)]
pub(crate) struct JobLog {
    /// The attempt that wrote it. `None` if none has started yet.
    pub(crate) attempt: Option<AttemptId>,
    /// Offset of the first byte in `content`.
    pub(crate) offset: u64,
    /// The exact bytes that the job wrote. `None` if the attempt has not started.
    pub(crate) content: Option<JobStream>,
}

/// The attempt whose output is requested.
struct LogTarget {
    attempt: AttemptId,
    node: NodeId,
    owner: UserName,
    /// Otherwise it has finished, and may have run while its node could not report that.
    has_started: bool,
}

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

impl Caller {
    /// Reads the stdout or stderr of a job. With `follow`, first waits up to one minute for its
    /// start.
    pub(crate) async fn job_log(&self, id: JobRef, query: LogQuery) -> Result<JobLog, Error> {
        self.require(Scope::Read, Role::User)?;
        let stream = parse_stream(query.stream.as_deref())?;
        let position = match query.offset.unwrap_or(0) {
            offset @ ..0 => LogStart::BeforeEnd(offset.unsigned_abs()),
            offset @ 0.. => LogStart::Offset(offset.unsigned_abs()),
        };
        let follow = query.follow.unwrap_or(false);
        let permit = self.stream_permit()?;
        let target = self.find_log(id, query.attempt, follow).await?;
        let Some(LogTarget {
            attempt,
            node,
            owner,
            has_started,
        }) = target
        else {
            return Ok(JobLog::default());
        };
        let permits = (permit, self.node_permit(node)?);
        let request = LogRequest {
            requester: self.name().clone(),
            attempt,
            node,
            owner,
            stream,
            position,
            follow: follow && has_started,
        };
        let result = Box::pin(self.open_log(request)).await;
        if result.is_err() && !has_started {
            return Ok(JobLog {
                attempt: Some(attempt),
                ..JobLog::default()
            });
        }
        let LogResponse { offset, chunks } = match result {
            Err(error) if self.service.state().node(node).is_none() => {
                return Err(super::error_of_removed_node(error));
            }
            result => result?,
        };
        Ok(JobLog {
            attempt: Some(attempt),
            offset,
            content: Some(JobStream::new(chunks, self.clone(), id.job, permits)),
        })
    }

    async fn open_log(&self, request: LogRequest) -> Result<LogResponse, BackendError> {
        let file = FileRef {
            requester: request.requester.clone(),
            attempt: request.attempt,
            node: request.node,
            owner: request.owner.clone(),
            path: log_name(request.stream).into(),
            root: FileRoot::Attempt,
            is_published: false,
        };
        match self.service.results.open(&file, Audience::User).await? {
            Answer::Found(kept) => {
                let mut log = source::opened(kept).into_log(request.position);
                log.chunks = source::begun(log.chunks).await?;
                Ok(log)
            }
            Answer::AskNode(known) => {
                let opened = from_node(self.service.backend().open_log(request)).await;
                opened.map_err(|error| source::clearer(error, known))
            }
        }
    }

    /// Finds the requested attempt. Returns `None` if no attempt has started yet.
    async fn find_log(
        &self,
        id: JobRef,
        number: Option<u32>,
        follow: bool,
    ) -> Result<Option<LogTarget>, Error> {
        let deadline = Instant::now() + Duration::from_secs(WAIT_SECONDS_MAX.into());
        let mut snapshot = self.service.linearizable_snapshot().await?;
        loop {
            let record = self.find_results(&snapshot, id).await?;
            let attempt = record.attempt(number)?;
            if let Some(info) = attempt.filter(|info| info.started || info.finished) {
                return Ok(Some(LogTarget {
                    attempt: info.id,
                    node: info.node,
                    owner: record.owner().clone(),
                    has_started: info.started,
                }));
            }
            let done = record.is_finished() || Instant::now() >= deadline;
            if done || !follow {
                return Ok(None);
            }
            snapshot = self.service.next_snapshot(&snapshot, deadline).await?;
        }
    }
}

fn parse_stream(text: Option<&str>) -> Result<LogStream, Error> {
    match text {
        None | Some("stdout") => Ok(LogStream::Stdout),
        Some("stderr") => Ok(LogStream::Stderr),
        Some(_) => {
            let message = "must be `stdout` or `stderr`";
            let hint = "send one request per stream";
            Err(Error::invalid("stream", message, hint))
        }
    }
}

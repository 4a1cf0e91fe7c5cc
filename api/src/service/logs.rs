//! Job logs: stdout and stderr of an attempt.

use std::time::Duration;

use api_types::query::LogQuery;
use model::users::{Role, Scope, UserName};
use model::{AttemptId, JobRef, NodeId};
use tokio::time::{Instant, timeout};

use super::caller::Caller;
use super::error::Error;
use super::job_stream::JobStream;
use crate::backend::{BackendError, LogRequest, LogResponse, LogStart, LogStream};
use crate::limits::{NODE_TIMEOUT, WAIT_SECONDS_MAX};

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
        let result = timeout(NODE_TIMEOUT, self.service.backend().open_log(request)).await;
        let timed_out = || BackendError::Unreachable("request timed out".into());
        let result = result.unwrap_or_else(|_| Err(timed_out()));
        if result.is_err() && !has_started {
            return Ok(JobLog {
                attempt: Some(attempt),
                ..JobLog::default()
            });
        }
        let LogResponse { offset, chunks } = result?;
        Ok(JobLog {
            attempt: Some(attempt),
            offset,
            content: Some(JobStream::new(chunks, self.clone(), id.job, permits)),
        })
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
            let record = self.find_job(&snapshot, id).await?;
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

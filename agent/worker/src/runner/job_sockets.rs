//! Passes the connections of jobs on to a head (ADR 48).
//!
//! Each user has sockets that only their jobs see, which proves the user. The cgroup of the peer
//! then tells which of their attempts it is.

use std::io;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use bytes::BytesMut;
use model::jobs::assignment::AttemptRef;
use model::users::UserName;
use runtime::shim::commands::{ABORT_SIGNAL, JobSocket, step_error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use transport::message::{CallError, CallRequest, Chunk, JobInput, JobOutput};
use transport::{Stream, duplex};

use super::shared::Shared;

/// Concurrent connections of one user on each socket. Further ones wait.
const API_CONNECTIONS_MAX: usize = 128;
const STEPS_MAX: usize = 1_024;
/// Pause after each connection, which limits what a user can make a head do.
const ACCEPT_INTERVAL: Duration = Duration::from_millis(2);
/// How long the end of a connection is awaited.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Size of the messages to a head.
const READ_BYTES: usize = 8 << 10;

/// Serves the sockets of a user from now on.
pub(super) fn listen(shared: &Arc<Shared>, user: &UserName) {
    let Some(shims) = shared.runtime.shims() else {
        return;
    };
    let mut users = shared
        .job_sockets
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    if users.contains_key(user) {
        return;
    }
    let tasks = [JobSocket::Api, JobSocket::Steps]
        .into_iter()
        .map(|socket| {
            Ok(accept(
                Arc::downgrade(shared),
                user.clone(),
                socket,
                shims.listen_for_jobs(user, socket)?,
            ))
        });
    match tasks.collect::<io::Result<_>>() {
        Ok(tasks) => drop(users.insert(user.clone(), tasks)),
        Err(error) => tracing::warn!(%user, %error, "cannot create the sockets of jobs"),
    }
}

async fn accept(shared: Weak<Shared>, user: UserName, socket: JobSocket, listener: UnixListener) {
    let max = match socket {
        JobSocket::Api => API_CONNECTIONS_MAX,
        JobSocket::Steps => STEPS_MAX,
    };
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < max => accepted,
            Some(_) = connections.join_next() => continue,
        };
        if let Some(((job, _), shared)) = accepted.ok().zip(shared.upgrade())
            && let Some(attempt) = identify(shared.clone(), &user, &job).await
        {
            connections.spawn(serve(shared, attempt, socket, job));
        }
        sleep(ACCEPT_INTERVAL).await;
    }
}

async fn identify(shared: Arc<Shared>, user: &UserName, job: &UnixStream) -> Option<AttemptRef> {
    let pid = job.peer_cred().ok()?.pid()?.cast_unsigned();
    let mut attempts = shared.table().attempts();
    attempts.retain(|own| shared.table().owner(own.attempt) == Some(user));
    let has_peer = move |own: &AttemptRef| {
        let dir = shared
            .options
            .storage
            .without_directory(own.attempt, own.fencing_token);
        shared
            .runtime
            .cgroup(&dir)
            .is_some_and(|cgroup| cgroup.pids().contains(&pid))
    };
    spawn_blocking(move || attempts.into_iter().find(has_peer))
        .await
        .ok()?
}

/// Returns `None` if the job has left.
async fn serve(
    shared: Arc<Shared>,
    attempt: AttemptRef,
    socket: JobSocket,
    mut job: UnixStream,
) -> Option<()> {
    let request = match socket {
        JobSocket::Api => CallRequest::Api(attempt),
        JobSocket::Steps => CallRequest::Step(attempt, job.read_u32_le().await.ok()?),
    };
    let error = match shared
        .options
        .calls
        .as_ref()?
        .call(&request, attempt.attempt.task.job.0)
        .await
    {
        Ok(stream) => return copy(job, stream, socket).await,
        Err(error) => error,
    };
    let response = match socket {
        JobSocket::Api => http_error(&error).into_bytes(),
        JobSocket::Steps => step_error(error),
    };
    // A client of HTTP accepts no response before its request.
    job.read_u8().await.ok()?;
    job.write_all(&response).await.ok()?;
    job.shutdown().await.ok()?;
    timeout(
        CLOSE_TIMEOUT,
        tokio::io::copy(&mut job, &mut tokio::io::sink()),
    )
    .await
    .ok()
    .map(drop)
}

async fn copy(mut job: UnixStream, head: Stream, socket: JobSocket) -> Option<()> {
    let (to_head, mut from_head) = duplex::split(head);
    let (mut reader, mut writer) = job.split();
    let send = async {
        loop {
            let mut buffer = BytesMut::with_capacity(READ_BYTES);
            if !matches!(reader.read_buf(&mut buffer).await, Ok(1..)) {
                break;
            }
            to_head
                .send(JobInput::Data(Chunk(buffer.freeze())))
                .await
                .ok()?;
        }
        if socket == JobSocket::Steps {
            to_head.send(JobInput::Signal(ABORT_SIGNAL)).await.ok()?;
            sleep(CLOSE_TIMEOUT).await;
        }
        None
    };
    let receive = async {
        loop {
            match from_head.receive().await? {
                // If the job has left, the other direction still has to say so.
                JobOutput::Stdout(chunk) => drop(writer.write_all(&chunk.0).await),
                JobOutput::Stderr(_) | JobOutput::Eof => {}
                JobOutput::End(_) => return Some(()),
            }
        }
    };
    tokio::select! {
        end = send => end,
        end = receive => end,
    }
}

fn http_error(error: &CallError) -> String {
    let (status, title, code, reason, hint) = match error {
        CallError::Unavailable(reason) => (
            503,
            "Service Unavailable",
            "unavailable",
            reason,
            "try again later",
        ),
        CallError::Refused(reason) => (
            403,
            "Forbidden",
            "forbidden",
            reason,
            "submit it without --no-api, and see deny-job-api in the policy",
        ),
    };
    let problem = serde_json::json!({
        "type": "about:blank", "title": title, "status": status, "code": code,
        "detail": reason, "hint": hint,
    });
    format!("HTTP/1.1 {status} \r\nContent-Type: application/problem+json\r\n\r\n{problem}")
}

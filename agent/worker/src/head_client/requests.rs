//! Handles requests of heads about this node's attempts: log streams, resource usage and files.

use std::io::SeekFrom;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_core::activity;
use model::jobs::assignment::AttemptRef;
use model::text::truncated;
use model::users::UserName;
use model::{AttemptId, FencingToken};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::sync::OwnedSemaphorePermit;
use transport::limits::FILE_FRAME_MAX;
use transport::message::{LogRequest, LogResponse, LogStart, StreamRequest, UsageResponse};
use transport::{FrameSender, Stream, TransportError};

use super::client::HeadClient;
use super::credit_sender::CreditSender;
use crate::files::{self, open_log};

/// Interval at which a followed log file is polled.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for receiving a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Handles one request. An error closes the stream, which the head notices.
pub(super) async fn handle(client: Arc<HeadClient>, stream: Stream) {
    let Ok(permit) = client.requests.clone().acquire_owned().await else {
        return;
    };
    if let Err(error) = try_handle(&client, stream, permit).await {
        tracing::debug!(%error, "request of a head failed");
    }
}

/// Logs, files and job sessions have limits of their own per user; the permit covers the rest.
async fn try_handle(
    client: &HeadClient,
    mut stream: Stream,
    permit: OwnedSemaphorePermit,
) -> Result<(), TransportError> {
    let request = tokio::time::timeout(REQUEST_TIMEOUT, receive(&mut stream)).await;
    let Ok(request) = request else {
        return Ok(());
    };
    match request? {
        Some(StreamRequest::Log { owner, request }) => {
            if is_owned_by(client, request.attempt, &owner).await {
                match client.logs.acquire(&request.requester) {
                    Ok(_log_permit) => {
                        drop(permit);
                        send_log(client, &request, &mut stream).await?;
                    }
                    Err(reason) => stream.sender.send(&LogResponse::Busy(reason)).await?,
                }
            } else {
                stream.sender.send(&LogResponse::Missing).await?;
            }
        }
        Some(StreamRequest::Usage { owner, attempt }) => {
            let usage = if is_owned_by(client, attempt, &owner).await {
                client.runner.usage(attempt).await
            } else {
                None
            };
            stream.sender.send(&UsageResponse(usage)).await?;
        }
        Some(StreamRequest::Samples(request)) => {
            super::samples::serve(client, request, &mut stream.sender, permit).await?;
        }
        Some(StreamRequest::Files(request)) => {
            drop(permit);
            super::files::serve(client, request, &mut stream).await?;
        }
        Some(StreamRequest::JobSession(request)) => {
            drop(permit);
            return super::job_session::serve(client, request, stream).await;
        }
        Some(StreamRequest::ImageIds(names)) => {
            stream
                .sender
                .send(&client.runner.image_ids(&names).await)
                .await?
        }
        Some(StreamRequest::OomKill(attempt)) => {
            let has_kill = client.runner.has_oom_kill(attempt).await;
            stream.sender.send(&has_kill).await?;
        }
        Some(StreamRequest::Images) => stream.sender.send(&client.runner.images().await).await?,
        Some(StreamRequest::Diagnostics) => stream.sender.send(&(client.diagnostics)()).await?,
        Some(
            StreamRequest::Session(_) | StreamRequest::Secrets(_) | StreamRequest::RequestId(_),
        )
        | None => {}
    }
    stream.sender.finish()
}

/// Receives the request, and logs it if the ID of an API request precedes it.
async fn receive(stream: &mut Stream) -> Result<Option<StreamRequest>, TransportError> {
    let first = stream.receiver.receive_authorized().await?;
    let Some(StreamRequest::RequestId(request_id)) = first else {
        return Ok(first);
    };
    let request: Option<StreamRequest> = stream.receiver.receive_authorized().await?;
    if let Some(request) = &request {
        activity::node_request("request received", &truncated(request_id), None, request);
    }
    Ok(request)
}

/// Checks the owner that the head names: a user must not read attempts of others.
async fn is_owned_by(client: &HeadClient, attempt: AttemptId, owner: &UserName) -> bool {
    let owned = client.runner.is_owned_by(attempt, owner).await;
    if !owned {
        tracing::debug!(
            %attempt,
            user = %owner,
            "the attempt is not on this node or has another owner"
        );
    }
    owned
}

async fn send_log(
    client: &HeadClient,
    request: &LogRequest,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    let sender = &mut stream.sender;
    // The path does not depend on the fencing token.
    let attempt_ref = AttemptRef {
        attempt: request.attempt,
        fencing_token: FencingToken(0),
    };
    let path = files::log_path(&client.runner.attempt_dir(attempt_ref), request.stream);
    let running = || client.runner.is_running(request.attempt);
    let arrays = client.runner.options().storage.arrays.clone();
    let (attempt, kind, own) = (request.attempt, request.stream, path.clone());
    let opened = tokio::task::spawn_blocking(move || {
        arrays.keep(attempt);
        files::log_options()
            .read(true)
            .open(own)
            .or_else(|_| arrays.open_log(attempt, kind))
    });
    let log_file = match async { opened.await?.map(File::from_std) }.await {
        Ok(file) => Some(file),
        Err(_) if running() => None,
        Err(_) => return sender.send(&LogResponse::Missing).await,
    };
    let offset = match (&log_file, request.start) {
        (_, LogStart::Offset(offset)) => offset,
        (None, LogStart::BeforeEnd(_)) => 0,
        (Some(file), LogStart::BeforeEnd(count)) => {
            let length = file.metadata().await.map_err(read_error)?.len();
            length.saturating_sub(count)
        }
    };
    sender.send(&LogResponse::Found { offset }).await?;
    let file = match log_file {
        Some(file) => file,
        None if request.follow => match wait_for_file(&path, running, sender).await {
            Some(file) => file,
            None => return Ok(()),
        },
        None => return Ok(()),
    };
    send_file(
        file,
        offset,
        || request.follow && running(),
        CreditSender::new(stream),
    )
    .await
}

/// Waits until a running attempt creates the file; `None` if it exits or the reader leaves.
async fn wait_for_file(
    path: &Path,
    running: impl Fn() -> bool,
    sender: &mut FrameSender,
) -> Option<File> {
    loop {
        // Checked before opening: a file created before the exit is then always found.
        let was_running = running();
        match open_log(path).await {
            Ok(file) => return Some(file),
            Err(_) if was_running => tokio::select! {
                () = tokio::time::sleep(FOLLOW_INTERVAL) => {}
                () = sender.stopped() => return None,
            },
            Err(_) => return None,
        }
    }
}

/// Sends the file from `offset` to its end, and what is appended while `follow` returns true.
async fn send_file(
    mut file: File,
    offset: u64,
    follow: impl Fn() -> bool,
    mut sender: CreditSender<'_>,
) -> Result<(), TransportError> {
    file.seek(SeekFrom::Start(offset))
        .await
        .map_err(read_error)?;
    let mut buffer = vec![0; FILE_FRAME_MAX];
    loop {
        // Checked before reading: everything written before the exit is then sent.
        let may_grow = follow();
        match file.read(&mut buffer).await.map_err(read_error)? {
            0 if may_grow => {
                tokio::select! {
                    () = tokio::time::sleep(FOLLOW_INTERVAL) => {}
                    () = sender.stopped() => return Ok(()),
                }
            }
            0 => return Ok(()),
            count => sender.send(buffer[..count].to_vec().into()).await?,
        }
    }
}

#[allow(
    clippy::needless_pass_by_value,
    reason = "signature required by `map_err`"
)]
fn read_error(error: std::io::Error) -> TransportError {
    TransportError::Closed(error.to_string())
}

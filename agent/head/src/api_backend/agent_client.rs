//! RPC client for workers, and the stream of a task's stdout or stderr from its node to the reader.
//!
//! All streams of a node share one connection and its receive window. A stalled reader must not
//! occupy the window: its stream is closed, and opened again at the same offset once it continues.

use std::sync::Arc;
use std::time::Duration;

use api::backend::files::FileError;
use api::backend::{BackendError, LogRequest, LogResponse, OutputStart, OutputStream};
use bytes::Bytes;
use futures_util::stream;
use model::NodeId;
use tokio::sync::mpsc;
use tokio::time::timeout;
use transport::message::{self, OutputRequest, OutputResponse, StreamRequest};
use transport::{Stream, TransportError};

use crate::sessions::Sessions;

/// Timeout for the first frame of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of chunks buffered for the reader, each of at most 256 KiB.
const READY_CHUNKS_MAX: usize = 1;
/// Time without progress after which a reader counts as stalled.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);

type Chunk = Result<Bytes, BackendError>;

/// Sends a request to a node and waits for the first frame of the response.
pub(super) async fn call<T: serde::de::DeserializeOwned>(
    sessions: &Sessions,
    node: NodeId,
    request: StreamRequest,
) -> Result<(T, Stream), BackendError> {
    let session = sessions.get(node);
    let session = session.ok_or_else(|| {
        BackendError::Unreachable(format!("node {node} is not connected to this head"))
    })?;
    let exchange = async {
        let mut stream = session.connection.open().await?;
        stream.sender.send(&request).await?;
        let response = stream.receiver.receive::<T>().await?;
        let response =
            response.ok_or_else(|| TransportError::Closed("the node closed the stream".into()))?;
        Ok::<_, TransportError>((response, stream))
    };
    match timeout(RESPONSE_TIMEOUT, exchange).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(BackendError::Unreachable(error.to_string())),
        Err(_) => {
            let seconds = RESPONSE_TIMEOUT.as_secs();
            Err(BackendError::Unreachable(format!(
                "no response from node {node} within {seconds} s"
            )))
        }
    }
}

/// Opens a log stream.
pub(super) async fn open(
    sessions: Arc<Sessions>,
    request: LogRequest,
) -> Result<LogResponse, BackendError> {
    let (offset, stream) = open_stream(&sessions, &request).await?;
    let (sender, chunks) = mpsc::channel(READY_CHUNKS_MAX);
    tokio::spawn(forward(sessions, request, offset, stream, sender));
    let next = async |mut chunks: mpsc::Receiver<Chunk>| Some((chunks.recv().await?, chunks));
    Ok(LogResponse {
        offset,
        chunks: Box::pin(stream::unfold(chunks, next)),
    })
}

async fn open_stream(
    sessions: &Sessions,
    request: &LogRequest,
) -> Result<(u64, Stream), BackendError> {
    let call = OutputRequest {
        attempt: request.attempt,
        stream: match request.stream {
            OutputStream::Stdout => message::OutputStream::Stdout,
            OutputStream::Stderr => message::OutputStream::Stderr,
        },
        start: match request.position {
            OutputStart::Offset(offset) => message::OutputStart::Offset(offset),
            OutputStart::BeforeEnd(count) => message::OutputStart::BeforeEnd(count),
        },
        follow: request.follow,
    };
    let owner = request.owner.clone();
    let request_message = StreamRequest::Output {
        owner,
        request: call,
    };
    match self::call::<OutputResponse>(sessions, request.node, request_message).await? {
        (OutputResponse::Missing, _) => Err(BackendError::Missing),
        (OutputResponse::Busy(reason), _) => Err(BackendError::File(FileError::Retry, reason)),
        (OutputResponse::Found { offset }, stream) => Ok((offset, stream)),
    }
}

/// Forwards frames until the end of the stream, or until the reader has gone.
async fn forward(
    sessions: Arc<Sessions>,
    mut request: LogRequest,
    mut offset: u64,
    stream: Stream,
    chunks: mpsc::Sender<Chunk>,
) {
    // Kept whole: dropping its sender would make the node stop.
    let mut stream = Some(stream);
    loop {
        let mut open = match stream.take() {
            Some(open) => open,
            None => {
                request.position = OutputStart::Offset(offset);
                match open_stream(&sessions, &request).await {
                    Ok((_, open)) => open,
                    Err(error) => return send_last(&chunks, Err(error)).await,
                }
            }
        };
        let frame = tokio::select! {
            frame = open.receiver.receive_bytes() => frame,
            () = chunks.closed() => return,
        };
        let bytes = match frame {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return,
            Err(error) => {
                let error = BackendError::Unreachable(error.to_string());
                return send_last(&chunks, Err(error)).await;
            }
        };
        offset += bytes.len() as u64;
        match timeout(CLIENT_TIMEOUT, chunks.reserve()).await {
            Ok(Ok(permit)) => {
                permit.send(Ok(bytes));
                stream = Some(open);
            }
            Ok(Err(_)) => return,
            Err(_) => {
                drop(open);
                if chunks.send(Ok(bytes)).await.is_err() {
                    return;
                }
            }
        }
    }
}

async fn send_last(chunks: &mpsc::Sender<Chunk>, last: Chunk) {
    // Fails if the reader has gone.
    let _ = chunks.send(last).await;
}

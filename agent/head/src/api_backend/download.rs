//! Receives logs, files and archives from a node, with credit-based flow control.
//!
//! Data that a slow reader has not read waits in a bounded buffer of this head, never on the
//! connection, where it would stop other streams.

use api::backend::BackendError;
use api::backend::files::Content;
use bytes::Bytes;
use futures_util::stream;
use tokio::sync::mpsc;
use transport::limits::DATA_WINDOW_FRAMES;
use transport::message::{ByteRange, WindowUpdate};
use transport::{Stream, TransportError};

/// Maximum number of buffered frames: a whole window, so that none waits on the connection.
const READY_CHUNKS_MAX: usize = DATA_WINDOW_FRAMES as usize;

/// Item of the buffer between the connection and the reader.
enum Chunk {
    Bytes(Bytes),
    /// End of the content. A closed channel without it means that the stream was aborted.
    End,
}

/// Reader of the buffer.
struct Reader {
    chunks: mpsc::Receiver<Result<Chunk, BackendError>>,
    /// Reports each chunk that was read.
    credits: mpsc::Sender<()>,
    failed: bool,
}

/// Returns the raw frames of `stream`. With a `range`, requests it first and checks its length.
pub(super) fn content(stream: Stream, range: Option<ByteRange>) -> Content {
    let (sender, chunks) = mpsc::channel(READY_CHUNKS_MAX + 1);
    let (credits, credits_read) = mpsc::channel(READY_CHUNKS_MAX + 1);
    tokio::spawn(async move {
        let result = forward(stream, range, &sender, credits_read).await;
        let last = match result {
            Ok(()) => Ok(Chunk::End),
            Err(error) => Err(BackendError::Unreachable(error.to_string())),
        };
        // Fails if the reader has gone.
        let _ = sender.send(last).await;
    });
    let reader = Reader {
        chunks,
        credits,
        failed: false,
    };
    Box::pin(stream::unfold(reader, async |mut reader| {
        if reader.failed {
            return None;
        }
        let chunk = match reader.chunks.recv().await {
            Some(Ok(Chunk::Bytes(bytes))) => {
                // The channel holds a whole window; an error means that the forwarder has ended.
                let _ = reader.credits.try_send(());
                Ok(bytes)
            }
            Some(Ok(Chunk::End)) => return None,
            Some(Err(error)) => Err(error),
            None => Err(BackendError::Unreachable(
                "the node aborted the transfer".into(),
            )),
        };
        reader.failed = chunk.is_err();
        Some((chunk, reader))
    }))
}

/// Reads frames from the connection and grants new credit as the reader consumes them, until the
/// end of the content or until the reader has gone.
async fn forward(
    mut stream: Stream,
    range: Option<ByteRange>,
    sender: &mpsc::Sender<Result<Chunk, BackendError>>,
    mut credits: mpsc::Receiver<()>,
) -> Result<(), TransportError> {
    let mut remaining = range.map(|range| range.length);
    if let Some(range) = range {
        stream.sender.send(&range).await?;
    }
    loop {
        tokio::select! {
            frame = stream.receiver.receive_bytes() => {
                let Some(bytes) = frame? else { break };
                if let Some(remaining) = &mut remaining {
                    let left = remaining.checked_sub(bytes.len() as u64);
                    let excess =
                        || TransportError::Closed("the node sent more than requested".into());
                    *remaining = left.ok_or_else(excess)?;
                }
                if sender.try_send(Ok(Chunk::Bytes(bytes))).is_err() {
                    let reason = "the node exceeded the flow control window";
                    return Err(TransportError::Closed(reason.into()));
                }
            }
            Some(()) = credits.recv() => {
                // Fails once the node has sent everything. An abort shows at the receiver.
                let _ = stream.sender.send(&WindowUpdate(1)).await;
            }
            () = sender.closed() => return Ok(()),
        }
    }
    match remaining {
        None | Some(0) => Ok(()),
        Some(bytes) => Err(TransportError::Closed(format!(
            "transfer truncated: {bytes} bytes are missing"
        ))),
    }
}

//! Receives a file into a temporary file, which is renamed once it is complete.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use tokio::sync::mpsc;
use transport::message::FilesResponse;
use transport::{Stream, TransportError};

use super::error::FileErrorResponse;
use super::target::{FileTarget, blocking};
use crate::head_client::free_space::FreeSpace;

/// Maximum number of chunks queued between the stream and the writing thread.
const QUEUE_MAX: usize = 1;

/// Message to the writing thread.
enum Chunk {
    Bytes(Bytes),
    /// End of the file. A closed channel without it means that the upload was aborted.
    End,
}

/// Reader of the writing thread.
struct ChannelReader {
    chunks: mpsc::Receiver<Chunk>,
    current: Bytes,
    ended: bool,
    /// Remaining bytes of this upload's limit.
    remaining: u64,
    free_space: Arc<FreeSpace>,
}

impl Read for ChannelReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() && !self.ended {
            match self.chunks.blocking_recv() {
                Some(Chunk::Bytes(bytes)) => self.current = bytes,
                Some(Chunk::End) => self.ended = true,
                None => return Err(ErrorKind::UnexpectedEof.into()),
            }
        }
        let count = self.current.len().min(into.len());
        self.current.copy_to_slice(&mut into[..count]);
        // `Root::write` reports an upload above its own limit.
        if let Some(remaining) = self.remaining.checked_sub(count as u64) {
            self.free_space.reserve(count as u64)?;
            self.remaining = remaining;
        }
        Ok(count)
    }
}

pub(super) async fn receive(
    target: FileTarget,
    limit: u64,
    free_space: Arc<FreeSpace>,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    stream.sender.send(&FilesResponse::Ready).await?;
    let (chunks, queue) = mpsc::channel(QUEUE_MAX);
    let reader = ChannelReader {
        chunks: queue,
        current: Bytes::new(),
        ended: false,
        remaining: limit,
        free_space,
    };
    let writing = tokio::spawn(blocking(move || {
        let written = target.root.write(&target.path, reader, limit);
        Ok(FilesResponse::Done { bytes: written? })
    }));
    // An error drops the sender, and the writing thread removes the temporary file.
    forward(chunks, stream).await?;
    let response = match writing.await {
        Ok(result) => result.unwrap_or_else(FileErrorResponse::into_response),
        Err(panic) => return Err(TransportError::Closed(panic.to_string())),
    };
    stream.sender.send(&response).await
}

/// Forwards chunks until the end of the upload, or until the writing thread has failed.
async fn forward(chunks: mpsc::Sender<Chunk>, stream: &mut Stream) -> Result<(), TransportError> {
    loop {
        let Some(bytes) = stream.receiver.receive_bytes().await? else {
            // If the thread has already stopped, its result contains the error.
            let _ = chunks.send(Chunk::End).await;
            return Ok(());
        };
        if chunks.send(Chunk::Bytes(bytes)).await.is_err() {
            return Ok(());
        }
        stream.sender.send(&FilesResponse::WindowUpdate(1)).await?;
    }
}

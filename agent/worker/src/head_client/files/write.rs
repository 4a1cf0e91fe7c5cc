//! Receives a file into a temporary file, which is renamed once it is complete.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use safepath::CopyOptions;
use tokio::sync::{mpsc, oneshot};
use transport::message::FilesResponse;
use transport::{Stream, TransportError};

use super::error::FileErrorResponse;
use super::target::FileTarget;
use super::target::blocking;
use crate::files::disk_usage::QuotaReservation;
use crate::head_client::free_space::FreeSpace;

/// Maximum number of chunks queued between the stream and the writing thread.
const QUEUE_MAX: usize = 1;

/// Message to the writing thread.
enum Chunk {
    Bytes(Bytes),
    /// End of the file. A closed channel without it means that the transfer was aborted.
    End,
}

/// Reader of the writing thread.
struct ChannelReader {
    chunks: mpsc::Receiver<Chunk>,
    current: Bytes,
    ended: bool,
}

/// Counts what is read against the limits of a job directory.
struct CountedReader<'a> {
    reader: ChannelReader,
    /// Remaining bytes of this transfer's limit.
    remaining: u64,
    free_space: Arc<FreeSpace>,
    quota: &'a mut QuotaReservation,
}

impl ChannelReader {
    fn new(chunks: mpsc::Receiver<Chunk>) -> ChannelReader {
        ChannelReader {
            chunks,
            current: Bytes::new(),
            ended: false,
        }
    }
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
        Ok(count)
    }
}

impl Read for CountedReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(into)?;
        // `Root::write` reports a file above its own limit.
        if let Some(remaining) = self.remaining.checked_sub(count as u64) {
            self.quota.grow(count as u64)?;
            self.free_space.reserve(count as u64)?;
            self.remaining = remaining;
        }
        Ok(count)
    }
}

/// Receives the file. Calls `remeasure` afterwards on a thread that may block, even if this future
/// is dropped.
pub(super) async fn receive(
    target: FileTarget,
    limit: u64,
    free_space: Arc<FreeSpace>,
    mut quota: QuotaReservation,
    remeasure: impl FnOnce() + Send + 'static,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    stream.sender.send(&FilesResponse::Ready).await?;
    let (chunks, queue) = mpsc::channel(QUEUE_MAX);
    let (result_tx, result_rx) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let reader = CountedReader {
            reader: ChannelReader::new(queue),
            remaining: limit,
            free_space,
            quota: &mut quota,
        };
        let written = target.root.write(&target.path, reader, limit);
        // A failed transfer leaves no file, so it releases its reservation at once.
        let _quota = written.is_ok().then_some(quota);
        // Fails if the request was aborted.
        let _ = result_tx.send(written);
        // The end of an overlay can block.
        drop(target);
        remeasure();
    });
    // An error drops the sender, and the writing thread removes the temporary file.
    forward(chunks, stream).await?;
    let response = match result_rx.await {
        Ok(Ok(bytes)) => FilesResponse::Done { bytes },
        Ok(Err(error)) => FileErrorResponse::from(error).into_response(),
        Err(_) => {
            return Err(TransportError::Closed(
                "the transfer thread panicked".into(),
            ));
        }
    };
    stream.sender.send(&response).await
}

/// Receives a tar archive, and unpacks it into a volume.
pub(super) async fn unpack(target: FileTarget, stream: &mut Stream) -> Result<(), TransportError> {
    stream.sender.send(&FilesResponse::Ready).await?;
    let (chunks, queue) = mpsc::channel(QUEUE_MAX);
    let unpacked = blocking(move || {
        let mut options = CopyOptions {
            makes_holes: true,
            opens_to_group: true,
            temporary_name: &format!(".go-copy-{:x}", getrandom::u64().unwrap_or_default()),
            is_durable: true,
            reserve: &mut |_| Ok(()),
        };
        target
            .root
            .unpack_resumable(ChannelReader::new(queue), &target.path, &mut options)?;
        Ok(FilesResponse::Done { bytes: 0 })
    });
    let (unpacked, forwarded) = tokio::join!(unpacked, forward(chunks, stream));
    forwarded?;
    stream
        .sender
        .send(&unpacked.unwrap_or_else(FileErrorResponse::into_response))
        .await
}

/// Forwards chunks until the end of the transfer, or until the writing thread has failed.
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

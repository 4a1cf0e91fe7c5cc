//! File requests of the REST API, sent to the nodes that have the attempts' files.
//!
//! Content uses credit-based flow control (see [`transport::message`]): data that a slow reader has
//! not read waits in a bounded buffer of this head, never on the connection that all streams of a
//! node share.

use std::sync::Arc;
use std::time::Duration;

use api::backend::BackendError;
use api::backend::files::{
    ArchiveKind, Content, FileBackend, FileEntry, FileError, FileKind, FileList, FileRef, OpenFile,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use model::Timestamp;
use model::store::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::timeout;
use transport::limits::{FILE_FRAME_MAX, FILE_WINDOW_FRAMES};
use transport::message::{
    self, ByteRange, FileOperation, FilesRequest, FilesResponse, StreamRequest, WindowUpdate,
};
use transport::{Stream, TransportError};

use super::agent_client;
use crate::sessions::Sessions;

/// Timeout for the node to finish an upload after the last frame.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of buffered frames: a whole window, so that none waits on the connection.
const READY_CHUNKS_MAX: usize = FILE_WINDOW_FRAMES as usize;

/// Sends file requests over the workers' sessions.
pub(super) struct AgentFiles(pub(super) Arc<Sessions>);

impl AgentFiles {
    async fn request(
        &self,
        file: FileRef,
        operation: FileOperation,
    ) -> Result<(FilesResponse, Stream), BackendError> {
        let request = FilesRequest {
            attempt: file.attempt,
            owner: file.owner,
            path: file.path,
            operation,
        };
        let call =
            agent_client::call::<FilesResponse>(&self.0, file.node, StreamRequest::Files(request));
        match call.await? {
            (FilesResponse::Error { code, message }, _) => Err(file_error(code, message)),
            response => Ok(response),
        }
    }
}

impl FileBackend for AgentFiles {
    fn list(
        &self,
        file: FileRef,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<FileList, BackendError>> {
        Box::pin(async move {
            match self
                .request(file, FileOperation::List { after, limit })
                .await?
            {
                (FilesResponse::Listed { entries, more }, _) => Ok(FileList {
                    entries: entries.into_iter().map(file_entry).collect(),
                    more,
                }),
                (other, _) => Err(unexpected_response(&other)),
            }
        })
    }

    fn open(&self, file: FileRef) -> BoxFuture<'_, Result<OpenFile, BackendError>> {
        Box::pin(async move {
            match self.request(file, FileOperation::Read).await? {
                (FilesResponse::Content { length, version }, stream) => Ok(OpenFile {
                    length,
                    version,
                    send: Box::new(move |offset, length| {
                        content(stream, Some(ByteRange { offset, length }))
                    }),
                }),
                (other, _) => Err(unexpected_response(&other)),
            }
        })
    }

    fn archive(
        &self,
        file: FileRef,
        kind: ArchiveKind,
    ) -> BoxFuture<'_, Result<Content, BackendError>> {
        Box::pin(async move {
            let kind = match kind {
                ArchiveKind::Tar => message::ArchiveKind::Tar,
                ArchiveKind::TarGz => message::ArchiveKind::TarGz,
                ArchiveKind::Zip => message::ArchiveKind::Zip,
            };
            match self.request(file, FileOperation::Archive(kind)).await? {
                (FilesResponse::Archive, stream) => Ok(content(stream, None)),
                (other, _) => Err(unexpected_response(&other)),
            }
        })
    }

    fn write(
        &self,
        file: FileRef,
        limit: u64,
        content: Content,
    ) -> BoxFuture<'_, Result<u64, BackendError>> {
        Box::pin(async move {
            match self.request(file, FileOperation::Write { limit }).await? {
                (FilesResponse::Ready, stream) => upload(stream, content).await,
                (other, _) => Err(unexpected_response(&other)),
            }
        })
    }

    fn remove(&self, file: FileRef) -> BoxFuture<'_, Result<(), BackendError>> {
        Box::pin(async move {
            match self.request(file, FileOperation::Remove).await? {
                (FilesResponse::Done { .. }, _) => Ok(()),
                (other, _) => Err(unexpected_response(&other)),
            }
        })
    }
}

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

/// Returns a byte range of a file, or a whole archive, as a stream.
fn content(stream: Stream, range: Option<ByteRange>) -> Content {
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
                // Fails once the node has sent everything; `remaining` detects a truncated
                // transfer.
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

async fn upload(mut stream: Stream, mut content: Content) -> Result<u64, BackendError> {
    let mut in_flight = 0;
    while let Some(chunk) = content.next().await {
        // An error drops the stream: the node then discards the upload.
        let chunk = chunk?;
        for frame in chunk.chunks(FILE_FRAME_MAX) {
            while in_flight >= FILE_WINDOW_FRAMES {
                match receive(&mut stream).await? {
                    FilesResponse::WindowUpdate(count) => {
                        in_flight = in_flight.saturating_sub(count)
                    }
                    other => return Err(unexpected_response(&other)),
                }
            }
            if stream.sender.send_bytes(frame).await.is_err() {
                // The node has stopped reading: its response contains the reason.
                return upload_result(&mut stream).await;
            }
            in_flight += 1;
        }
    }
    if stream.sender.finish().is_err() {
        return upload_result(&mut stream).await;
    }
    let timed_out =
        || BackendError::Unreachable("the node did not finish the upload in time".into());
    let result = timeout(UPLOAD_TIMEOUT, upload_result(&mut stream)).await;
    result.unwrap_or_else(|_elapsed| Err(timed_out()))
}

/// Waits for the final response to an upload.
async fn upload_result(stream: &mut Stream) -> Result<u64, BackendError> {
    loop {
        match receive(stream).await? {
            FilesResponse::WindowUpdate(_) => {}
            FilesResponse::Done { bytes } => return Ok(bytes),
            other => return Err(unexpected_response(&other)),
        }
    }
}

async fn receive(stream: &mut Stream) -> Result<FilesResponse, BackendError> {
    let response = stream.receiver.receive::<FilesResponse>().await;
    let response = response.map_err(|error| BackendError::Unreachable(error.to_string()))?;
    match response {
        Some(FilesResponse::Error { code, message }) => Err(file_error(code, message)),
        Some(response) => Ok(response),
        None => Err(BackendError::Unreachable(
            "the node aborted the transfer".into(),
        )),
    }
}

fn unexpected_response(response: &FilesResponse) -> BackendError {
    tracing::warn!(?response, "unexpected response to a file request");
    BackendError::Unreachable("unexpected response from the node".into())
}

fn file_error(code: message::FileError, message: String) -> BackendError {
    let code = match code {
        message::FileError::NoDirectory => FileError::NoDirectory,
        message::FileError::NotFound => FileError::Missing,
        message::FileError::InvalidPath => FileError::InvalidPath,
        message::FileError::IsDirectory => FileError::IsDirectory,
        message::FileError::NotDirectory => FileError::NotDirectory,
        message::FileError::NotFile => FileError::NotFile,
        message::FileError::PermissionDenied => FileError::Denied,
        message::FileError::TooLarge => FileError::TooLarge,
        message::FileError::NoSpace => FileError::NoSpace,
        message::FileError::Retry => FileError::Retry,
        message::FileError::Failed => FileError::Failed,
    };
    BackendError::File(code, message)
}

fn file_entry(entry: message::FileEntry) -> FileEntry {
    FileEntry {
        name: entry.name,
        kind: match entry.kind {
            message::FileKind::File => FileKind::File,
            message::FileKind::Directory => FileKind::Directory,
            message::FileKind::Link => FileKind::Link,
            message::FileKind::Other => FileKind::Other,
        },
        size: entry.size,
        modified: Timestamp(entry.modified_ms),
        mode: entry.mode,
        target: entry.target,
    }
}

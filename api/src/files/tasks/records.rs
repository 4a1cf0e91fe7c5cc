//! Writes records to the body of a response.

use api_types::files::record::{FileRecord, FileRecordKind};
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use model::JobId;
use results::{ErrorKind, ReadError};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::BackendError;
use crate::admission::pool::Permit;
use crate::files::stream::JobStream;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bytes of a response that are collected before they are sent.
const CHUNK_BYTES_MIN: usize = 32 << 10;

/// The body of a response.
pub(in crate::files) struct Output {
    chunks: mpsc::Sender<Result<Bytes, BackendError>>,
    buffer: Vec<u8>,
}

impl Output {
    /// Responds with what `produce` writes. It is aborted when the client leaves or loses access.
    pub(in crate::files) fn respond<F>(
        caller: &Caller,
        job: Option<JobId>,
        permits: (Permit, Permit),
        produce: impl FnOnce(Output) -> F,
    ) -> Response
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let (chunks, mut receiver) = mpsc::channel(1);
        let produced = produce(Output {
            chunks: chunks.clone(),
            buffer: Vec::new(),
        });
        let producer = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Err(error) = produced.await {
                let _ = chunks
                    .send(Err(BackendError::Rejected(error.detail.clone())))
                    .await;
            }
        }));
        let content = stream::poll_fn(move |context| {
            let _owned = &producer;
            receiver.poll_recv(context)
        });
        let content = JobStream::new(Box::pin(content), caller.clone(), job, permits);
        let headers = [
            (header::CONTENT_TYPE, "application/octet-stream"),
            (header::CONTENT_DISPOSITION, "attachment"),
        ];
        (headers, Body::from_stream(content)).into_response()
    }

    pub(in crate::files) async fn write(&mut self, record: &FileRecord, content: Bytes) {
        // Records have only strings as keys, so this cannot fail.
        let _ = serde_json::to_writer(&mut self.buffer, record);
        self.buffer.push(b'\n');
        if content.len() >= CHUNK_BYTES_MIN {
            self.flush().await;
            return self.send(content).await;
        }
        self.buffer.extend_from_slice(&content);
        if self.buffer.len() >= CHUNK_BYTES_MIN {
            self.flush().await;
        }
    }

    pub(in crate::files) async fn flush(&mut self) {
        if !self.buffer.is_empty() {
            let chunk = std::mem::take(&mut self.buffer);
            self.send(chunk.into()).await;
        }
    }

    pub(in crate::files) async fn send(&self, chunk: Bytes) {
        // Without a receiver, this task is being aborted.
        let _ = self.chunks.send(Ok(chunk)).await;
    }

    pub(in crate::files) async fn finish(mut self) {
        self.write(&of_kind(FileRecordKind::End), Bytes::new())
            .await;
        self.flush().await;
    }
}

pub(in crate::files) fn of_kind(kind: FileRecordKind) -> FileRecord {
    FileRecord {
        kind,
        ..FileRecord::default()
    }
}

/// The record for an attempt or a volume of which nothing more can be read.
pub(in crate::files) fn failure(error: ReadError) -> FileRecord {
    let kind = match error.kind {
        ErrorKind::Removed => FileRecordKind::Removed,
        ErrorKind::Purged => FileRecordKind::Purged,
        _ => FileRecordKind::Unavailable,
    };
    FileRecord {
        message: Some(error.message),
        ..of_kind(kind)
    }
}

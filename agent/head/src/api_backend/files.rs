//! File requests of the REST API, sent to the nodes that have the attempts' files.

use std::sync::Arc;
use std::time::Duration;

use api::backend::BackendError;
use api::backend::files::{
    ArchiveKind, Content, FileBackend, FileError, FileList, FileRef, OpenFile,
};
use api::backend::{LogRequest, LogResponse};
use futures_util::StreamExt;
use model::NodeId;
use model::files::disk_usage::RemainingQuota;
use model::files::record::{RecordQuery, log_name};
use model::nodes::NodeStatus;
use model::store::ReplicatedStore;
use model::users::FileRoot;
use tokio::time::timeout;
use transport::Stream;
use transport::limits::{DATA_WINDOW_FRAMES, FILE_FRAME_MAX};
use transport::message::{
    self, ByteRange, FileOperation, FilesRequest, FilesResponse, StreamRequest,
};

use super::download::content;
use super::worker_client;
use crate::sessions::Sessions;

/// Timeout for the node to finish an upload after the last frame.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends file requests over the workers' sessions.
pub(super) struct WorkerFiles {
    pub(super) sessions: Arc<Sessions>,
    pub(super) raft: raft::RaftNode,
}

impl WorkerFiles {
    /// A node that can read the job directories of a disconnected one, from shared storage.
    pub(super) fn stand_in(&self, node: NodeId) -> Option<NodeId> {
        if self.sessions.get(node).is_some() {
            return None;
        }
        let state = self.raft.read();
        // A node that was removed may have had shared storage too.
        let is_local = state
            .node(node)
            .is_some_and(|node| node.info.shared_dir.is_empty());
        if is_local {
            return None;
        }
        let sharing = state
            .nodes()
            .filter(|other| other.status == NodeStatus::Ready && !other.info.shared_dir.is_empty());
        sharing
            .map(|other| other.id)
            .find(|other| self.sessions.get(*other).is_some())
    }

    /// Reads a log as a file, which a stand-in can do. It is not followed.
    pub(super) async fn open_shared_log(
        &self,
        request: LogRequest,
    ) -> Result<LogResponse, BackendError> {
        let file = FileRef {
            requester: request.requester,
            attempt: request.attempt,
            node: request.node,
            owner: request.owner,
            path: log_name(request.stream).into(),
            root: FileRoot::Attempt,
            is_published: false,
        };
        Ok(self.open(file).await?.into_log(request.position))
    }

    async fn request(
        &self,
        mut file: FileRef,
        operation: FileOperation,
    ) -> Result<(FilesResponse, Stream), BackendError> {
        if file.root == FileRoot::Attempt
            && !operation.is_write()
            && let Some(node) = self.stand_in(file.node)
        {
            let ids = self
                .raft
                .read()
                .user(&file.owner.0)
                .and_then(|user| user.ids.clone());
            file.root = FileRoot::Shared(ids);
            file.node = node;
        }
        let request = FilesRequest {
            root: file.root,
            requester: file.requester,
            attempt: file.attempt,
            owner: file.owner,
            path: file.path,
            operation,
        };
        let call = worker_client::call::<FilesResponse>(
            &self.sessions,
            file.node,
            StreamRequest::Files(request),
        );
        match call.await? {
            (FilesResponse::Error { code, message }, _) => Err(file_error(code, message)),
            response => Ok(response),
        }
    }
}

#[async_trait::async_trait]
impl FileBackend for WorkerFiles {
    async fn list(
        &self,
        file: FileRef,
        after: Option<String>,
        limit: u32,
    ) -> Result<FileList, BackendError> {
        match self
            .request(file, FileOperation::List { after, limit })
            .await?
        {
            (FilesResponse::Listed { entries, more }, _) => Ok(FileList { entries, more }),
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn open(&self, file: FileRef) -> Result<OpenFile, BackendError> {
        match self.request(file, FileOperation::Read).await? {
            (FilesResponse::Content { length, version }, stream) => Ok(OpenFile {
                length,
                version,
                is_kept: false,
                send: Box::new(move |offset, length| {
                    content(stream, Some(ByteRange { offset, length }))
                }),
            }),
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn archive(&self, file: FileRef, kind: ArchiveKind) -> Result<Content, BackendError> {
        match self.request(file, FileOperation::Archive(kind)).await? {
            (FilesResponse::Archive, stream) => Ok(content(stream, None)),
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn write(
        &self,
        file: FileRef,
        limit: u64,
        quotas: Vec<RemainingQuota>,
        content: Content,
    ) -> Result<u64, BackendError> {
        let operation = FileOperation::Write { limit, quotas };
        match self.request(file, operation).await? {
            (FilesResponse::Ready, stream) => upload(stream, content).await,
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn records(&self, file: FileRef, query: RecordQuery) -> Result<Content, BackendError> {
        match self.request(file, FileOperation::Records(query)).await? {
            (FilesResponse::Archive, mut stream) => {
                stream.receiver.set_limit(FILE_FRAME_MAX);
                Ok(content(stream, None))
            }
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn unpack(&self, file: FileRef, archive: Content) -> Result<u64, BackendError> {
        match self.request(file, FileOperation::Unpack).await? {
            (FilesResponse::Ready, stream) => upload(stream, archive).await,
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn probe(&self, file: FileRef) -> Result<(), BackendError> {
        self.request(file, FileOperation::Probe).await.map(drop)
    }

    async fn fingerprints(
        &self,
        volume: FileRef,
        paths: Vec<model::files::fingerprint::AskedPath>,
    ) -> Result<model::files::fingerprint::Fingerprints, BackendError> {
        let count = paths.len();
        match self
            .request(volume, FileOperation::Fingerprints(paths))
            .await?
        {
            (FilesResponse::Fingerprints(found), _) if found.paths.len() == count => Ok(found),
            (other, _) => Err(unexpected_response(&other)),
        }
    }

    async fn remove(&self, file: FileRef) -> Result<(), BackendError> {
        match self.request(file, FileOperation::Remove).await? {
            (FilesResponse::Done { .. }, _) => Ok(()),
            (other, _) => Err(unexpected_response(&other)),
        }
    }
}

#[async_trait::async_trait]
impl results::node::Nodes for WorkerFiles {
    async fn records(
        &self,
        at: FileRef,
        query: RecordQuery,
    ) -> Result<results::node::Frames, results::ReadError> {
        api::backend::files::to_frames(FileBackend::records(self, at, query).await)
    }
}

async fn upload(mut stream: Stream, mut content: Content) -> Result<u64, BackendError> {
    let mut in_flight = 0;
    while let Some(chunk) = content.next().await {
        // An error drops the stream: the node then discards the upload.
        let chunk = chunk?;
        for frame in chunk.chunks(FILE_FRAME_MAX) {
            while in_flight >= DATA_WINDOW_FRAMES {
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

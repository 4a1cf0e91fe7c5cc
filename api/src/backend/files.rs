//! Access to job files on any node.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use model::NodeId;
use model::files::disk_usage::RemainingQuota;
use model::files::record::RecordQuery;
use model::files::upload::{Blob, Digest};
use model::users::UserName;
use results::node::{Frames, Nodes};
use results::{ErrorKind, ReadError};

use super::{Backend, BackendError, LogResponse, LogStart};

pub use model::files::FileEntry;
pub use model::files::census::Blobs;
pub use primitives::{ArchiveKind, FileKind};
pub use results::node::FileRef;

/// Streamed content. An error means that it is incomplete. Dropping it stops the transfer.
pub type Content = Pin<Box<dyn Stream<Item = Result<Bytes, BackendError>> + Send>>;

/// Access to the files in the directories of attempts.
#[async_trait::async_trait]
pub trait FileBackend: Send + Sync {
    /// Lists at most `limit` entries of a directory, starting after the name `after`.
    ///
    /// # Errors
    /// See [`BackendError`]; [`BackendError::File`] for errors of the path.
    async fn list(
        &self,
        at: FileRef,
        after: Option<String>,
        limit: u32,
    ) -> Result<FileList, BackendError>;

    /// Opens a file for reading.
    ///
    /// # Errors
    /// See [`FileBackend::list`].
    async fn open(&self, at: FileRef) -> Result<OpenFile, BackendError>;

    /// Creates an archive of a directory or file.
    ///
    /// # Errors
    /// See [`FileBackend::list`].
    async fn archive(&self, at: FileRef, kind: ArchiveKind) -> Result<Content, BackendError>;

    /// Writes a file atomically, creates missing directories, and returns the size of the file.
    ///
    /// # Errors
    /// See [`FileBackend::list`]; also errors of `content`.
    async fn write(
        &self,
        at: FileRef,
        limit: u64,
        quotas: Vec<RemainingQuota>,
        content: Content,
    ) -> Result<u64, BackendError>;

    /// Removes a file, or a directory with its content.
    ///
    /// # Errors
    /// See [`FileBackend::list`].
    async fn remove(&self, at: FileRef) -> Result<(), BackendError>;

    /// Reads logs or files as [records](model::files::record). Each chunk is one frame.
    ///
    /// # Errors
    /// If the node does not accept the request. Errors of paths are records.
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Content, BackendError>;

    /// Unpacks a tar archive into a directory of a volume.
    ///
    /// # Errors
    /// See [`FileBackend::write`].
    async fn unpack(&self, at: FileRef, archive: Content) -> Result<u64, BackendError>;

    /// Fails unless the user could create a path on a volume.
    ///
    /// # Errors
    /// See [`FileBackend::write`].
    async fn probe(&self, at: FileRef) -> Result<(), BackendError>;

    /// Describes each of these paths of a volume.
    ///
    /// # Errors
    /// If the node does not accept the request.
    async fn fingerprints(
        &self,
        volume: FileRef,
        paths: Vec<model::files::fingerprint::AskedPath>,
    ) -> Result<model::files::fingerprint::Fingerprints, BackendError>;
}

/// The blobs of complete uploads that a head lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Backlog {
    /// Their number.
    pub blobs: usize,
    /// True if there are some, and its disk has no room for them.
    pub has_no_room: bool,
    /// The number of those that no responding head has. A head reports this only about itself.
    pub unavailable: usize,
}

/// Access to the blobs of uploads. All methods fail if too few heads respond.
#[async_trait::async_trait]
pub trait UploadBackend: Send + Sync {
    /// The blobs of an upload that no majority of the voters has.
    async fn missing(&self, user: UserName, id: Digest) -> Result<Vec<Blob>, BackendError>;

    /// Verifies a blob, and stores it on a majority of the voters.
    async fn write(&self, user: UserName, blob: Blob, content: Bytes) -> Result<(), BackendError>;

    /// Reads a blob.
    async fn read(&self, user: UserName, blob: Blob) -> Result<Bytes, BackendError>;

    /// Asks a head what it lacks. `None` if it does not respond.
    async fn backlog_of(&self, head: NodeId) -> Option<Backlog>;

    /// The blobs of complete uploads that none of the `others` reports, and that `head` has. If it
    /// does not respond, it may have all of them.
    async fn only_on(&self, head: NodeId, others: BTreeSet<NodeId>) -> Blobs;
}

/// A page of directory entries, ordered by name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileList {
    /// Directory entries.
    pub entries: Vec<FileEntry>,
    /// True if there are further entries.
    pub more: bool,
}

/// A file that is open on its node, or in a kept copy.
pub struct OpenFile {
    /// Size in bytes when the file was opened.
    pub length: u64,
    /// Version of the file. Changes if the file is replaced or modified.
    pub version: u64,
    /// True if it is in a kept copy.
    pub is_kept: bool,
    /// Sends a range of the file: offset and length in bytes.
    pub send: Box<dyn FnOnce(u64, u64) -> Content + Send>,
}

impl OpenFile {
    /// Sends it as a log that does not grow.
    pub fn into_log(self, position: LogStart) -> LogResponse {
        let offset = match position {
            LogStart::Offset(offset) => offset,
            LogStart::BeforeEnd(count) => self.length.saturating_sub(count),
        };
        LogResponse {
            offset,
            chunks: (self.send)(offset, self.length.saturating_sub(offset)),
        }
    }
}

/// Why a file operation failed. Each variant calls for a different reaction of the user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileError {
    /// The node no longer has the directory of the attempt.
    NoDirectory,
    /// The file does not exist.
    Missing,
    /// The path is invalid.
    InvalidPath,
    /// A directory, where a file is required.
    IsDirectory,
    /// A file, where a directory is required.
    NotDirectory,
    /// A symbolic link, pipe, socket or device, or a path through a symbolic link.
    NotFile,
    /// The job's user lacks permission.
    Denied,
    /// A size limit is exceeded.
    TooLarge,
    /// The disk or the user's disk quota is full.
    NoSpace,
    /// The file is being changed or the node is busy. Retry later.
    Retry,
    /// The upload was interrupted.
    Aborted,
    /// The upload was too slow.
    Timeout,
    /// Another error on the node.
    Failed,
    /// The node does not respond, and no kept copy has the path.
    NodeUnavailable,
    /// The kept copy is damaged, and the node cannot replace it.
    Damaged,
    /// The store of the kept copy fails, and the node cannot replace it.
    StoreUnavailable,
}

/// The nodes of a head, for the package `results`.
pub(crate) struct BackendNodes(pub(crate) Arc<dyn Backend>);

#[async_trait::async_trait]
impl Nodes for BackendNodes {
    async fn records(&self, at: FileRef, query: RecordQuery) -> Result<Frames, ReadError> {
        to_frames(self.0.files().records(at, query).await)
    }
}

/// Converts the result of [`FileBackend::records`] for the package `results`.
pub fn to_frames(response: Result<Content, BackendError>) -> Result<Frames, ReadError> {
    let convert = |error: BackendError| match error {
        BackendError::File(FileError::Retry, reason) => ErrorKind::NodeBusy.because(reason),
        other => ErrorKind::NodeUnavailable.because(other.to_string()),
    };
    Ok(Box::pin(response.map_err(convert)?.map_err(convert)))
}

impl From<ReadError> for BackendError {
    fn from(error: ReadError) -> BackendError {
        let code = match error.kind {
            ErrorKind::NodeUnavailable => FileError::NodeUnavailable,
            ErrorKind::NodeBusy => FileError::Retry,
            ErrorKind::Removed | ErrorKind::Purged => FileError::NoDirectory,
            ErrorKind::StoreUnavailable => FileError::StoreUnavailable,
            ErrorKind::Damaged | ErrorKind::Lost => FileError::Damaged,
            ErrorKind::Denied => FileError::Denied,
            ErrorKind::Missing => FileError::Missing,
            ErrorKind::IsDirectory => FileError::IsDirectory,
            ErrorKind::NotDirectory => FileError::NotDirectory,
            ErrorKind::NotFile => FileError::NotFile,
            ErrorKind::Refused => return BackendError::Rejected(error.message),
            ErrorKind::Log(error) => return error.into(),
        };
        BackendError::File(code, error.message)
    }
}

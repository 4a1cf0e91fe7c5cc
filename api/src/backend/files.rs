//! Access to job files on any node.

use std::collections::BTreeSet;
use std::pin::Pin;

use bytes::Bytes;
use futures_util::Stream;
use model::files::disk_usage::RemainingQuota;
use model::files::record::RecordQuery;
use model::files::upload::{Blob, Digest};
use model::users::FileRoot;
use model::users::UserName;
use model::{AttemptId, JobId, LogIndex, NodeId};

use super::{BackendError, LogResponse, LogStart};

pub use model::files::FileEntry;
pub use model::files::census::Blobs;
pub use primitives::{ArchiveKind, FileKind};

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

    /// The bucket for kept results. Fails if this head has none.
    fn bucket(&self) -> Result<&dyn BucketBackend, BackendError>;

    /// Asks a head what it lacks. `None` if it does not respond.
    async fn backlog_of(&self, head: NodeId) -> Option<Backlog>;

    /// The blobs of complete uploads that none of the `others` reports, and that `head` has. If it
    /// does not respond, it may have all of them.
    async fn only_on(&self, head: NodeId, others: BTreeSet<NodeId>) -> Blobs;
}

/// The blobs of kept copies in an S3 bucket. Errors are texts for users.
#[async_trait::async_trait]
pub trait BucketBackend: Send + Sync {
    /// Stores a blob of a copy.
    async fn write(
        &self,
        job: JobId,
        copy: LogIndex,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), BackendError>;

    /// Reads and verifies it.
    async fn read(&self, job: JobId, copy: LogIndex, blob: Blob) -> Result<Bytes, BackendError>;

    /// Deletes all blobs of a copy.
    async fn delete(&self, job: JobId, copy: LogIndex) -> Result<(), BackendError>;
}

/// A path in the directory of an attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileRef {
    /// The user who made the request. It counts against this user's limits on the node.
    pub requester: UserName,
    /// The attempt.
    pub attempt: AttemptId,
    /// The node that ran it.
    pub node: NodeId,
    /// The owner of the job.
    pub owner: UserName,
    /// Relative path. Empty for the directory itself.
    pub path: String,
    /// The directory that the path is relative to.
    pub root: FileRoot,
}

/// A page of directory entries, ordered by name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileList {
    /// Directory entries.
    pub entries: Vec<FileEntry>,
    /// True if there are further entries.
    pub more: bool,
}

/// A file that is open on its node.
pub struct OpenFile {
    /// Size in bytes when the file was opened.
    pub length: u64,
    /// Version of the file. Changes if the file is replaced or modified.
    pub version: u64,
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
}

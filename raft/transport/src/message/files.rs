//! Messages between a head and a worker about the job directory of an attempt.
//!
//! A stream carries one request. Content is sent in raw frames of at most
//! [`FILE_FRAME_MAX`](crate::limits::FILE_FRAME_MAX) bytes with credit-based flow control: at most
//! [`DATA_WINDOW_FRAMES`](crate::limits::DATA_WINDOW_FRAMES) frames may be unacknowledged. All
//! streams of a node share the flow control window of its data connection, so without this a slow
//! reader would stop the others. File names are text as the crate `safepath` formats them.

use model::AttemptId;
pub use model::files::FileEntry;
use model::files::disk_usage::RemainingQuota;
use model::files::fingerprint::{AskedPath, Fingerprints};
use model::files::record::RecordQuery;
use model::users::FileRoot;
use model::users::UserName;
pub use primitives::{ArchiveKind, FileKind};
use serde::{Deserialize, Serialize};

/// Request for one path in the job directory of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FilesRequest {
    /// The user who made the request. It counts against this user's limits on the node.
    pub requester: UserName,
    /// The attempt.
    pub attempt: AttemptId,
    /// The job's owner. The worker compares it with its own record before it responds.
    pub owner: UserName,
    /// Path relative to the job directory; empty for the directory itself.
    pub path: String,
    /// What to do with the path.
    pub operation: FileOperation,
    /// The directory that the path is relative to.
    #[serde(default, with = "versioned::Since::<2>")]
    pub root: FileRoot,
}

/// An operation on a path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FileOperation {
    /// List the entries of a directory.
    List {
        /// Only names after this one, for paging.
        after: Option<String>,
        /// Maximum number of entries.
        limit: u32,
    },
    /// Read a file. After [`FilesResponse::Content`] the head sends the [`ByteRange`] to read.
    Read,
    /// Send a file or a directory as an archive.
    Archive(ArchiveKind),
    /// Write a file. After [`FilesResponse::Ready`] the head sends the content.
    Write {
        /// Maximum size of the file in bytes.
        limit: u64,
        /// The disk quotas that the file counts against.
        quotas: Vec<RemainingQuota>,
    },
    /// Remove a file, or a directory and its contents.
    Remove,
    /// Send logs or files as records. Their frames follow [`FilesResponse::Archive`].
    Records(#[serde(with = "versioned::VariantSince::<2>")] RecordQuery),
    /// Unpack a tar archive into a directory of a volume. Otherwise as `Write`.
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Unpack,
    /// Fail unless the user could create the path on a volume. Nothing is written.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    Probe,
    /// Describe these paths of a volume, in place of the path of the request.
    Fingerprints(#[serde(with = "versioned::VariantSince::<5>")] Vec<AskedPath>),
}

impl FileOperation {
    /// True if it changes files.
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            FileOperation::Write { .. } | FileOperation::Remove | FileOperation::Unpack
        )
    }
}

/// Response to a [`FilesRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FilesResponse {
    /// Entries of a directory, sorted by name.
    Listed {
        /// The entries.
        entries: Vec<FileEntry>,
        /// True if there are more entries after these.
        more: bool,
    },
    /// The file is open. Later renames or removals do not affect the transfer.
    Content {
        /// Current size in bytes.
        length: u64,
        /// Identifies the file and its content, for conditional requests.
        version: u64,
    },
    /// Frames of the archive follow. It is complete only if the stream is finished.
    Archive,
    /// Ready to receive the content.
    Ready,
    /// This many more frames of the content were consumed.
    WindowUpdate(u32),
    /// The operation succeeded.
    Done {
        /// Bytes written.
        bytes: u64,
    },
    /// The operation failed.
    Error {
        /// The error code.
        code: FileError,
        /// The error message. It names paths as the user wrote them.
        message: String,
    },
    /// Answers [`FileOperation::Fingerprints`].
    Fingerprints(#[serde(with = "versioned::VariantSince::<5>")] Fingerprints),
}

/// A range of bytes in an open file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ByteRange {
    /// Offset of the first byte.
    pub offset: u64,
    /// Number of bytes.
    pub length: u64,
}

/// Acknowledgement by the receiver: this many more frames were consumed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WindowUpdate(pub u32);

/// Error codes of file operations, one per decision the caller can take.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FileError {
    /// The node has no job directory of the attempt (any more), or the job belongs to another user.
    NoDirectory,
    /// There is no such file or directory.
    NotFound,
    /// The path is invalid.
    InvalidPath,
    /// The path is a directory, but a file is required.
    IsDirectory,
    /// The path is not a directory, but one is required.
    NotDirectory,
    /// The path is or leads through a symbolic link, pipe, socket or device.
    NotFile,
    /// The job's user lacks the permission.
    PermissionDenied,
    /// A size limit is exceeded.
    TooLarge,
    /// The disk or the user's disk quota is full.
    NoSpace,
    /// The file is changing, or the node is busy. Retry later.
    Retry,
    /// Any other error of the node.
    Failed,
}

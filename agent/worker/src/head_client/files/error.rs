//! Maps a [`PathError`] to the error response of a file request.

use std::io::ErrorKind;

use agent_core::error_chain::error_chain;
use safepath::PathError;
use transport::message::{FileError, FilesResponse};

/// Error response of a file request: a code for the caller's decision, and a message.
#[derive(Debug)]
pub(super) struct FileErrorResponse {
    pub(super) code: FileError,
    pub(super) message: String,
}

impl FileErrorResponse {
    pub(super) fn into_response(self) -> FilesResponse {
        FilesResponse::Error {
            code: self.code,
            message: self.message,
        }
    }
}

impl From<PathError> for FileErrorResponse {
    fn from(error: PathError) -> FileErrorResponse {
        let code = match &error {
            PathError::Name { .. } => FileError::InvalidPath,
            PathError::Missing(_) | PathError::Evicted(_) => FileError::NotFound,
            PathError::Link(..)
            | PathError::NotFile { .. }
            | PathError::Outside(_)
            | PathError::OtherFileSystem(_) => FileError::NotFile,
            PathError::NotDirectory(_) => FileError::NotDirectory,
            PathError::Directory(_) => FileError::IsDirectory,
            PathError::Denied(..) => FileError::PermissionDenied,
            PathError::TooLarge { .. } | PathError::TooMany { .. } => FileError::TooLarge,
            PathError::ConcurrentModification(_) => FileError::Retry,
            PathError::System { source, .. } | PathError::Reader(source) => match source.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => FileError::NoSpace,
                _ => FileError::Failed,
            },
            PathError::InvalidCredentials { .. }
            | PathError::Identity { .. }
            | PathError::UnsuitableDirectory { .. }
            | PathError::MountName(_)
            | PathError::AlreadyMounted(_)
            | PathError::Writer(_) => FileError::Failed,
        };
        FileErrorResponse {
            code,
            message: error_chain(&error),
        }
    }
}

//! The target of a file request: a path below the open directory of an attempt.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use runtime::attempt_meta::AttemptMeta;
use safepath::{PathError, Root, unescape};
use transport::message::{FileError, FileOperation, FilesRequest};

use super::error::FileErrorResponse;

/// A path in an open directory, and the operation on it.
pub(super) struct FileTarget {
    pub(super) root: Root,
    pub(super) path: PathBuf,
    pub(super) operation: FileOperation,
    /// A job that runs as root writes there; see [`AttemptMeta::closed`].
    closed: bool,
}

impl FileTarget {
    /// The response to an error of reading. Explains why the owner may not read an own file.
    pub(super) fn read_error(&self, error: PathError) -> FileErrorResponse {
        let is_private = self.closed && matches!(error, PathError::Denied(_));
        let mut response = FileErrorResponse::from(error);
        if is_private {
            response.message +=
                ": the job runs as root and keeps it private; read it once the job has finished";
        }
        response
    }
}

/// True if the operation changes files.
pub(super) fn is_write(operation: &FileOperation) -> bool {
    matches!(
        operation,
        FileOperation::Write { .. } | FileOperation::Remove
    )
}

/// Opens the directory of an attempt, if it belongs to the user that the head names.
pub(super) fn open(
    attempt_dir: &AttemptDir,
    mut request: FilesRequest,
    owner: io::Result<Option<AttemptMeta>>,
    remaining: impl FnOnce() -> u64,
) -> Result<FileTarget, FileErrorResponse> {
    let missing = || FileErrorResponse {
        code: FileError::NoDirectory,
        message: format!("this node has no files of attempt {}", attempt_dir.attempt),
    };
    let owner = owner.map_err(|error| FileErrorResponse {
        code: FileError::Failed,
        message: format!("cannot read the owner of the job directory: {error}"),
    })?;
    let owner = owner.ok_or_else(missing)?;
    if !owner.is_owned_by(&request.owner) {
        tracing::warn!(
            attempt = %attempt_dir.attempt,
            user = %request.owner,
            "file request by a user who does not own the attempt"
        );
        return Err(missing());
    }
    if owner.closed && is_write(&request.operation) {
        return Err(FileErrorResponse {
            code: FileError::PermissionDenied,
            message: "the job runs as root: its files can be changed only after it has finished"
                .into(),
        });
    }
    if let FileOperation::Write { limit, .. } = &mut request.operation {
        *limit = remaining().min(*limit);
        if *limit == 0 {
            return Err(FileErrorResponse {
                code: FileError::NoSpace,
                message: "the job directory or its file system is full".into(),
            });
        }
    }
    let root = match Root::open(&attempt_dir.dir, owner.ids()?) {
        Err(PathError::Missing(_)) => return Err(missing()),
        opened => opened?,
    };
    let path = parse_path(&request.path).ok_or_else(|| FileErrorResponse {
        code: FileError::InvalidPath,
        message: "invalid escape in the path: use `\\xNN` with two lower-case hexadecimal digits"
            .into(),
    })?;
    Ok(FileTarget {
        root,
        path,
        operation: request.operation,
        closed: owner.closed,
    })
}

/// Parses a path in a request; `None` for an invalid escape.
pub(super) fn parse_path(text: &str) -> Option<PathBuf> {
    let bytes = unescape(text)?;
    Some(PathBuf::from(OsStr::from_bytes(&bytes)))
}

/// Runs blocking file I/O on a thread of its own.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FileErrorResponse> + Send + 'static,
) -> Result<T, FileErrorResponse> {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|panic| {
        Err(FileErrorResponse {
            code: FileError::Failed,
            message: panic.to_string(),
        })
    })
}

//! The target of a file request: a path below the open directory of an attempt.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use model::AttemptId;
use model::files::mount::denied_host_path;
use model::users::FileRoot;
use runtime::attempt_meta::AttemptMeta;
use safepath::Credentials;
use safepath::{Overlay, PathError, Root, unescape};
use transport::message::{FileError, FileOperation, FilesRequest};

use super::error::FileErrorResponse;
use crate::availability::Owner;
use crate::files::layers::{Layers, View};
use crate::runner::RunnerOptions;

/// A path in an open directory, and the operation on it.
pub(super) struct FileTarget {
    pub(super) root: Root,
    pub(super) path: PathBuf,
    pub(super) operation: FileOperation,
    /// A job that runs as root writes there; see [`AttemptMeta::closed`].
    closed: bool,
    _overlay: Option<Arc<Overlay>>,
}

impl FileTarget {
    /// The response to an error of reading. Explains why the owner may not read an own file.
    pub(super) fn read_error(&self, error: PathError) -> FileErrorResponse {
        let is_private = self.closed && matches!(error, PathError::Denied(..));
        let mut response = FileErrorResponse::from(error);
        if is_private {
            response.message +=
                ": the job runs as root and keeps it private; read it once the job has finished";
        }
        response
    }
}

/// Opens the directory of an attempt, if it belongs to the user that the head names.
pub(super) fn open(
    layers: &Layers,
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
    if owner.closed && request.operation.is_write() {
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
    let is_write = request.operation.is_write();
    let View { root, overlay } = match layers.open(&attempt_dir.dir, owner.ids()?, is_write) {
        Err(PathError::Missing(_)) => return Err(missing()),
        opened => opened?,
    };
    let path = requested_path(&request.path)?;
    Ok(FileTarget {
        root,
        path,
        operation: request.operation,
        closed: owner.closed,
        _overlay: overlay,
    })
}

/// Opens a volume, or the directory of another node's attempt.
pub(super) fn open_foreign(
    options: &RunnerOptions,
    request: FilesRequest,
) -> Result<FileTarget, FileErrorResponse> {
    if let FileRoot::Published { .. } = request.root {
        return Err(super::unsupported());
    }
    let (dir, ids) = locate(options, &request, request.attempt)?;
    Ok(FileTarget {
        root: open_root(options, &request.root, &dir, ids)?,
        path: requested_path(&request.path)?,
        operation: request.operation,
        closed: false,
        _overlay: None,
    })
}

/// Finds the directory that a request addresses for an attempt, and the ids with which to use it.
/// Blocks.
pub(super) fn locate(
    options: &RunnerOptions,
    request: &FilesRequest,
    attempt: AttemptId,
) -> Result<(PathBuf, Credentials), FileErrorResponse> {
    let (dir, ids) = match &request.root {
        FileRoot::Attempt => {
            let meta = options
                .storage
                .read_meta(attempt)
                .map_err(PathError::Reader)?;
            let meta = meta
                .filter(|meta| meta.is_owned_by(&request.owner))
                .ok_or_else(no_directory)?;
            return Ok((options.storage.dir_of(attempt, &meta), meta.ids()?));
        }
        FileRoot::Shared(ids) => {
            let dir = options
                .storage
                .shared_dir(attempt)
                .ok_or_else(|| FileErrorResponse {
                    code: FileError::Failed,
                    message: "its node is down, and the shared storage is not available".into(),
                })?;
            (Some(dir), ids)
        }
        FileRoot::Volume { host_path, ids } | FileRoot::Published { host_path, ids, .. } => (
            denied_host_path(host_path)
                .is_none()
                .then(|| host_path.into()),
            ids,
        ),
    };
    let owner = Owner {
        name: request.owner.clone(),
        default_uid: options.default_ids.0,
        ids: runtime::attempt_meta::file_ids(ids.as_ref(), options.default_ids),
    };
    if let FileRoot::Volume { host_path, .. } | FileRoot::Published { host_path, .. } =
        &request.root
        && let Some(watcher) = &options.watcher
        && !tokio::runtime::Handle::current()
            .block_on(watcher.provide_path(host_path, &owner))
            .map_err(|message| FileErrorResponse {
                code: FileError::Failed,
                message,
            })?
    {
        return Err(no_directory());
    }
    Ok((
        dir.ok_or_else(no_directory)?,
        Credentials::new(owner.ids.uid, owner.ids.gid, owner.ids.groups)?,
    ))
}

pub(super) fn open_root(
    options: &RunnerOptions,
    root: &FileRoot,
    dir: &Path,
    ids: Credentials,
) -> Result<Root, FileErrorResponse> {
    let opened = match root {
        FileRoot::Volume { .. } | FileRoot::Published { .. } => Root::open_configured(dir, ids),
        FileRoot::Shared(_) => Root::open(dir, ids),
        FileRoot::Attempt => match options.storage.layers.open(dir, ids, false) {
            Err(error @ PathError::Reader(_)) => return Err(error.into()),
            view => view.map(|view| view.root),
        },
    };
    // The error would reveal the path on the node.
    opened.map_err(|_| no_directory())
}

pub(super) fn no_directory() -> FileErrorResponse {
    FileErrorResponse {
        code: FileError::NoDirectory,
        message: "the directory does not exist on this node".into(),
    }
}

pub(super) fn requested_path(text: &str) -> Result<PathBuf, FileErrorResponse> {
    parse_path(text).ok_or_else(|| FileErrorResponse {
        code: FileError::InvalidPath,
        message: "invalid escape in the path: use `\\xNN` with two lower-case hexadecimal digits"
            .into(),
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

//! File requests of heads: list, read, write, archive and remove files of attempts.
//!
//! Executed with the job user's uid and gid, and confined to the attempt's directory. Content is
//! sent with credit-based flow control (see [`transport::message`]); blocking I/O runs on a thread
//! of its own, with at most one chunk buffered. An error after the first frame aborts the stream,
//! so that a partial file is never taken for a complete one.

mod archive;
mod download;
mod error;
mod fingerprints;
mod records;
mod target;
mod write;

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use agent_core::attempt_dir::AttemptDir;
use agent_core::limit::Permit;
use model::FencingToken;
use model::files::record::log_name;
use model::jobs::assignment::AttemptRef;
use model::users::FileRoot;
use safepath::limits::PAGE_MAX;
use safepath::{Entry, InvalidPath, Kind, PathError, escape};
use transport::message::{
    FileEntry, FileError, FileKind, FileOperation, FilesRequest, FilesResponse, LogStream,
};
use transport::{Stream, TransportError};

use super::client::HeadClient;
use super::file_limits::Storage;
use crate::runner::Runner;
use error::FileErrorResponse;
use target::{FileTarget, blocking, open, parse_path};

/// Maximum bytes of names and link targets in one listing; the rest follows on the next page.
const LISTED_BYTES_MAX: usize = 1 << 20;

/// Handles one file request.
pub(super) async fn serve(
    client: &HeadClient,
    request: FilesRequest,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    let permit = match acquire(client, &request) {
        Ok(permit) => permit,
        Err(message) => {
            let code = FileError::Retry;
            let response = FilesResponse::Error { code, message };
            return stream.sender.send(&response).await;
        }
    };
    if let FileOperation::Records(query) = request.operation.clone() {
        return records::send(client.runner.clone(), request, query, stream).await;
    }
    if request.root != FileRoot::Attempt {
        return serve_foreign(client, request, stream).await;
    }
    if request.operation == FileOperation::Remove {
        let (runner, request) = (client.runner.clone(), request.clone());
        if let Some(result) = blocking(move || remove_recorded_log(&runner, &request))
            .await
            .transpose()
        {
            let response = result.unwrap_or_else(FileErrorResponse::into_response);
            return stream.sender.send(&response).await;
        }
    }
    // The path does not depend on the fencing token.
    let attempt_dir = client.runner.attempt_dir(AttemptRef {
        attempt: request.attempt,
        fencing_token: FencingToken(0),
    });
    let (runner, changed_dir) = (client.runner.clone(), attempt_dir.clone());
    let free_space = if request.operation.is_write() {
        client.free_space.of(request.attempt)
    } else {
        Arc::default()
    };
    let (metadata, shared) = (runner.clone(), free_space.clone());
    let opened = blocking(move || {
        metadata.provide_dir(attempt_dir.attempt);
        // Read while the free space is shared, so that concurrent changes are counted.
        let free = || {
            let owner = metadata.attempt_meta(attempt_dir.attempt).ok().flatten();
            owner.map_or(0, |owner| metadata.space_for(&owner))
        };
        let remaining = || shared.remaining(free);
        open(
            &metadata.options().storage.layers,
            &attempt_dir,
            request,
            metadata.attempt_meta(attempt_dir.attempt),
            remaining,
        )
    });
    let (dir, space) = (changed_dir.clone(), free_space.clone());
    // Runs after the response. It keeps the permit, so that a user cannot queue up measurements.
    let remeasure = move || {
        space.measure(|| runner.remeasure(&changed_dir));
        drop(permit);
    };
    let result = match opened.await {
        Ok(mut target) => match std::mem::replace(&mut target.operation, FileOperation::Read) {
            FileOperation::List { after, limit } => {
                blocking(move || list(&target, after, limit)).await
            }
            FileOperation::Read => return download::send(target, stream).await,
            FileOperation::Archive(kind) => return archive::send(target, kind, stream).await,
            FileOperation::Write { limit, quotas } => {
                let quota = client.runner.quota_reservation(quotas);
                return write::receive(target, limit, free_space, quota, remeasure, stream).await;
            }
            FileOperation::Records(_)
            | FileOperation::Unpack
            | FileOperation::Probe
            | FileOperation::Fingerprints(_) => Err(unsupported()),
            FileOperation::Remove => {
                let is_running = client.runner.is_running(dir.attempt);

                let removed = blocking(move || remove(&target, &dir, is_running)).await;
                tokio::task::spawn_blocking(remeasure);
                removed
            }
        },
        Err(error) => Err(error),
    };
    let response = result.unwrap_or_else(FileErrorResponse::into_response);
    stream.sender.send(&response).await
}

/// Handles a request for a volume, or for the directory of another node's attempt.
async fn serve_foreign(
    client: &HeadClient,
    request: FilesRequest,
    stream: &mut Stream,
) -> Result<(), TransportError> {
    let is_volume = matches!(request.root, FileRoot::Volume { .. });
    let runner = client.runner.clone();
    let result = match blocking(move || target::open_foreign(runner.options(), request)).await {
        Ok(target) => match target.operation.clone() {
            FileOperation::List { after, limit } => {
                blocking(move || list(&target, after, limit)).await
            }
            FileOperation::Read => return download::send(target, stream).await,
            FileOperation::Archive(kind) => return archive::send(target, kind, stream).await,
            FileOperation::Unpack if is_volume => return write::unpack(target, stream).await,
            FileOperation::Probe if is_volume => blocking(move || probe(&target)).await,
            FileOperation::Fingerprints(paths) if is_volume => {
                blocking(move || fingerprints::of(&target, &paths)).await
            }
            _ => Err(unsupported()),
        },
        Err(error) => Err(error),
    };
    stream
        .sender
        .send(&result.unwrap_or_else(FileErrorResponse::into_response))
        .await
}

fn probe(target: &FileTarget) -> Result<FilesResponse, FileErrorResponse> {
    let Some(folder) = target.root.unwritable_above(&target.path)? else {
        return Ok(FilesResponse::Done { bytes: 0 });
    };
    Err(FileErrorResponse {
        code: FileError::PermissionDenied,
        message: crate::staging::denial(&target.root, &folder),
    })
}

fn unsupported() -> FileErrorResponse {
    FileErrorResponse {
        code: FileError::PermissionDenied,
        message: "the operation is not possible in this directory".into(),
    }
}

fn acquire(client: &HeadClient, request: &FilesRequest) -> Result<Permit, String> {
    let storage = match &request.root {
        FileRoot::Attempt | FileRoot::Shared(_) => Storage::JobDirectories,
        FileRoot::Volume { host_path, .. } | FileRoot::Published { host_path, .. } => {
            let watcher = client.runner.options().watcher.as_ref();
            Storage::Volume(watcher.and_then(|watcher| watcher.volume_at(host_path)))
        }
    };
    let is_archive = matches!(request.operation, FileOperation::Archive(_));
    client
        .files
        .acquire(storage, is_archive, &request.requester)
}

fn list(
    target: &FileTarget,
    after: Option<String>,
    limit: u32,
) -> Result<FilesResponse, FileErrorResponse> {
    let invalid = || PathError::Name {
        path: String::new(),
        reason: InvalidPath::Nul,
    };
    let after = match after {
        Some(after) => Some(parse_path(&after).ok_or_else(invalid)?),
        None => None,
    };
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let after = after.as_ref().map(|after| after.as_os_str());
    let page = target.root.list(&target.path, after, limit);
    let page = page.map_err(|error| target.read_error(error))?;
    let (mut entries, mut bytes, count) = (Vec::new(), 0, page.entries.len());
    for entry in page.entries {
        let entry = to_file_entry(&entry);
        bytes += entry.name.len() + entry.target.as_ref().map_or(0, String::len);
        entries.push(entry);
        if bytes >= LISTED_BYTES_MAX {
            break;
        }
    }
    let more = page.more || entries.len() < count;
    Ok(FilesResponse::Listed { entries, more })
}

fn to_file_entry(entry: &Entry) -> FileEntry {
    let since = entry.modified.duration_since(UNIX_EPOCH);
    FileEntry {
        name: entry.escaped_name(),
        kind: match entry.kind {
            Kind::File => FileKind::File,
            Kind::Directory => FileKind::Directory,
            Kind::Link => FileKind::Link,
            Kind::Other => FileKind::Other,
        },
        size: entry.size,
        modified_ms: since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0)),
        mode: entry.mode,
        target: entry
            .target
            .as_ref()
            .map(|target| escape(target.as_bytes())),
    }
}

/// Removes a file or directory of the user. Logs are in a directory of root but count against the
/// user's disk quota, so they are emptied instead, once the attempt has finished.
fn remove(
    target: &FileTarget,
    dir: &AttemptDir,

    is_running: bool,
) -> Result<FilesResponse, FileErrorResponse> {
    let is_target = |log: &PathBuf| log.file_name() == Some(target.path.as_os_str());
    match [dir.stdout(), dir.stderr()].into_iter().find(is_target) {
        Some(log) if !is_running => {
            let emptied = crate::files::log_options()
                .write(true)
                .truncate(true)
                .open(log);
            emptied.map_err(|error| log_error(&error))?;
        }
        None if !is_running && target.path == Path::new("work") => empty(target)?,
        Some(_) | None => target.root.remove(&target.path)?,
    }
    Ok(FilesResponse::Done { bytes: 0 })
}

/// Removes what is in a directory that its user cannot remove.
fn empty(target: &FileTarget) -> Result<(), PathError> {
    let mut after = None;
    loop {
        let page = target.root.list(&target.path, after.as_deref(), PAGE_MAX)?;
        for entry in page.entries {
            target.root.remove(&target.path.join(&entry.name))?;
            after = Some(entry.name);
        }
        if !page.more {
            return Ok(());
        }
    }
}

/// Erases a log of a silent task. Returns a response if the task has no directory, which would
/// take more of the quota than the log.
fn remove_recorded_log(
    runner: &Runner,
    request: &FilesRequest,
) -> Result<Option<FilesResponse>, FileErrorResponse> {
    let (arrays, attempt) = (&runner.options().storage.arrays, request.attempt);
    let is_target =
        |stream: &LogStream| parse_path(&request.path) == Some(log_name(*stream).into());
    let stream = [LogStream::Stdout, LogStream::Stderr]
        .into_iter()
        .find(is_target);
    let Some(stream) = stream.filter(|_| !runner.is_running(attempt) && arrays.is_silent(attempt))
    else {
        return Ok(None);
    };
    let (dir, _) = target::locate(runner.options(), request, attempt)?;
    arrays
        .erase_log(attempt, stream)
        .map_err(|error| log_error(&error))?;
    runner.remeasure_arrays();
    Ok((!dir.exists()).then_some(FilesResponse::Done { bytes: 0 }))
}

fn log_error(error: &std::io::Error) -> FileErrorResponse {
    FileErrorResponse {
        code: FileError::Failed,
        message: format!("cannot empty the log: {error}"),
    }
}

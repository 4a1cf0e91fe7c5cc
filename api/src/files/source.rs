//! Reads a path of one attempt where it is: in the kept copy, or on the node. A guest gets only
//! what the job has written, which nodes tell in records.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use api_types::files::record::{FileRecord, FileRecordKind};
use model::files::record::{Extent, Position, RecordQuery};
use notation::result_paths::unescape;
use tokio::time::timeout;

use super::FileTarget;
use super::kept::reader::CopyReader;
use super::records::Nodes;
use crate::BackendError;
use crate::backend::files::{FileEntry, FileError, FileKind, FileList, FileRef, OpenFile};
use crate::jobs::record::AttemptInfo;
use crate::service::caller::Caller;

/// How long the list of a kept directory waits for the uploads in it, which only its node has.
const INPUTS_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a file.
pub(super) async fn open(caller: &Caller, target: &FileTarget) -> Result<OpenFile, BackendError> {
    let file = &target.file;
    let is_above_kept = kept_paths(caller, file)
        .await
        .iter()
        .any(|top| top.starts_with(&format!("{}/", file.path)));
    if is_above_kept {
        return Err(BackendError::File(
            FileError::IsDirectory,
            format!("{} is a directory", file.path),
        ));
    }
    if target.is_for_guest {
        Box::pin(first_record(caller, file, true)).await?;
    }
    let failure = match open_kept(caller, file.attempt, &file.path).await {
        Ok(Some(opened)) => return Ok(opened),
        Ok(None) => None,
        Err(error @ BackendError::File(FileError::Retry, _)) => Some(error),
        Err(error) => return Err(error),
    };
    match (
        caller.service.backend().files().open(file.clone()).await,
        failure,
    ) {
        (Err(_), Some(failure)) => Err(failure),
        (Err(error), None) if is_gone(&error) && is_kept(caller, file).await => {
            Err(missing(&file.path))
        }
        (opened, _) => opened,
    }
}

/// Opens a file in the kept copy of its job, if that has it.
pub(super) async fn open_kept(
    caller: &Caller,
    attempt: model::AttemptId,
    path: &str,
) -> Result<Option<OpenFile>, BackendError> {
    match Box::pin(CopyReader::open(&caller.service, attempt.task.job)).await? {
        Some(copy) => Box::pin(copy.open_file(attempt, path)).await,
        None => Ok(None),
    }
}

/// Lists a directory. Without its node, one above the kept paths has only the ways to them.
pub(super) async fn list(
    caller: &Caller,
    target: &FileTarget,
    after: Option<String>,
    limit: u32,
) -> Result<FileList, BackendError> {
    let file = &target.file;
    let of_node = || {
        caller
            .service
            .backend()
            .files()
            .list(file.clone(), after.clone(), limit)
    };
    let listed = if target.is_for_guest {
        Box::pin(list_written(caller, target, after.as_deref(), limit)).await
    } else if is_kept(caller, file).await {
        let kept = Box::pin(list_written(caller, target, after.as_deref(), limit)).await;
        match (kept, timeout(INPUTS_TIMEOUT, of_node()).await) {
            (Ok(kept), Ok(Ok(with_inputs))) => Ok(merge(kept, with_inputs, limit as usize)),
            (_, Ok(Ok(listed))) => Ok(listed),
            (kept, _) => kept,
        }
    } else {
        of_node().await
    };
    if !listed.as_ref().is_err_and(is_gone) {
        return listed;
    }
    let mut entries = BTreeMap::new();
    for path in kept_paths(caller, file).await {
        let below = Path::new(&path).strip_prefix(&file.path).ok();
        let Some(name) = below
            .and_then(|below| below.iter().next()?.to_str())
            .filter(|name| Some(*name) > after.as_deref())
        else {
            continue;
        };
        if let Ok(mut record) = Box::pin(first_record(
            caller,
            &FileRef {
                path: path.clone(),
                ..file.clone()
            },
            target.is_for_guest,
        ))
        .await
        {
            if below != Some(Path::new(name)) {
                record = FileRecord {
                    kind: FileRecordKind::Directory,
                    path: name.into(),
                    ..FileRecord::default()
                };
            }
            entries.insert(name.to_owned(), to_entry(record));
        }
    }
    if entries.is_empty() {
        return listed;
    }
    Ok(FileList {
        more: entries.len() > limit as usize,
        entries: entries.into_values().take(limit as usize).collect(),
    })
}

/// True if the kept copy of its job answers for this path.
pub(super) async fn is_kept(caller: &Caller, file: &FileRef) -> bool {
    kept_paths(caller, file)
        .await
        .iter()
        .any(|top| unescape(&file.path).starts_with(top))
}

/// The record of a path that the job has written, without bytes.
pub(super) async fn first_record(
    caller: &Caller,
    file: &FileRef,
    is_for_guest: bool,
) -> Result<FileRecord, BackendError> {
    let (mut nodes, attempt) = request_names(caller, file, None, is_for_guest).await;
    let (record, _) = nodes
        .next(&attempt)
        .await
        .map_err(BackendError::Unreachable)?
        .ok_or_else(|| missing(&file.path))?;
    let message = record.message.clone().unwrap_or_default();
    match record.kind {
        FileRecordKind::File | FileRecordKind::Directory | FileRecordKind::Link => Ok(record),
        FileRecordKind::Absent => Err(missing(&file.path)),
        FileRecordKind::Removed => Err(BackendError::File(FileError::NoDirectory, message)),
        _ if record.path.is_empty() => Err(BackendError::Unreachable(message)),
        _ => Err(BackendError::File(FileError::NotFile, message)),
    }
}

async fn kept_paths(caller: &Caller, file: &FileRef) -> Vec<String> {
    let Ok(Some(mut copy)) =
        Box::pin(CopyReader::open(&caller.service, file.attempt.task.job)).await
    else {
        return Vec::new();
    };
    Box::pin(copy.trees(file.attempt))
        .await
        .unwrap_or_default()
        .iter()
        .map(|(path, _)| path.clone())
        .collect()
}

async fn list_written(
    caller: &Caller,
    target: &FileTarget,
    after: Option<&str>,
    limit: u32,
) -> Result<FileList, BackendError> {
    let file = &target.file;
    if first_record(caller, file, target.is_for_guest).await?.kind != FileRecordKind::Directory {
        return Err(BackendError::File(
            FileError::NotDirectory,
            format!("{} is not a directory", file.path),
        ));
    }
    let last = after.map(|name| {
        Path::new(&file.path)
            .join(name)
            .to_string_lossy()
            .into_owned()
    });
    let listed = unescape(last.as_ref().unwrap_or(&file.path));
    let (mut nodes, attempt) = request_names(caller, file, last, target.is_for_guest).await;
    let mut entries = Vec::new();
    while let Some((record, _)) = nodes
        .next(&attempt)
        .await
        .map_err(BackendError::Unreachable)?
    {
        if unescape(&record.path) <= listed {
            continue;
        }
        if entries.len() == limit as usize {
            return Ok(FileList {
                entries,
                more: true,
            });
        }
        entries.push(to_entry(record));
    }
    Ok(FileList {
        entries,
        more: false,
    })
}

async fn request_names<'a>(
    caller: &'a Caller,
    file: &FileRef,
    from: Option<String>,
    is_for_guest: bool,
) -> (Nodes<'a>, AttemptInfo) {
    let query = RecordQuery {
        only_written: true,
        marks_uploads: is_for_guest,
        extent: Extent::Children,
        resume: from.map(|path| Position { path, offset: 0 }),
        ..RecordQuery::default()
    };
    let attempt = AttemptInfo {
        id: file.attempt,
        node: file.node,
        started: true,
        finished: true,
        image_digest: None,
    };
    let mut nodes = Nodes::new(caller, file.owner.clone(), file.path.clone(), query);
    nodes.request(&[&attempt], true).await;
    (nodes, attempt)
}

fn merge(kept: FileList, of_node: FileList, limit: usize) -> FileList {
    let all = kept.entries.into_iter().chain(of_node.entries);
    let all = BTreeMap::from_iter(all.map(|entry| (unescape(&entry.name), entry)));
    FileList {
        more: kept.more || of_node.more || all.len() > limit,
        entries: all.into_values().take(limit).collect(),
    }
}

fn to_entry(record: FileRecord) -> FileEntry {
    FileEntry {
        name: record.path.rsplit('/').next().unwrap_or_default().into(),
        kind: match record.kind {
            FileRecordKind::File => FileKind::File,
            FileRecordKind::Directory => FileKind::Directory,
            FileRecordKind::Link => FileKind::Link,
            _ => FileKind::Other,
        },
        size: record.size_bytes,
        modified_ms: record.modified_ms,
        mode: super::packer::mode(&record),
        target: record.target,
    }
}

fn is_gone(error: &BackendError) -> bool {
    matches!(
        error,
        BackendError::Unreachable(_) | BackendError::File(FileError::NoDirectory, _)
    )
}

fn missing(path: &str) -> BackendError {
    BackendError::File(
        FileError::Missing,
        format!("the job has written nothing at {path}"),
    )
}

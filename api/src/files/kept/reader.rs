//! Reads a kept copy, and answers from it as the nodes of its job would.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use api_types::files::record::{FileRecord, FileRecordKind};
use bytes::Bytes;
use futures_util::stream;
use model::files::kept::CopyLocation;
use model::files::kept::index::{
    DATA_BLOB_BYTES, Entry, EntryKind, Manifest, StoredFile, TaskEntry,
};
use model::files::record::{Extent, RecordQuery, Tail, log_name};
use model::files::upload::Blob;
use model::jobs::task::FinishedTask;
use model::users::UserName;
use model::{AttemptId, JobId, TaskId};
use notation::result_paths::unescape;
use serde::de::DeserializeOwned;

use crate::BackendError;
use crate::backend::files::{FileError, OpenFile};
use crate::service::Service;
use crate::service::error::Error;

/// Bytes of a file that are read at once.
const PIECE_BYTES_MAX: u64 = 224 << 10;

/// The copy of one job. It holds the last page of each kind.
pub(crate) struct CopyReader {
    pub(crate) manifest: Manifest,
    blobs: Blobs,
    tasks: Page<TaskEntry>,
    entries: Page<Entry>,
}

/// The position of a read in one tree.
pub(crate) struct Walk {
    tree: u64,
    path: String,
    /// Entries before this path are not sent, nor the bytes before this offset in it.
    from: (PathBuf, u64),
    extent: Extent,
    tail: Option<Tail>,
    /// An empty log has no record.
    is_log: bool,
    /// False until it is known that the path exists.
    is_found: bool,
    /// The page and the place of the next entry; `None` before the first.
    at: Option<(usize, usize)>,
    /// The offset in the file there, after its first piece.
    offset: Option<u64>,
}

struct Blobs {
    service: Service,
    owner: UserName,
    job: JobId,
    location: CopyLocation,
}

struct Page<T>(Option<(Blob, Vec<T>)>);

impl CopyReader {
    /// `None` if the job has no finished copy.
    pub(crate) async fn open(
        service: &Service,
        job: JobId,
    ) -> Result<Option<Box<CopyReader>>, BackendError> {
        let state = service.state();
        let Some((kept, copy)) = state
            .kept_job(job)
            .and_then(|kept| Some((kept, kept.copy.as_ref()?)))
        else {
            return Ok(None);
        };
        let blobs = Blobs {
            service: service.clone(),
            owner: kept.owner.clone(),
            job,
            location: copy.location,
        };
        let mut bytes = Vec::new();
        for blob in &copy.summary.manifest {
            bytes.extend_from_slice(&blobs.read(*blob).await?);
        }
        Ok(Some(Box::new(CopyReader {
            manifest: blobs.decode(&bytes)?,
            blobs,
            tasks: Page(None),
            entries: Page(None),
        })))
    }

    /// The kept paths of an attempt, with their trees.
    pub(crate) async fn trees(
        &mut self,
        attempt: AttemptId,
    ) -> Result<&[(String, u64)], BackendError> {
        let task = self.task(attempt.task.index).await?;
        Ok(task
            .filter(|task| task.attempt == attempt.number)
            .map_or(&[], |task| &task.trees))
    }

    /// The reads that answer a query for one attempt; `None` unless all that it asks for is kept.
    pub(crate) async fn plan(
        &mut self,
        attempt: AttemptId,
        path: &str,
        query: &RecordQuery,
    ) -> Result<Option<VecDeque<Walk>>, BackendError> {
        let mut paths = Vec::from_iter(query.logs.iter().map(|log| log_name(*log)));
        paths.extend(query.logs.is_empty().then_some(path));
        let resume = query
            .resume
            .as_ref()
            .map(|at| (unescape(&at.path), at.offset));
        let resumes = |path: &str| {
            resume
                .clone()
                .filter(|(at, _)| at.starts_with(unescape(path)))
        };
        let first = paths
            .iter()
            .position(|path| resumes(path).is_some())
            .unwrap_or(0);
        let trees = self.trees(attempt).await?;
        let walks = paths[first..].iter().map(|path| {
            let above = trees
                .iter()
                .filter(|(top, _)| unescape(path).starts_with(top));
            let (_, tree) = above.max_by_key(|(top, _)| top.len())?;
            let resume = resumes(path);
            Some(Walk {
                extent: query.extent,
                tail: query.tail.filter(|_| resume.is_none()),
                is_log: !query.logs.is_empty(),
                is_found: resume.is_some(),
                from: resume.unwrap_or_else(|| (unescape(path), 0)),
                ..Walk::new(*tree, path)
            })
        });
        Ok(walks.collect())
    }

    /// The next record of a walk; `None` at its end.
    pub(crate) async fn next(
        &mut self,
        walk: &mut Walk,
    ) -> Result<Option<(FileRecord, Bytes)>, BackendError> {
        let Some(entry) = self.current(walk).await? else {
            let absent = FileRecord {
                kind: FileRecordKind::Absent,
                path: walk.path.clone(),
                ..FileRecord::default()
            };
            return Ok(
                (!std::mem::replace(&mut walk.is_found, true)).then_some((absent, Bytes::new()))
            );
        };
        walk.is_found = true;
        let mut record = to_record(&entry);
        let mut content = Bytes::new();
        if let (EntryKind::File(file), Extent::Content) = (entry.kind, walk.extent) {
            record.offset = match (walk.offset.take(), walk.tail) {
                (Some(offset), _) => offset,
                (None, Some(tail)) => self.start_of_tail(file, tail).await?,
                (None, None) if unescape(&entry.path) == walk.from.0 => walk.from.1.min(file.size),
                (None, None) => 0,
            };
            content = self.piece(file, record.offset, file.size).await?;
            record.length = content.len();
            walk.offset = Some(record.offset + content.len() as u64).filter(|end| *end < file.size);
        }
        if let (Some((_, place)), None) = (&mut walk.at, walk.offset) {
            *place += 1;
        }
        Ok((!walk.is_log || !content.is_empty()).then_some((record, content)))
    }

    /// Opens a file; `None` if the copy has nothing at this path.
    pub(crate) async fn open_file(
        mut self: Box<Self>,
        attempt: AttemptId,
        path: &str,
    ) -> Result<Option<OpenFile>, BackendError> {
        let walks = self.plan(attempt, path, &RecordQuery::default()).await?;
        let Some(mut walk) = walks.into_iter().flatten().next() else {
            return Ok(None);
        };
        let file = match self.current(&mut walk).await?.map(|entry| entry.kind) {
            Some(EntryKind::File(file)) => file,
            Some(EntryKind::Directory) => {
                return Err(BackendError::File(
                    FileError::IsDirectory,
                    format!("{path} is a directory"),
                ));
            }
            Some(EntryKind::Link(_)) => {
                return Err(BackendError::File(
                    FileError::NotFile,
                    format!("{path} is a symbolic link"),
                ));
            }
            Some(EntryKind::Unreadable(_)) | None => return Ok(None),
        };
        Ok(Some(OpenFile {
            length: file.size,
            version: self.blobs.location.id.0.reverse_bits() ^ file.start,
            send: Box::new(move |offset, length| {
                Box::pin(stream::try_unfold(
                    (self, offset),
                    move |(reader, at)| async move {
                        let piece = reader
                            .piece(file, at, offset.saturating_add(length))
                            .await?;
                        let next = at + piece.len() as u64;
                        Ok((next > at).then_some((piece, (reader, next))))
                    },
                ))
            }),
        }))
    }

    async fn task(&mut self, index: u32) -> Result<Option<&TaskEntry>, BackendError> {
        let pages = &self.manifest.tasks;
        let Some((_, blob)) = pages[..pages.partition_point(|(first, _)| *first <= index)].last()
        else {
            return Ok(None);
        };
        let tasks = self.tasks.load(&self.blobs, *blob).await?;
        Ok(tasks
            .binary_search_by_key(&index, |task| task.index)
            .ok()
            .map(|place| &tasks[place]))
    }

    /// Moves a walk to the next entry that it sends, unless it is at one.
    async fn current(&mut self, walk: &mut Walk) -> Result<Option<Entry>, BackendError> {
        let (pages, top) = (&self.manifest.entries, unescape(&walk.path));
        let is_before = |tree: u64, path: &str| {
            tree < walk.tree || tree == walk.tree && unescape(path) < walk.from.0
        };
        let (mut page, mut place) = walk.at.unwrap_or_else(|| {
            (
                pages
                    .partition_point(|(tree, path, _)| is_before(*tree, path))
                    .saturating_sub(1),
                0,
            )
        });
        while let Some((_, _, blob)) = pages.get(page) {
            let entries = self.entries.load(&self.blobs, *blob).await?;
            if walk.at.is_none() {
                place = entries.partition_point(|entry| is_before(entry.tree, &entry.path));
            }
            for (place, entry) in entries.iter().enumerate().skip(place) {
                let path = unescape(&entry.path);
                let Some(below) = path
                    .strip_prefix(&top)
                    .ok()
                    .filter(|_| entry.tree == walk.tree)
                else {
                    return Ok(None);
                };
                if walk.extent != Extent::Children
                    || below.parent().is_none_or(|dir| dir == Path::new(""))
                {
                    walk.at = Some((page, place));
                    return Ok(Some(entry.clone()));
                }
            }
            (page, place) = (page + 1, 0);
        }
        Ok(None)
    }

    /// Some bytes of a file from `offset`. There are none only at `end` or at the end of the file.
    async fn piece(&self, file: StoredFile, offset: u64, end: u64) -> Result<Bytes, BackendError> {
        let length = end
            .min(file.size)
            .saturating_sub(offset)
            .min(PIECE_BYTES_MAX);
        if length == 0 {
            return Ok(Bytes::new());
        }
        let [at, length] = [file.start + offset, length]
            .map(|number| usize::try_from(number).unwrap_or(usize::MAX));
        let damaged = || self.blobs.error("its index is damaged");
        let content = self
            .blobs
            .read(
                *self
                    .manifest
                    .data
                    .get(at / DATA_BLOB_BYTES)
                    .ok_or_else(damaged)?,
            )
            .await?;
        let rest = content
            .get(at % DATA_BLOB_BYTES..)
            .filter(|rest| !rest.is_empty())
            .ok_or_else(damaged)?;
        Ok(Bytes::copy_from_slice(&rest[..length.min(rest.len())]))
    }

    async fn start_of_tail(&self, file: StoredFile, tail: Tail) -> Result<u64, BackendError> {
        let mut search = tail.search(file.size);
        while let Some(range) = search.next_block() {
            let mut block = Vec::new();
            while range.start + (block.len() as u64) < range.end {
                block.extend_from_slice(
                    &self
                        .piece(file, range.start + block.len() as u64, range.end)
                        .await?,
                );
            }
            search.read(&block);
        }
        Ok(search.start())
    }
}

impl Walk {
    /// Reads all of a path.
    pub(super) fn new(tree: u64, path: &str) -> Walk {
        Walk {
            tree,
            path: path.into(),
            from: (unescape(path), 0),
            extent: Extent::Content,
            tail: None,
            is_log: false,
            is_found: false,
            at: None,
            offset: None,
        }
    }
}

impl Service {
    /// The records of finished tasks of one array: from the history, or else from its kept copy.
    pub(crate) async fn finished_tasks(
        &self,
        ids: Vec<TaskId>,
    ) -> Result<Vec<Option<FinishedTask>>, Error> {
        let mut records = self.store().finished_tasks(ids.clone()).await?;
        if records.contains(&None)
            && let Ok(Some(mut copy)) = Box::pin(CopyReader::open(self, ids[0].job)).await
        {
            for (id, record) in ids
                .iter()
                .zip(&mut records)
                .filter(|(_, record)| record.is_none())
            {
                *record = Box::pin(copy.task(id.index))
                    .await?
                    .and_then(|task| task.record.clone());
            }
        }
        Ok(records)
    }
}

impl Blobs {
    async fn read(&self, blob: Blob) -> Result<Bytes, BackendError> {
        tokio::task::consume_budget().await;
        let uploads = self.service.backend().uploads();
        let load = async {
            if self.location.is_in_bucket {
                uploads
                    .bucket()?
                    .read(self.job, self.location.id, blob)
                    .await
            } else {
                uploads.read(self.owner.clone(), blob).await
            }
        };
        let content = self
            .service
            .kept_blobs
            .get_or_load((self.location.id, blob), load)
            .await;
        content.map_err(|error| self.error(error))
    }

    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, BackendError> {
        model::format::decode(bytes).map_err(|error| self.error(error))
    }

    fn error(&self, cause: impl std::fmt::Display) -> BackendError {
        BackendError::File(
            FileError::Retry,
            format!("the kept copy of job {} cannot be read: {cause}", self.job),
        )
    }
}

impl<T: DeserializeOwned> Page<T> {
    async fn load(&mut self, blobs: &Blobs, blob: Blob) -> Result<&[T], BackendError> {
        let page = match self.0.take().filter(|(held, _)| *held == blob) {
            Some(page) => page,
            None => (blob, blobs.decode(&blobs.read(blob).await?)?),
        };
        Ok(&self.0.insert(page).1)
    }
}

fn to_record(entry: &Entry) -> FileRecord {
    let named = FileRecord {
        is_uploaded: entry.is_uploaded,
        path: entry.path.clone(),
        ..FileRecord::default()
    };
    match entry.kind.clone() {
        EntryKind::File(file) => FileRecord {
            kind: FileRecordKind::File,
            size_bytes: file.size,
            modified_ms: file.modified_ms,
            executable: file.is_executable,
            mode: file.mode,
            ..named
        },
        EntryKind::Directory => FileRecord {
            kind: FileRecordKind::Directory,
            ..named
        },
        EntryKind::Link(target) => FileRecord {
            kind: FileRecordKind::Link,
            target: Some(target),
            ..named
        },
        EntryKind::Unreadable(reason) => FileRecord {
            kind: FileRecordKind::Unavailable,
            message: Some(reason),
            ..named
        },
    }
}

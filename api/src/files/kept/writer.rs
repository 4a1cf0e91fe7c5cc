//! Packs records into the blobs of a draft, and stores them in batches.

use std::mem::take;
use std::path::PathBuf;

use api_types::files::record::{FileRecord, FileRecordKind};
use bytes::Bytes;
use futures_util::future::try_join_all;
use model::command::CopyStep;
use model::files::kept::CopyLocation;
use model::files::kept::index::{
    DATA_BLOB_BYTES, Entry, EntryKind, Manifest, StoredFile, TaskEntry,
};
use model::files::upload::{Blob, Digest};
use model::format::encode;
use model::jobs::FinishedJob;
use model::{Command, JobId, LogIndex};
use notation::result_paths::unescape;
use sha2::{Digest as _, Sha256};

use crate::BackendError;
use crate::service::error::Error;
use crate::service::{Service, blocking};

/// A page ends after this size.
const PAGE_BYTES: usize = 128 << 10;
/// Blobs that one entry of the log announces, and that are written at once.
const BATCH_BLOBS: usize = 4;

/// Bytes of the paths in a manifest, which every reader holds.
const MANIFEST_PATH_BYTES_MAX: usize = 1 << 20;

/// Why a draft is given up.
pub(super) enum Abort {
    OverQuota,
    /// The earlier copy cannot be read.
    Unreadable(BackendError),
    Failed(String),
}

pub(super) struct CopyWriter<'a> {
    service: &'a Service,
    location: CopyLocation,
    room: u64,
    /// What the blobs so far count against the quota.
    pub(super) usage: u64,
    manifest: Manifest,
    data: Vec<u8>,
    /// The open pages, with their sizes.
    entries: (Vec<Entry>, usize),
    tasks: (Vec<TaskEntry>, usize),
    batch: Vec<(Blob, Bytes)>,
    trees: u64,
    manifest_path_bytes: usize,
}

/// One path of one task, while its records arrive.
#[derive(Default)]
pub(super) struct Tree {
    pub(super) number: u64,
    pub(super) files: u64,
    /// The first path in it that could not be read, with the reason.
    pub(super) unreadable: Option<String>,
    /// The first link in it whose target is not kept.
    pub(super) loose_link: Option<String>,
    /// Why it cannot be used.
    pub(super) failure: Option<String>,
    last: PathBuf,
    open: Option<StoredFile>,
}

/// Commits a step, and returns the index of its entry once this head has applied it.
pub(super) async fn record(
    service: &Service,
    job: JobId,
    step: CopyStep,
) -> Result<LogIndex, Error> {
    let committed = service
        .propose_internal(Command::RecordCopy(job, step.into()))
        .await?;
    let index = committed.index;
    service.read_applied(committed).await.map(|_| index)
}

impl<'a> CopyWriter<'a> {
    pub(super) fn new(
        service: &'a Service,
        job: FinishedJob,
        location: CopyLocation,
        room: u64,
    ) -> Self {
        CopyWriter {
            service,
            location,
            room,
            usage: 0,
            manifest: Manifest {
                job,
                data: Vec::new(),
                entries: Vec::new(),
                tasks: Vec::new(),
            },
            data: Vec::new(),
            entries: Default::default(),
            tasks: Default::default(),
            batch: Vec::new(),
            trees: 0,
            manifest_path_bytes: 0,
        }
    }

    pub(super) fn begin_tree(&mut self) -> Tree {
        self.trees += 1;
        Tree {
            number: self.trees,
            ..Tree::default()
        }
    }

    /// Adds a record to the newest tree. A file gets its entry with its last byte.
    pub(super) async fn put(
        &mut self,
        tree: &mut Tree,
        record: FileRecord,
        content: &[u8],
    ) -> Result<(), Abort> {
        let path = unescape(&record.path);
        let message = record.message.clone().unwrap_or_default();
        // Readers search by the order. An error of a whole attempt or directory breaks it.
        if record.path.is_empty() || path < tree.last {
            tree.failure.get_or_insert(message.clone());
        }
        if tree.failure.is_some() {
            return Ok(());
        }
        tree.last = path;
        let open = tree.open.take();
        let kind = match record.kind {
            FileRecordKind::Absent => return Ok(()),
            FileRecordKind::File => {
                let file = open.unwrap_or(StoredFile {
                    start: self.data_end(),
                    size: record.size_bytes,
                    modified_ms: record.modified_ms,
                    is_executable: record.executable,
                    mode: record.mode,
                });
                if file.size > self.room {
                    return Err(Abort::OverQuota);
                }
                self.append(content).await?;
                if self.data_end() - file.start < file.size {
                    tree.open = Some(file);
                    return Ok(());
                }
                tree.files += 1;
                EntryKind::File(file)
            }
            FileRecordKind::Directory => EntryKind::Directory,
            FileRecordKind::Link => EntryKind::Link(record.target.unwrap_or_default()),
            _ => {
                tree.unreadable.get_or_insert(message.clone());
                EntryKind::Unreadable(message)
            }
        };
        let entry = Entry {
            is_uploaded: record.is_uploaded,
            tree: tree.number,
            path: record.path,
            kind,
        };
        self.entries.1 += encode(&entry).len();
        self.entries.0.push(entry);
        self.end_pages(PAGE_BYTES).await
    }

    /// Tasks must come in the order of their indices.
    pub(super) async fn put_task(&mut self, task: TaskEntry) -> Result<(), Abort> {
        self.tasks.1 += encode(&task).len();
        self.tasks.0.push(task);
        self.end_pages(PAGE_BYTES).await
    }

    /// Stores all that is left, and returns the parts of the manifest.
    pub(super) async fn finish(&mut self) -> Result<Vec<Blob>, Abort> {
        self.end_data(1).await?;
        self.end_pages(1).await?;
        let mut parts = Vec::new();
        for part in encode(&self.manifest).chunks(DATA_BLOB_BYTES) {
            parts.push(self.add_blob(part.into()).await?);
        }
        self.store_batch().await?;
        Ok(parts)
    }

    fn data_end(&self) -> u64 {
        (self.manifest.data.len() * DATA_BLOB_BYTES + self.data.len()) as u64
    }

    async fn append(&mut self, mut content: &[u8]) -> Result<(), Abort> {
        while !content.is_empty() {
            let (now, later) =
                content.split_at(content.len().min(DATA_BLOB_BYTES - self.data.len()));
            self.data.extend_from_slice(now);
            self.end_data(DATA_BLOB_BYTES).await?;
            content = later;
        }
        Ok(())
    }

    async fn end_data(&mut self, bytes_min: usize) -> Result<(), Abort> {
        if self.data.len() >= bytes_min {
            let content = take(&mut self.data);
            let blob = self.add_blob(content).await?;
            self.manifest.data.push(blob);
        }
        Ok(())
    }

    async fn end_pages(&mut self, bytes_min: usize) -> Result<(), Abort> {
        if self.entries.1 >= bytes_min {
            let (page, _) = take(&mut self.entries);
            self.manifest_path_bytes += page[0].path.len();
            if self.manifest_path_bytes > MANIFEST_PATH_BYTES_MAX {
                return Err(Abort::Failed(
                    "it has too many or too long paths: keep an archive instead".into(),
                ));
            }
            let blob = self.add_blob(encode(&page)).await?;
            self.manifest
                .entries
                .push((page[0].tree, page[0].path.clone(), blob));
        }
        if self.tasks.1 >= bytes_min {
            let (page, _) = take(&mut self.tasks);
            let blob = self.add_blob(encode(&page)).await?;
            self.manifest.tasks.push((page[0].index, blob));
        }
        Ok(())
    }

    async fn add_blob(&mut self, content: Vec<u8>) -> Result<Blob, Abort> {
        if self.batch.len() == BATCH_BLOBS {
            Box::pin(self.store_batch()).await?;
        }
        let size = u32::try_from(content.len()).unwrap_or(u32::MAX);
        let (digest, content) =
            blocking::run_if(true, move || (Sha256::digest(&content), content)).await?;
        let blob = Blob {
            digest: Digest(digest.into()),
            size,
        };
        self.usage += blob.usage();
        if self.usage > self.room {
            return Err(Abort::OverQuota);
        }
        self.batch.push((blob, content.into()));
        Ok(blob)
    }

    async fn store_batch(&mut self) -> Result<(), Abort> {
        let (batch, job, id) = (take(&mut self.batch), &self.manifest.job, self.location.id);
        let uploads = self.service.backend().uploads();
        if !self.location.is_in_bucket {
            record(
                self.service,
                job.id,
                CopyStep::Batch(id, batch.iter().map(|(blob, _)| *blob).collect()),
            )
            .await?;
            try_join_all(
                batch
                    .into_iter()
                    .map(|(blob, content)| uploads.write(job.owner.clone(), blob, content)),
            )
            .await?;
            return Ok(());
        }
        if self
            .service
            .state()
            .kept_job(job.id)
            .and_then(|kept| kept.draft)
            != Some(self.location)
        {
            return Err(Abort::Failed("the copy is no longer wanted".into()));
        }
        let bucket = uploads.bucket()?;
        try_join_all(
            batch
                .into_iter()
                .map(|(blob, content)| bucket.write(job.id, id, blob, content)),
        )
        .await?;
        Ok(())
    }
}

impl From<Error> for Abort {
    fn from(error: Error) -> Abort {
        Abort::Failed(error.detail.clone())
    }
}

impl From<BackendError> for Abort {
    fn from(error: BackendError) -> Abort {
        Abort::Failed(error.to_string())
    }
}

//! Packs files and entries into the blobs of a draft, and stores them in batches.
//!
//! While a blob of data fills, the one before it is hashed, and the last batch is written.

use std::mem::take;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::Command;
use model::command::CopyStep;
use model::files::kept::CopyLocation;
use model::files::kept::index::{
    DATA_BLOB_BYTES, Entry, EntryKind, Manifest, StoredFile, TaskEntry,
};
use model::files::upload::{Blob, Digest};
use model::format::encode;
use model::jobs::FinishedJob;
use sha2::{Digest as _, Sha256};
use tokio::task::{JoinError, JoinSet};

use super::Abort;
use crate::cluster::Results;
use crate::error::{ErrorKind, ReadError};
use crate::store::{Place, blob_of};

/// A page ends after this size.
const PAGE_BYTES: usize = 128 << 10;
/// Blobs that one entry of the log announces, and that are written at once.
const BATCH_BLOBS: usize = 4;
/// Bytes of the paths in a manifest, which every reader holds.
const MANIFEST_PATH_BYTES_MAX: usize = 2 << 20;
/// The reason for which such a copy fails. The state stores it, so it must not change.
pub(super) const TOO_MANY_PATHS: &str =
    "it has too many or too long paths: keep an archive instead";
/// Pages that a comparison holds in memory.
const HELD_PAGES_MAX: usize = 256;

pub(super) struct CopyWriter {
    results: Results,
    pub(super) place: Place,
    location: CopyLocation,
    room: u64,
    /// What the blobs so far count against the quota.
    pub(super) usage: u64,
    pub(super) manifest: Manifest,
    /// The pages of a comparison, which stores nothing.
    pub(super) held_pages: Option<Vec<(Blob, Bytes)>>,
    /// The latest time of a file.
    pub(super) modified_ms: u64,
    data: Vec<u8>,
    /// At most one full blob, which comes between those of the manifest and `data`.
    hashing: JoinSet<(Blob, Bytes)>,
    /// At most one batch.
    writing: JoinSet<Result<(), ReadError>>,
    entries: Page<Entry>,
    tasks: Page<TaskEntry>,
    batch: Vec<(Blob, Bytes)>,
    manifest_path_bytes: usize,
    /// Of the names and sizes of the files, and of the links.
    names: Sha256,
}

struct Page<T> {
    items: Vec<T>,
    bytes: usize,
}

impl CopyWriter {
    pub(super) fn new(
        results: &Results,
        job: FinishedJob,
        location: CopyLocation,
        room: u64,
    ) -> CopyWriter {
        CopyWriter {
            results: results.clone(),
            place: Place {
                cluster: results.log.state().meta().cluster,
                owner: job.owner.clone(),
                job: job.id,
                copy: location.id,
            },
            location,
            room,
            usage: 0,
            held_pages: None,
            modified_ms: 0,
            manifest: Manifest {
                job,
                data: Vec::new(),
                entries: Vec::new(),
                tasks: Vec::new(),
            },
            data: Vec::new(),
            hashing: JoinSet::new(),
            writing: JoinSet::new(),
            entries: Page::EMPTY,
            tasks: Page::EMPTY,
            batch: Vec::new(),
            manifest_path_bytes: 0,
            names: Sha256::new(),
        }
    }

    /// Where the next byte goes.
    pub(super) fn data_end(&self) -> u64 {
        let full_blobs = self.manifest.data.len() + self.hashing.len();
        (full_blobs * DATA_BLOB_BYTES + self.data.len()) as u64
    }

    /// Appends the next bytes of a file, and gives it the digests of its fragments.
    pub(super) async fn append(
        &mut self,
        file: &mut StoredFile,
        mut content: &[u8],
    ) -> Result<(), Abort> {
        if file.size > self.room {
            return Err(Abort::OverQuota);
        }
        self.modified_ms = self.modified_ms.max(file.modified_ms);
        while !content.is_empty() {
            let (now, later) =
                content.split_at(content.len().min(DATA_BLOB_BYTES - self.data.len()));
            self.data.extend_from_slice(now);
            let written = self.data_end() - file.start;
            if written == file.size || self.data.len() == DATA_BLOB_BYTES {
                let before = self
                    .data
                    .len()
                    .checked_sub(usize::try_from(written).unwrap_or(usize::MAX));
                let fragment = &self.data[before.unwrap_or(0)..];
                if fragment.len() < DATA_BLOB_BYTES {
                    let digest = Some(blob_of(&Bytes::copy_from_slice(fragment)).await.digest);
                    match before {
                        Some(_) => file.first_digest = digest,
                        None => file.last_digest = digest,
                    }
                }
            }
            if self.data.len() == DATA_BLOB_BYTES {
                self.wait_hashed().await?;
                let full = Bytes::from(take(&mut self.data));
                self.hashing
                    .spawn(async move { (blob_of(&full).await, full) });
                self.data.reserve_exact(DATA_BLOB_BYTES);
            }
            content = later;
        }
        Ok(())
    }

    /// Entries must come in the order of tree and path.
    pub(super) async fn put_entry(&mut self, task: u32, entry: Entry) -> Result<(), Abort> {
        match &entry.kind {
            EntryKind::File(file) => self
                .names
                .update(encode(&(task, &entry.path, file.size, ""))),
            EntryKind::Link(target) => self.names.update(encode(&(task, &entry.path, 0, target))),
            EntryKind::Directory | EntryKind::Unreadable(_) | EntryKind::NotKept(_) => {}
        }
        self.entries.push(entry);
        self.end_pages(PAGE_BYTES).await
    }

    /// Tasks must come in the order of their indices.
    pub(super) async fn put_task(&mut self, task: TaskEntry) -> Result<(), Abort> {
        self.tasks.push(task);
        self.end_pages(PAGE_BYTES).await
    }

    /// Returns the digest of all files and links, which does not depend on their attributes.
    pub(super) async fn end_content(&mut self) -> Result<Digest, Abort> {
        self.wait_hashed().await?;
        if !self.data.is_empty() {
            let content = take(&mut self.data);
            let blob = self.add_blob(content).await?;
            self.manifest.data.push(blob);
        }
        let digest = take(&mut self.names).chain_update(encode(&self.manifest.data));
        Ok(Digest(digest.finalize().into()))
    }

    /// Stores all that is left, and returns the parts of the manifest, which are stored last.
    pub(super) async fn finish(&mut self) -> Result<Vec<Blob>, Abort> {
        self.end_pages(1).await?;
        let mut parts = Vec::new();
        for part in encode(&self.manifest).chunks(DATA_BLOB_BYTES) {
            parts.push(self.add_blob(part.into()).await?);
        }
        self.store_batch().await?;
        self.wait_written().await?;
        Ok(parts)
    }

    async fn wait_hashed(&mut self) -> Result<(), Abort> {
        if let Some(hashed) = self.hashing.join_next().await {
            let (blob, content) = hashed.map_err(|error| interrupted(&error))?;
            self.add_hashed(blob, content).await?;
            self.manifest.data.push(blob);
        }
        Ok(())
    }

    async fn wait_written(&mut self) -> Result<(), ReadError> {
        match self.writing.join_next().await {
            Some(written) => written.map_err(|error| interrupted(&error))?,
            None => Ok(()),
        }
    }

    async fn end_pages(&mut self, bytes_min: usize) -> Result<(), Abort> {
        if let Some(page) = self.entries.take_from(bytes_min) {
            self.manifest_path_bytes += page[0].path.len();
            if self.manifest_path_bytes > MANIFEST_PATH_BYTES_MAX {
                return Err(ErrorKind::Refused.because(TOO_MANY_PATHS).into());
            }
            let blob = self.add_page(encode(&page)).await?;
            self.manifest
                .entries
                .push((page[0].tree, page[0].path.clone(), blob));
        }
        if let Some(page) = self.tasks.take_from(bytes_min) {
            let blob = self.add_page(encode(&page)).await?;
            self.manifest.tasks.push((page[0].index, blob));
        }
        Ok(())
    }

    async fn add_page(&mut self, content: Vec<u8>) -> Result<Blob, Abort> {
        let Some(pages) = &mut self.held_pages else {
            return self.add_blob(content).await;
        };
        if pages.len() == HELD_PAGES_MAX {
            return Err(Abort::OverQuota);
        }
        let content = Bytes::from(content);
        let blob = blob_of(&content).await;
        pages.push((blob, content));
        Ok(blob)
    }

    async fn add_blob(&mut self, content: Vec<u8>) -> Result<Blob, Abort> {
        let content = Bytes::from(content);
        let blob = blob_of(&content).await;
        self.add_hashed(blob, content).await?;
        Ok(blob)
    }

    async fn add_hashed(&mut self, blob: Blob, content: Bytes) -> Result<(), Abort> {
        if self.batch.len() == BATCH_BLOBS {
            Box::pin(self.store_batch()).await?;
        }
        self.usage += blob.usage();
        if self.usage > self.room {
            return Err(Abort::OverQuota);
        }
        self.batch.push((blob, content));
        Ok(())
    }

    async fn store_batch(&mut self) -> Result<(), Abort> {
        let batch = take(&mut self.batch);
        if self.held_pages.is_some() {
            return Ok(());
        }
        // The log announces a batch only when the one before it is stored.
        self.wait_written().await?;
        let log = &self.results.log;
        let job = self.place.job;
        if !self.location.is_in_bucket {
            let blobs = batch.iter().map(|(blob, _)| *blob).collect();
            let step = CopyStep::Batch(self.location.id, blobs);
            log.commit(Command::RecordCopy(job, step.into())).await?;
        } else if log.state().kept_job(job).and_then(|kept| kept.draft) != Some(self.location) {
            return Err(ErrorKind::Refused
                .because("the copy is no longer wanted")
                .into());
        }
        let store = self.results.store_of(self.location)?.uncached.clone();
        let place = self.place.clone();
        let has_full_blob = batch
            .iter()
            .any(|(_, content)| content.len() == DATA_BLOB_BYTES);
        let write_all = async move {
            let write = |(blob, content)| store.write(&place, blob, content);
            try_join_all(batch.into_iter().map(write)).await.map(drop)
        };
        if has_full_blob {
            self.writing.spawn(write_all);
        } else {
            write_all.await?;
        }
        Ok(())
    }
}

fn interrupted(error: &JoinError) -> ReadError {
    ErrorKind::StoreUnavailable.because(format!("the copy was interrupted: {error}"))
}

impl<T: serde::Serialize> Page<T> {
    const EMPTY: Page<T> = Page {
        items: Vec::new(),
        bytes: 0,
    };

    fn push(&mut self, item: T) {
        self.bytes += encode(&item).len();
        self.items.push(item);
    }

    /// Takes the items once they have this size.
    fn take_from(&mut self, bytes_min: usize) -> Option<Vec<T>> {
        if self.bytes < bytes_min {
            return None;
        }
        Some(std::mem::replace(self, Page::EMPTY).items)
    }
}

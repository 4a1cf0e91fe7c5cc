//! Reads the index and the bytes of a kept copy. It needs only its store, and no cluster.

mod walk;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use model::files::kept::CopySummary;
use model::files::kept::index::{DATA_BLOB_BYTES, Entry, Manifest, StoredFile, TaskEntry};
use model::files::upload::Blob;
use model::jobs::attempt::AttemptResult;
use serde::de::DeserializeOwned;

pub use self::walk::Walk;
use crate::error::{ErrorKind, ReadError};
use crate::store::{CachedStore, Place};

/// How far the clock of a node may be ahead of the time of a copy.
pub(crate) const CLOCK_SKEW_MS: u64 = 2_000;

/// Decoded pages of each kind that a reader holds: for a path, the outline, and the logs.
const PAGES_MAX: usize = 3;

/// The copy of one job.
pub struct StoredCopy {
    /// The record of its job, and its blobs.
    pub manifest: Manifest,
    pub(crate) summary: CopySummary,
    pub(crate) place: Place,
    pub(crate) store: Arc<CachedStore>,
    /// The pages of an index that was made again from the nodes.
    pub(crate) rebuilt_pages: BTreeMap<Blob, Bytes>,
    tasks: Pages<TaskEntry>,
    entries: Pages<Entry>,
}

/// The bytes of a file that lie in one blob.
pub struct Fragment {
    pub(crate) blob: Blob,
    /// The place of the blob in [`Manifest::data`].
    pub(crate) number: usize,
    pub(crate) in_blob: Range<usize>,
    /// The offset of its first byte in the file.
    pub(crate) offset: u64,
    /// Its own digest and size, unless the copy is of version 3.
    pub(crate) own: Option<Blob>,
}

/// The least recently loaded first.
struct Pages<T>(Mutex<VecDeque<(Blob, Arc<[T]>)>>);

impl StoredCopy {
    /// Reads the manifest.
    pub async fn open(
        store: Arc<CachedStore>,
        place: Place,
        summary: CopySummary,
    ) -> Result<Arc<StoredCopy>, ReadError> {
        let mut bytes = Vec::new();
        for blob in &summary.manifest {
            bytes.extend_from_slice(&store.read(&place, *blob).await?);
        }
        Ok(Arc::new(StoredCopy::new(
            store,
            place,
            summary,
            decode(&bytes)?,
        )))
    }

    pub(crate) fn new(
        store: Arc<CachedStore>,
        place: Place,
        summary: CopySummary,
        manifest: Manifest,
    ) -> StoredCopy {
        StoredCopy {
            manifest,
            summary,
            place,
            store,
            rebuilt_pages: BTreeMap::new(),
            tasks: Pages(Mutex::default()),
            entries: Pages(Mutex::default()),
        }
    }

    /// One of the pages in [`Manifest::tasks`].
    pub async fn task_page(&self, blob: Blob) -> Result<Arc<[TaskEntry]>, ReadError> {
        self.tasks.load(self, blob).await
    }

    pub(crate) async fn entry_page(&self, blob: Blob) -> Result<Arc<[Entry]>, ReadError> {
        self.entries.load(self, blob).await
    }

    pub(crate) async fn task(&self, index: u32) -> Result<Option<TaskEntry>, ReadError> {
        let pages = &self.manifest.tasks;
        let earlier = &pages[..pages.partition_point(|(first, _)| *first <= index)];
        let Some((_, blob)) = earlier.last() else {
            return Ok(None);
        };
        let tasks = self.task_page(*blob).await?;
        let place = tasks.binary_search_by_key(&index, |task| task.index);
        Ok(place.ok().map(|place| tasks[place].clone()))
    }

    /// The attempt of a task whose files these are.
    pub fn attempt_of<'a>(&'a self, task: &'a TaskEntry) -> Option<&'a AttemptResult> {
        match &task.record {
            Some(record) => record.attempts.last(),
            None => self.manifest.job.attempts.last(),
        }
    }

    /// The blobs of its manifest and of its pages.
    pub(crate) fn index_blobs(&self) -> Vec<Blob> {
        let mut blobs = self.summary.manifest.clone();
        blobs.extend(self.manifest.tasks.iter().map(|(_, blob)| *blob));
        blobs.extend(self.manifest.entries.iter().map(|(.., blob)| *blob));
        blobs
    }

    /// All its blobs.
    pub(crate) fn blobs(&self) -> Vec<Blob> {
        [self.index_blobs(), self.manifest.data.clone()].concat()
    }

    /// The fragment with the byte at this offset of a file.
    pub fn fragment(&self, file: &StoredFile, offset: u64) -> Result<Fragment, ReadError> {
        let malformed = || ErrorKind::Damaged.because("its index is malformed");
        let position = |offset: u64| {
            usize::try_from(file.start.saturating_add(offset)).map_err(|_| malformed())
        };
        let number = position(offset)? / DATA_BLOB_BYTES;
        let blob = *self.manifest.data.get(number).ok_or_else(malformed)?;
        let base = number * DATA_BLOB_BYTES;
        let start = position(0)?.max(base);
        let end = position(file.size)?.min(base + blob.size as usize);
        if position(offset)? >= end {
            return Err(malformed());
        }
        let size = u32::try_from(end - start).map_err(|_| malformed())?;
        let offset = start as u64 - file.start;
        let digest = if size == blob.size {
            Some(blob.digest)
        } else if offset == 0 {
            file.first_digest
        } else {
            file.last_digest
        };
        Ok(Fragment {
            blob,
            number,
            in_blob: start - base..end - base,
            offset,
            own: digest.map(|digest| Blob { digest, size }),
        })
    }

    /// The bytes of a fragment.
    pub async fn read(&self, fragment: &Fragment) -> Result<Bytes, ReadError> {
        let content = self.store.read(&self.place, fragment.blob).await?;
        Ok(content.slice(fragment.in_blob.clone()))
    }
}

impl<T: DeserializeOwned> Pages<T> {
    async fn load(&self, copy: &StoredCopy, blob: Blob) -> Result<Arc<[T]>, ReadError> {
        // A reader of cached pages never waits, and other requests share its thread.
        tokio::task::consume_budget().await;
        let pages = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, page)) = pages().iter().find(|(held, _)| *held == blob) {
            return Ok(page.clone());
        }
        let content = match copy.rebuilt_pages.get(&blob) {
            Some(content) => content.clone(),
            None => Box::pin(copy.store.read(&copy.place, blob)).await?,
        };
        let page = Arc::<[T]>::from(decode::<Vec<T>>(&content)?);
        let mut pages = pages();
        if pages.len() == PAGES_MAX {
            pages.pop_front();
        }
        pages.push_back((blob, page.clone()));
        Ok(page)
    }
}

/// The bytes have their digest, so a failure is no damage that a repair could mend.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    model::format::decode(bytes).map_err(|error| ErrorKind::Refused.because(error.to_string()))
}

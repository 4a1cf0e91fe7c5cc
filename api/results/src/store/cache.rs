//! The blobs of one store that were read last. Each store has limits of its own, so one that does
//! not respond delays no read of another.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use model::files::upload::Blob;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::{BlobStore, Place};
use crate::error::{ErrorKind, ReadError};

const BYTES_MAX: usize = 40 << 20;
const BLOBS_MAX: usize = 256;
/// Bytes of the blobs that readers hold while they send them. Further readers rely on the cache.
const HELD_BYTES_MAX: usize = 256 << 20;
const CONCURRENT_LOADS_MAX: usize = 8;
/// How long a load waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// A blob with the id of its copy.
type Key = (LogIndex, Blob);

/// A store with its cache.
pub struct CachedStore {
    pub(crate) uncached: Arc<dyn BlobStore>,
    /// The least recently used first.
    blobs: Mutex<VecDeque<(Key, Bytes)>>,
    loads: Semaphore,
    held_bytes: Arc<Semaphore>,
}

impl CachedStore {
    /// Begins with an empty cache.
    pub fn new(store: Arc<dyn BlobStore>) -> Arc<CachedStore> {
        Arc::new(CachedStore {
            uncached: store,
            blobs: Mutex::default(),
            loads: Semaphore::new(CONCURRENT_LOADS_MAX),
            held_bytes: Arc::new(Semaphore::new(HELD_BYTES_MAX)),
        })
    }

    pub(crate) async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError> {
        if let Some(content) = self.get(place, blob) {
            return Ok(content);
        }
        let Ok(_permit) = timeout(TURN_TIMEOUT, self.loads.acquire()).await else {
            return Err(ErrorKind::StoreUnavailable.because("its store is too slow"));
        };
        if let Some(content) = self.get(place, blob) {
            return Ok(content);
        }
        let content = self.uncached.read(place, blob).await?;
        self.put(place, blob, content.clone());
        Ok(content)
    }

    /// Allows a reader to hold a blob, if there is memory for it.
    pub(crate) fn try_hold(&self, blob: Blob) -> Option<OwnedSemaphorePermit> {
        self.held_bytes
            .clone()
            .try_acquire_many_owned(blob.size)
            .ok()
    }

    pub(crate) fn put(&self, place: &Place, blob: Blob, content: Bytes) {
        let key = (place.copy, blob);
        let mut blobs = self.blobs.lock().unwrap_or_else(PoisonError::into_inner);
        blobs.retain(|(other, _)| *other != key);
        blobs.push_back((key, content));
        while blobs.len() > BLOBS_MAX
            || blobs.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > BYTES_MAX
        {
            blobs.pop_front();
        }
    }

    pub(crate) fn get(&self, place: &Place, blob: Blob) -> Option<Bytes> {
        let key = (place.copy, blob);
        let mut blobs = self.blobs.lock().unwrap_or_else(PoisonError::into_inner);
        let position = blobs.iter().rposition(|(other, _)| *other == key)?;
        let (_, content) = blobs.remove(position)?;
        blobs.push_back((key, content.clone()));
        Some(content)
    }
}

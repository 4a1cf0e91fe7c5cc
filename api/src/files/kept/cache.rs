//! The blobs of kept copies that were read last. Readers take small pieces and hold no blob, so
//! their number does not decide the memory of a head.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use model::LogIndex;
use model::files::upload::Blob;
use tokio::sync::Semaphore;

use crate::BackendError;

const BYTES_MAX: usize = 40 << 20;
const BLOBS_MAX: usize = 256;
const CONCURRENT_LOADS_MAX: usize = 4;

/// A blob with the id of its copy.
type Key = (LogIndex, Blob);

pub(crate) struct BlobCache {
    /// The least recently used first.
    blobs: Mutex<VecDeque<(Key, Bytes)>>,
    loads: Semaphore,
}

impl Default for BlobCache {
    fn default() -> Self {
        BlobCache {
            blobs: Mutex::default(),
            loads: Semaphore::new(CONCURRENT_LOADS_MAX),
        }
    }
}

impl BlobCache {
    pub(super) async fn get_or_load(
        &self,
        key: Key,
        load: impl Future<Output = Result<Bytes, BackendError>>,
    ) -> Result<Bytes, BackendError> {
        if let Some(content) = self.get(key) {
            return Ok(content);
        }
        let _permit = self.loads.acquire().await;
        if let Some(content) = self.get(key) {
            return Ok(content);
        }
        let content = load.await?;
        let mut blobs = self.blobs.lock().unwrap_or_else(PoisonError::into_inner);
        blobs.retain(|(other, _)| *other != key);
        blobs.push_back((key, content.clone()));
        while blobs.len() > BLOBS_MAX
            || blobs.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > BYTES_MAX
        {
            blobs.pop_front();
        }
        Ok(content)
    }

    fn get(&self, key: Key) -> Option<Bytes> {
        let mut blobs = self.blobs.lock().unwrap_or_else(PoisonError::into_inner);
        let position = blobs.iter().rposition(|(other, _)| *other == key)?;
        let (_, content) = blobs.remove(position)?;
        blobs.push_back((key, content.clone()));
        Some(content)
    }
}

//! The stores of the blobs of kept copies: the heads, a bucket, or memory.

mod bucket;
mod cache;
mod memory;

use std::sync::Arc;

use bytes::Bytes;
use checksum::Sha256;
use model::files::upload::{Blob, Digest};
use model::users::UserName;
use model::{ClusterId, JobId, LogIndex};

pub use self::bucket::{Bucket, Listed, Object, Objects};
pub use self::cache::CachedStore;
pub use self::memory::Memory;
use crate::error::ReadError;

/// Larger contents are hashed on a thread of their own.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// The stores of a cluster. New copies go into the bucket, if there is one.
#[derive(Clone)]
pub struct Stores {
    /// The disks of the heads.
    pub heads: Arc<dyn BlobStore>,
    /// The bucket of the site.
    pub bucket: Option<Bucket>,
}

/// The copy to which a blob belongs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Place {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The owner of its job.
    pub owner: UserName,
    /// Its job.
    pub job: JobId,
    /// The entry of the log that has begun it.
    pub copy: LogIndex,
}

/// A store of blobs.
#[async_trait::async_trait]
pub trait BlobStore: Send + Sync {
    /// Reads and verifies a blob. The error is [damage](ReadError::is_damage) only if it is certain
    /// that the store does not have these bytes.
    async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError>;

    /// Stores a blob durably. The caller has computed its digest.
    async fn write(&self, place: &Place, blob: Blob, content: Bytes) -> Result<(), ReadError>;
}

/// The blob with this content.
pub(crate) async fn blob_of(content: &Bytes) -> Blob {
    if content.len() > INLINE_BYTES_MAX {
        let content = content.clone();
        if let Ok(blob) = tokio::task::spawn_blocking(move || hash(&content)).await {
            return blob;
        }
    }
    hash(content)
}

fn hash(content: &[u8]) -> Blob {
    Blob {
        digest: Digest(Sha256::digest(content)),
        size: u32::try_from(content.len()).unwrap_or(u32::MAX),
    }
}

/// Passes on the content of a stored file or object if it is that of the blob.
async fn verified(name: &str, content: Option<Bytes>, blob: Blob) -> Result<Bytes, ReadError> {
    let problem = match content {
        Some(content) if blob_of(&content).await == blob => return Ok(content),
        Some(_) => "is damaged",
        None => "is missing",
    };
    Err(crate::error::ErrorKind::Damaged.because(format!("{name} {problem}")))
}

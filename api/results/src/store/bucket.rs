//! How copies lie in a bucket. A blob is `CLUSTER/JOB/COPY/DIGEST`, and `CLUSTER/JOB/COPY/root`
//! marks the copy as complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::files::kept::index::{CopyRoot, DATA_BLOB_BYTES, Manifest};
use model::files::kept::{CopyLocation, CopySummary, KeptCopy};
use model::files::upload::{Blob, Digest};
use model::format::{decode, encode};
use model::{ClusterId, JobId, LogIndex};

use super::{BlobStore, Place, hash, verified};
use crate::error::{ErrorKind, ReadError};

const ROOT: &str = "root";
const CONCURRENT_DELETES_MAX: usize = 8;

/// The server of a bucket. Errors have its own reason.
#[async_trait::async_trait]
pub trait Objects: Send + Sync {
    /// Creates or replaces an object.
    async fn put(&self, key: &str, content: Bytes) -> Result<(), ReadError>;

    /// `None` if the server says that there is no such object.
    async fn get(&self, key: &str) -> Result<Option<Bytes>, ReadError>;

    /// All objects whose keys begin like this.
    async fn list(&self, prefix: &str) -> Result<Vec<Object>, ReadError>;

    /// Deletes an object, if it exists.
    async fn delete(&self, key: &str) -> Result<(), ReadError>;
}

/// An entry in the list of a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    /// Its key.
    pub key: String,
    /// Its size.
    pub size: u64,
}

/// The copies in a bucket.
#[derive(Clone)]
pub struct Bucket(pub Arc<dyn Objects>);

/// The objects of one copy or draft.
#[derive(Default)]
pub struct Listed {
    pub(crate) blobs: Vec<Blob>,
    /// True if it is marked as complete.
    pub has_root: bool,
}

impl Bucket {
    /// Writes, reads, lists and deletes an object of this name.
    pub async fn probe(&self, key: &str) -> Result<(), ReadError> {
        let content = Bytes::from_static(b"GO-Docker checks that it can use this bucket.\n");
        self.0.put(key, content.clone()).await?;
        let read = self.0.get(key).await;
        let listed = self.0.list(key).await;
        self.0.delete(key).await?;
        let problem = if read? != Some(content) {
            "return"
        } else if !listed?.iter().any(|object| object.key == key) {
            "list"
        } else {
            return Ok(());
        };
        let message = format!("the bucket of the site: it does not {problem} a new object");
        Err(ErrorKind::StoreUnavailable.because(message))
    }

    /// The copies and drafts whose keys begin like this. Other objects are ignored. The places have
    /// no owner.
    pub async fn copies(&self, prefix: &str) -> Result<Vec<(Place, Listed)>, ReadError> {
        let mut copies = BTreeMap::<_, Listed>::new();
        for object in self.0.list(prefix).await? {
            let Some((copy, name)) = parse_key(&object.key) else {
                continue;
            };
            if name == ROOT {
                copies.entry(copy).or_default().has_root = true;
            } else if let Some(digest) = Digest::from_hex(name) {
                let size = u32::try_from(object.size).unwrap_or(u32::MAX);
                copies
                    .entry(copy)
                    .or_default()
                    .blobs
                    .push(Blob { digest, size });
            }
        }
        Ok(Vec::from_iter(copies.into_iter().map(
            |((cluster, job, copy), listed)| {
                let place = Place {
                    cluster: ClusterId(cluster),
                    owner: Default::default(),
                    job,
                    copy,
                };
                (place, listed)
            },
        )))
    }

    /// The root of a complete copy. Without an intact one, as in version 3, it is made from the
    /// manifest, and has no paths. `None` for a draft.
    pub async fn find_root(
        &self,
        place: &Place,
        listed: &Listed,
    ) -> Result<Option<CopyRoot>, ReadError> {
        if let Some(root) = self.root(place).await? {
            return Ok(Some(root));
        }
        for blob in &listed.blobs {
            if blob.size as usize >= DATA_BLOB_BYTES {
                continue;
            }
            let content = match self.read(place, *blob).await {
                Err(error) if error.is_damage() => continue,
                read => read?,
            };
            if let Ok(Manifest { job, .. }) = decode(&content)
                && job.id == place.job
            {
                let copy = KeptCopy {
                    location: CopyLocation {
                        id: place.copy,
                        is_in_bucket: true,
                        batches: 0,
                    },
                    at: job.finished_at,
                    summary: CopySummary {
                        manifest: vec![*blob],
                        ..CopySummary::default()
                    },
                };
                return Ok(Some(CopyRoot {
                    owner: job.owner,
                    paths: Vec::new(),
                    copy,
                }));
            }
        }
        Ok(None)
    }

    /// `None` if it is missing or damaged. It ends with the digest of the rest.
    pub(crate) async fn root(&self, place: &Place) -> Result<Option<CopyRoot>, ReadError> {
        let content = self.0.get(&key(place, ROOT)).await?.unwrap_or_default();
        Ok(match content.split_last_chunk() {
            Some((root, digest)) if hash(root).digest.0 == *digest => decode(root).ok(),
            Some(_) | None => None,
        })
    }

    pub(crate) async fn write_root(&self, place: &Place, root: &CopyRoot) -> Result<(), ReadError> {
        let mut content = encode(root);
        content.extend(hash(&content).digest.0);
        self.0.put(&key(place, ROOT), content.into()).await
    }

    pub(crate) async fn listed(&self, place: &Place) -> Result<Listed, ReadError> {
        let copy = self.copies(&key(place, "")).await?.pop();
        Ok(copy.map(|(_, listed)| listed).unwrap_or_default())
    }

    /// Deletes a copy, its root first.
    pub(crate) async fn delete(&self, place: &Place) -> Result<(), ReadError> {
        let listed = self.listed(place).await?;
        if listed.has_root {
            self.0.delete(&key(place, ROOT)).await?;
        }
        let keys = Vec::from_iter(
            listed
                .blobs
                .iter()
                .map(|blob| key(place, &blob.digest.hex())),
        );
        for batch in keys.chunks(CONCURRENT_DELETES_MAX) {
            try_join_all(batch.iter().map(|key| self.0.delete(key))).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl BlobStore for Bucket {
    async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError> {
        let key = key(place, &blob.digest.hex());
        let name = format!("the object {key} of the bucket");
        verified(&name, self.0.get(&key).await?, blob).await
    }

    async fn write(&self, place: &Place, blob: Blob, content: Bytes) -> Result<(), ReadError> {
        self.0.put(&key(place, &blob.digest.hex()), content).await
    }
}

fn key(place: &Place, name: &str) -> String {
    format!("{}/{}/{}/{name}", place.cluster, place.job, place.copy.0)
}

/// A cluster, a job and a copy.
type CopyKey = ([u8; 16], JobId, LogIndex);

fn parse_key(key: &str) -> Option<(CopyKey, &str)> {
    let mut parts = key.splitn(4, '/');
    let cluster = u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes();
    let job = JobId(parts.next()?.parse().ok()?);
    let copy = LogIndex(parts.next()?.parse().ok()?);
    Some(((cluster, job, copy), parts.next()?))
}

//! A store in memory, which stands for the heads or for the server of a bucket in tests.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use model::files::upload::Blob;
use model::users::UserName;

use super::{BlobStore, Object, Objects, Place, verified};
use crate::error::ReadError;

/// Contents by key.
#[derive(Default)]
pub struct Memory(Mutex<BTreeMap<String, Bytes>>);

impl Memory {
    /// All that is stored.
    pub fn contents(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The key of a blob. As on the heads, the copies of one user share equal blobs.
    pub fn key(owner: &UserName, blob: Blob) -> String {
        format!("{owner}/{}", blob.digest.hex())
    }
}

#[async_trait::async_trait]
impl BlobStore for Memory {
    async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError> {
        let key = Memory::key(&place.owner, blob);
        verified(&key, self.get(&key).await?, blob).await
    }

    async fn write(&self, place: &Place, blob: Blob, content: Bytes) -> Result<(), ReadError> {
        self.put(&Memory::key(&place.owner, blob), content).await
    }
}

#[async_trait::async_trait]
impl Objects for Memory {
    async fn put(&self, key: &str, content: Bytes) -> Result<(), ReadError> {
        self.contents().insert(key.into(), content);
        Ok(())
    }

    async fn get(&self, key: &str) -> Result<Option<Bytes>, ReadError> {
        Ok(self.contents().get(key).cloned())
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, ReadError> {
        let contents = self.contents();
        let matching = contents.iter().filter(|(key, _)| key.starts_with(prefix));
        Ok(Vec::from_iter(matching.map(|(key, content)| Object {
            key: key.clone(),
            size: content.len() as u64,
        })))
    }

    async fn delete(&self, key: &str) -> Result<(), ReadError> {
        self.contents().remove(key);
        Ok(())
    }
}

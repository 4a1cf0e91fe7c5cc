//! The disks of the heads as a store of kept copies.

use std::sync::Arc;

use bytes::Bytes;
use model::State;
use model::files::upload::Blob;
use model::store::ReplicatedStore;
use model::users::UserName;
use results::store::{BlobStore, Place, Stores};
use results::{ErrorKind, ReadError};
use transport::message::UploadError;

use super::Uploads;

/// Kept results and images leave this fraction of their own size free, up to one upload quota.
const RESERVE_DIVISOR: u64 = 4;

impl Uploads {
    /// The stores of kept copies, as this head reaches them.
    pub(crate) fn kept_stores(self: &Arc<Self>) -> Stores {
        Stores {
            heads: self.clone(),
            bucket: self.bucket.as_ref().map(|watched| watched.bucket()),
        }
    }

    /// Stores a blob that is new to the cluster. What never expires must leave room for uploads.
    pub(super) async fn write_new(
        &self,
        user: &UserName,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), UploadError> {
        let state = self.raft.read();
        let share = state.uploads().lasting_size().0 / RESERVE_DIVISOR;
        let reserve = share.min(state.policy().software.upload_quota.0);
        if state.uploads().is_only_kept(user, blob)
            && !self.store.has(user, blob)
            && !self.store.has_room(reserve + u64::from(blob.size))
            && !replaces_a_copy(&state, user)
        {
            return Err(UploadError::NoSpace);
        }
        self.write_local(user, blob, content).await
    }
}

/// True while a copy of this user is repaired or made smaller, which frees what it takes.
fn replaces_a_copy(state: &State, user: &UserName) -> bool {
    state.unsettled_kept_jobs().any(|(_, kept)| {
        let shrinks = kept.recipe().is_some_and(|copied| {
            let wanted = &kept.request.paths;
            wanted.len() < copied.paths.len() && wanted.iter().all(|one| copied.paths.contains(one))
        });
        kept.owner == *user && kept.draft.is_some() && (kept.damage.is_some() || shrinks)
    })
}

#[async_trait::async_trait]
impl BlobStore for Uploads {
    async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError> {
        if let Ok(content) = self.read_any(&place.owner, blob).await {
            return Ok(content);
        }
        let wanted = [(place.owner.clone(), blob)].into();
        let census = self.census_of_all(&self.raft.read(), wanted).await;
        if census.unheld.is_empty() {
            let found = self.read_any(&place.owner, blob).await;
            found.map_err(|error| ErrorKind::StoreUnavailable.because(error.to_string()))
        } else if census.silent.is_empty() {
            Err(ErrorKind::Damaged.because("the heads have lost a part of it"))
        } else {
            Err(ErrorKind::StoreUnavailable.because("no head that responds has a part of it"))
        }
    }

    async fn write(&self, place: &Place, blob: Blob, content: Bytes) -> Result<(), ReadError> {
        let written = self.write_verified(&place.owner, blob, content).await;
        written.map_err(|error| {
            ErrorKind::StoreUnavailable.because(match error {
                UploadError::NoSpace => {
                    "the disks of the heads have no room for it beside that for uploads".into()
                }
                other => other.to_string(),
            })
        })
    }
}

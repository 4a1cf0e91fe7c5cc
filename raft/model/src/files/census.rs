//! What follows from the heads' answers about their blobs. One that does not respond may have any.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::upload::Blob;
use crate::command::{ChangeUpload, UploadChange};
use crate::id::NodeId;
use crate::state::State;
use crate::users::UserName;

/// Blobs with their owners.
pub type Blobs = BTreeSet<(UserName, Blob)>;

/// What some heads have reported about some blobs.
pub struct Census {
    /// The blobs that none of them has reported.
    pub unheld: Blobs,
    /// The heads that have not responded.
    pub silent: Vec<NodeId>,
}

/// The blobs of all complete uploads.
pub fn needed_blobs(state: &State) -> Blobs {
    let uploads = state.uploads().all();
    let complete = uploads.filter(|(_, _, upload)| upload.is_complete);
    complete
        .flat_map(|(user, _, upload)| upload.blobs().map(|blob| (user.clone(), blob)))
        .collect()
}

/// Those of them that backups include.
pub fn backed_up_blobs(state: &State) -> Blobs {
    let complete = state.uploads().complete_with(|_, _| true);
    complete
        .filter(|(_, upload)| upload.is_backed_up())
        .flat_map(|(user, upload)| upload.blobs().map(|blob| (user.clone(), blob)))
        .collect()
}

impl Census {
    /// Records which blobs a head lacks; `None` if it has not responded.
    pub fn record(&mut self, head: NodeId, lacking: Option<Blobs>) {
        match lacking {
            Some(lacking) => self.unheld.retain(|blob| lacking.contains(blob)),
            None => self.silent.push(head),
        }
    }

    /// The blobs that may be lost with another head, which has given this response.
    pub fn only_on_other(&self, lacking: Option<Blobs>) -> Blobs {
        &self.unheld - &lacking.unwrap_or_default()
    }

    /// The uploads whose records contradict a census of all heads.
    pub fn changes(&self, state: &State) -> Vec<ChangeUpload> {
        let changes = state.uploads().all().filter_map(|(user, id, upload)| {
            let is_lost = upload
                .blobs()
                .any(|blob| self.unheld.contains(&(user.clone(), blob)));
            let differs = if is_lost {
                upload.is_complete && self.silent.is_empty()
            } else {
                upload.lost_at.is_some()
            };
            let build = upload.environment().map(|built| built.build);
            differs.then(|| ChangeUpload {
                user: user.clone(),
                id,
                change: UploadChange::SetLost { is_lost, build },
            })
        });
        changes.collect()
    }
}

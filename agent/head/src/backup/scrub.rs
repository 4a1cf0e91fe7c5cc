//! Verifies the blobs that lie both on this head and beside its backups, and repairs one copy from
//! the other. Everything here blocks.

use std::io;
use std::sync::Arc;

use api::backend::files::Blobs;
use model::files::upload::{Blob, Digest};
use model::users::UserName;
use model::{NodeId, State};
use tokio::runtime::Handle;
use transport::tls::SecretCipher;

use super::kept::{KeptDir, lasting_blobs};
use crate::uploads::Uploads;

/// Bytes that one pass reads of each copy. The next pass continues after them.
const PASS_BYTES: u64 = 8 << 30;

/// The two copies.
pub(super) struct Scrubber {
    pub(super) dir: KeptDir,
    pub(super) cipher: SecretCipher,
    pub(super) uploads: Arc<Uploads>,
    pub(super) head: NodeId,
}

impl Scrubber {
    /// Fetches the blobs that all heads have lost from the directory, as far as it has them.
    pub(super) fn restore_lost(&self, state: &State) {
        let uploads = state.uploads().all();
        for (user, _, upload) in uploads.filter(|(_, _, upload)| upload.lost_at.is_some()) {
            for blob in upload.blobs() {
                if !self.uploads.store().has(user, blob)
                    && let Some(content) = self.dir.read(blob, &self.cipher)
                {
                    self.restore(user, blob, &content);
                }
            }
        }
    }

    /// Verifies the next blobs. The next backup replaces the damaged files, or names what no head
    /// has either.
    pub(super) fn verify_next(&self, state: &State) -> io::Result<()> {
        let mut blobs = lasting_blobs(state);
        blobs.retain(|(_, blob)| self.dir.has(*blob));
        let pass = next_pass(blobs, self.dir.last_verified(self.head), PASS_BYTES);
        for (user, blob) in &pass {
            self.verify(user, *blob)?;
        }
        match pass.last() {
            Some((_, blob)) => self.dir.set_last_verified(self.head, blob.digest),
            None => Ok(()),
        }
    }

    fn verify(&self, user: &UserName, blob: Blob) -> io::Result<()> {
        if let Some(content) = self.dir.read_intact(blob, &self.cipher) {
            if self.uploads.store().read(user, blob).is_none() {
                self.restore(user, blob, &content);
            }
            return Ok(());
        }
        tracing::warn!(digest = %blob.digest, "a file beside the backups is damaged");
        // Heads drop a damaged copy when they read it, so the backup then knows that it lacks one.
        let _ = Handle::current().block_on(self.uploads.read_any(user, blob));
        self.dir.mark_damaged(blob)
    }

    /// A full disk of the head must not prevent the backup.
    fn restore(&self, user: &UserName, blob: Blob, content: &[u8]) {
        match self.uploads.store().write(user, blob, content) {
            Ok(()) => tracing::warn!(digest = %blob.digest, "restored a blob from the backups"),
            Err(error) => tracing::warn!(%error, "cannot restore a blob from the backups"),
        }
    }
}

/// The blobs after `last` in the order of their digests, and then the first ones, until they have
/// `bytes`. Equal blobs of several users stay together.
fn next_pass(blobs: Blobs, last: Option<Digest>, bytes: u64) -> Vec<(UserName, Blob)> {
    let mut order = Vec::from_iter(blobs);
    order.sort_by_key(|(_, blob)| (Some(blob.digest) <= last, blob.digest));
    let mut pass = Vec::new();
    let mut total = 0;
    for equal in order.chunk_by(|(_, one), (_, other)| one == other) {
        if total >= bytes {
            break;
        }
        for (user, blob) in equal {
            total += u64::from(blob.size);
            pass.push((user.clone(), *blob));
        }
    }
    pass
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_are_bounded_and_reach_every_blob_in_turn() {
        let stored = [("ann", 1), ("ann", 2), ("bob", 2), ("ann", 4), ("bob", 3)];
        let blobs = Blobs::from(stored.map(|(user, number)| {
            let digest = Digest([number; 32]);
            (user.into(), Blob { digest, size: 10 })
        }));
        let pass = |last: Option<u8>, bytes| {
            let pass = next_pass(blobs.clone(), last.map(|last| Digest([last; 32])), bytes);
            Vec::from_iter(pass.iter().map(|(_, blob)| blob.digest.0[0]))
        };
        assert_eq!(pass(None, 20), [1, 2, 2]);
        assert_eq!(pass(Some(2), 20), [3, 4]);
        assert_eq!(pass(Some(3), 20), [4, 1]);
        assert_eq!(pass(Some(3), 1_000), [4, 1, 2, 2, 3]);
    }
}

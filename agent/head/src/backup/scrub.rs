//! Verifies the blobs that lie both on this head and beside its backups, and repairs one copy from
//! the other. Everything here blocks.

use std::io;
use std::sync::Arc;

use model::files::upload::Blob;
use model::users::UserName;
use model::{NodeId, State};
use tokio::runtime::Handle;
use transport::tls::SecretCipher;

use super::kept::{KeptDir, lasting_blobs};
use crate::uploads::{Uploads, next_pass};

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

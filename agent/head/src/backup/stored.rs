//! The blobs of a backup as a store of kept copies, for reading them without a head.

use bytes::Bytes;
use model::files::upload::Blob;
use results::store::{BlobStore, Place};
use results::{ErrorKind, ReadError};
use transport::tls::SecretCipher;

use super::kept::KeptDir;

/// The blobs in the file of a backup, and beside it. Reading blocks.
pub struct BackupBlobs {
    pub(super) unpacked: blobs::Store,
    pub(super) beside: KeptDir,
    pub(super) cipher: SecretCipher,
}

#[async_trait::async_trait]
impl BlobStore for BackupBlobs {
    async fn read(&self, place: &Place, blob: Blob) -> Result<Bytes, ReadError> {
        let beside = || self.beside.read(blob, &self.cipher).map(Bytes::from);
        let content = self.unpacked.read(&place.owner, blob).or_else(beside);
        let name = blob.digest.hex();
        content.ok_or_else(|| {
            ErrorKind::Damaged.because(format!(
                "neither the backup nor the folder beside it has an intact {name}"
            ))
        })
    }

    async fn write(&self, _: &Place, _: Blob, _: Bytes) -> Result<(), ReadError> {
        Err(ErrorKind::Refused.because("a backup cannot be changed"))
    }
}

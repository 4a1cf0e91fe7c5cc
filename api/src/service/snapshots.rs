//! Backups of the cluster.

use api_types::cluster::snapshot::{SnapshotRequest, parse_passphrase};
use model::command::Command;
use model::users::{Role, Scope};

use super::caller::Caller;
use super::error::Error;
use crate::backend::SnapshotStream;

impl Caller {
    /// Takes a backup. For administrators.
    pub(crate) async fn save_snapshot(
        &self,
        request: &SnapshotRequest,
    ) -> Result<SnapshotStream, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let hint = "generate one: openssl rand -base64 32";
        let passphrase = parse_passphrase(&request.passphrase);
        let passphrase = passphrase.map_err(|reason| Error::invalid("passphrase", reason, hint))?;
        // No key leaves the head before its audit event is committed. After that entry, this head
        // also has every change that was acknowledged before the request.
        self.apply_and_read(Command::AuthorizeBackup).await?;
        let backend = self.service.backend();
        Ok(backend.save_snapshot(passphrase.into()).await?)
    }
}

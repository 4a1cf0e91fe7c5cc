//! Volumes: directories on the nodes that jobs can mount by name.

use api_types::files::volume::{Volume, VolumeList, VolumeRequest};
use model::cluster::policy;
use model::command::Command;
use model::projects::AccessList;
use model::users::Role;

use super::caller::Caller;
use super::error::Error;
use super::{Stored, convert};

impl Caller {
    /// Lists the volumes that the caller may mount. Administrators see all volumes.
    pub(crate) fn list_volumes(&self) -> Result<VolumeList, Error> {
        let (state, admin) = (self.read()?, self.has_role(Role::Admin));
        let visible = |volume: &&policy::Volume| admin || self.is_listed(&state, &volume.access);
        let volumes = state
            .volumes()
            .filter(visible)
            .map(|volume| convert::policy::volume(volume, admin));
        Ok(VolumeList {
            items: volumes.collect(),
        })
    }

    /// Returns a volume.
    pub(crate) fn show_volume(&self, name: &str) -> Result<Volume, Error> {
        let (state, admin) = (self.read()?, self.has_role(Role::Admin));
        let visible = |volume: &&policy::Volume| admin || self.is_listed(&state, &volume.access);
        let volume = state.volume(name).filter(visible);
        let volume = volume.ok_or_else(|| Error::unknown("volume", name))?;
        Ok(convert::policy::volume(volume, admin))
    }

    /// Creates or updates a volume. For administrators.
    pub(crate) async fn put_volume(
        &self,
        name: String,
        request: VolumeRequest,
    ) -> Result<Stored<Volume>, Error> {
        let is_new = self.service.state().volume(&name).is_none();
        let volume = policy::Volume {
            name,
            host_path: request.host_path,
            mount_path: request.mount_path,
            writable: request.writable,
            access: match request.access {
                Some(who) => convert::policy::access_list_from_api(who),
                None => AccessList::everyone(),
            },
        };
        let object = convert::policy::volume(&volume, true);
        self.apply(Command::PutVolume(volume)).await?;
        Ok(Stored { object, is_new })
    }

    /// Deletes a volume that no active job uses. For administrators.
    pub(crate) async fn remove_volume(&self, name: String) -> Result<(), Error> {
        self.apply(Command::RemoveVolume(name)).await
    }
}

//! Volumes: directories on the nodes that jobs can mount by name.

use api_types::files::volume::{Volume, VolumeList, VolumeRequest};
use axum::http::StatusCode;
use model::cluster::policy;
use model::command::Command;
use model::projects::AccessList;
use model::users::Role;

use crate::convert::{access_list, access_list_from_api};
use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the volumes that the caller may mount. Administrators see all volumes.
#[utoipa::path(
    get, path = "/volumes", tag = "volumes", responses((status = 200, body = VolumeList)),
)]
pub(crate) async fn list_volumes(caller: Caller) -> Result<Json<VolumeList>, Error> {
    Ok(Json(caller.list_volumes()?))
}

/// Show a volume.
#[utoipa::path(
    get, path = "/volumes/{name}", tag = "volumes",
    params(("name" = String, Path, description = "Volume name")),
    responses((status = 200, body = Volume)),
)]
pub(crate) async fn show_volume(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<Volume>, Error> {
    let state = caller.read()?;
    let admin = caller.has_role(Role::Admin);
    let visible = |volume: &&policy::Volume| admin || caller.is_listed(&state, &volume.access);
    let volume = state.volume(&name).filter(visible);
    let volume = volume.ok_or_else(|| Error::unknown("volume", &name))?;
    Ok(Json(volume_to_api(volume, admin)))
}

/// Create or update a volume. For administrators.
#[utoipa::path(
    put, path = "/volumes/{name}", tag = "volumes",
    params(("name" = String, Path, description = "Volume name")),
    request_body = VolumeRequest,
    responses((status = 200, body = Volume), (status = 201, body = Volume)),
)]
pub(crate) async fn put_volume(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<VolumeRequest>,
) -> Result<Stored<Volume>, Error> {
    let is_new = caller.service.state().volume(&name).is_none();
    let volume = policy::Volume {
        name,
        host_path: request.host_path,
        mount_path: request.mount_path,
        writable: request.writable,
        access: match request.access {
            Some(who) => access_list_from_api(who),
            None => AccessList::everyone(),
        },
    };
    let object = volume_to_api(&volume, true);
    caller.apply(Command::PutVolume(volume)).await?;
    Ok(Stored { object, is_new })
}

/// Delete a volume that no active job uses. For administrators.
#[utoipa::path(
    delete, path = "/volumes/{name}", tag = "volumes",
    params(("name" = String, Path, description = "Volume name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_volume(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.apply(Command::RemoveVolume(name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Lists the volumes that the caller may mount. Administrators see all volumes.
    pub(crate) fn list_volumes(&self) -> Result<VolumeList, Error> {
        let state = self.read()?;
        let admin = self.has_role(Role::Admin);
        let visible = |volume: &&policy::Volume| admin || self.is_listed(&state, &volume.access);
        let volumes = state
            .volumes()
            .filter(visible)
            .map(|volume| volume_to_api(volume, admin));
        Ok(VolumeList {
            items: volumes.collect(),
        })
    }
}

/// Converts a volume. Only administrators may see its host path and access list.
fn volume_to_api(volume: &policy::Volume, is_admin: bool) -> Volume {
    Volume {
        name: volume.name.clone(),
        host_path: is_admin.then(|| volume.host_path.clone()),
        access: is_admin.then(|| access_list(&volume.access)),
        mount_path: volume.mount_path.clone(),
        writable: volume.writable,
    }
}

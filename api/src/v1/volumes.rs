//! Volumes: directories on the nodes that jobs can mount by name.

use api_types::files::volume::{Volume, VolumeList, VolumeRequest};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the volumes that the caller may mount. Administrators see all volumes.
#[utoipa::path(
    get, path = "/volumes", tag = "volumes", responses((status = 200, body = VolumeList)),
)]
pub(crate) async fn list_volumes(caller: Caller) -> Result<axum::Json<VolumeList>, Error> {
    Ok(axum::Json(caller.list_volumes()?))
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
) -> Result<axum::Json<Volume>, Error> {
    Ok(axum::Json(caller.show_volume(&name)?))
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
    caller.put_volume(name, request).await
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
    caller.remove_volume(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

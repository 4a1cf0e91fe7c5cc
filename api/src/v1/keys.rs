//! SSH public keys of users.

use api_types::users::key::{SshKey, SshKeyList, SshKeyRequest};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's SSH public keys.
#[utoipa::path(get, path = "/keys", tag = "keys", responses((status = 200, body = SshKeyList)))]
pub(crate) async fn list_keys(caller: Caller) -> Result<axum::Json<SshKeyList>, Error> {
    Ok(axum::Json(caller.list_keys()?))
}

/// Add an SSH public key for the caller. The token also needs the scope `jobs`.
#[utoipa::path(
    post, path = "/keys", tag = "keys", request_body = SshKeyRequest,
    responses((status = 201, body = SshKey)),
)]
pub(crate) async fn add_key(
    caller: Caller,
    Json(request): Json<SshKeyRequest>,
) -> Result<(StatusCode, axum::Json<SshKey>), Error> {
    Ok((
        StatusCode::CREATED,
        axum::Json(caller.add_key(request).await?),
    ))
}

/// Remove one of the caller's SSH public keys.
#[utoipa::path(
    delete, path = "/keys/{fingerprint}", tag = "keys",
    params(("fingerprint" = String, Path, description = "`SHA256:…`, percent-encoded")),
    responses((status = 204)),
)]
pub(crate) async fn remove_key(
    caller: Caller,
    PathName(fingerprint): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_key(fingerprint).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the SSH public keys of a user.
#[utoipa::path(
    get, path = "/users/{name}/keys", tag = "keys", params(("name" = String, Path)),
    responses((status = 200, body = SshKeyList)),
)]
pub(crate) async fn list_user_keys(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<SshKeyList>, Error> {
    Ok(axum::Json(caller.list_user_keys(&name)?))
}

/// Remove all SSH public keys of a user.
#[utoipa::path(
    delete, path = "/users/{name}/keys", tag = "keys", params(("name" = String, Path)),
    responses((status = 204)),
)]
pub(crate) async fn remove_user_keys(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_user_keys(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

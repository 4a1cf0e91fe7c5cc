//! Identity providers: list, configure, test and remove them. For administrators.

use api_types::users::identity_provider::{
    IdentityProvider, IdentityProviderList, IdentityProviderRequest, IdentityProviderTestRequest,
    IdentityProviderTestResponse,
};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the identity providers. For administrators.
#[utoipa::path(
    get, path = "/identity-providers", tag = "identity-providers",
    responses((status = 200, body = IdentityProviderList)),
)]
pub(crate) async fn list_identity_providers(
    caller: Caller,
) -> Result<axum::Json<IdentityProviderList>, Error> {
    Ok(axum::Json(caller.list_identity_providers()?))
}

/// Create or update an identity provider. For administrators.
///
/// This does not connect to the provider; use `POST /identity-providers/{name}/test` for that.
#[utoipa::path(
    put, path = "/identity-providers/{name}", tag = "identity-providers",
    params(("name" = String, Path, description = "Name of the identity provider")),
    request_body = IdentityProviderRequest,
    responses((status = 200, body = IdentityProvider), (status = 201, body = IdentityProvider)),
)]
pub(crate) async fn put_identity_provider(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<IdentityProviderRequest>,
) -> Result<Stored<IdentityProvider>, Error> {
    caller.put_identity_provider(name, request).await
}

/// Delete an identity provider. Its users keep their accounts and jobs, but can no longer log in.
/// For administrators.
#[utoipa::path(
    delete, path = "/identity-providers/{name}", tag = "identity-providers",
    params(("name" = String, Path, description = "Name of the identity provider")),
    responses((status = 204)),
)]
pub(crate) async fn remove_identity_provider(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_identity_provider(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Look up a user at an identity provider, from this head. For administrators.
#[utoipa::path(
    post, path = "/identity-providers/{name}/test", tag = "identity-providers",
    params(("name" = String, Path, description = "Name of the identity provider")),
    request_body = IdentityProviderTestRequest,
    responses((status = 200, body = IdentityProviderTestResponse)),
)]
pub(crate) async fn test_identity_provider(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<IdentityProviderTestRequest>,
) -> Result<axum::Json<IdentityProviderTestResponse>, Error> {
    Ok(axum::Json(
        caller.test_identity_provider(name, request).await?,
    ))
}

//! Bearer tokens: list, create, rotate and revoke them.

use api_types::users::token::{RotateRequest, TokenList, TokenRequest, TokenResponse};
use axum::http::StatusCode;

use crate::front_end::extract::{OptionalJson, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's tokens.
#[utoipa::path(get, path = "/tokens", tag = "tokens", responses((status = 200, body = TokenList)))]
pub(crate) async fn list_tokens(caller: Caller) -> Result<axum::Json<TokenList>, Error> {
    Ok(axum::Json(caller.list_tokens()?))
}

/// List the tokens of a user. Administrators can list those of all users, other users only their
/// own.
#[utoipa::path(
    get, path = "/users/{name}/tokens", tag = "tokens",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = TokenList)),
)]
pub(crate) async fn list_user_tokens(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<TokenList>, Error> {
    Ok(axum::Json(caller.list_user_tokens(&name)?))
}

/// Revoke all tokens of a user, except the one of this request. Administrators can revoke those of
/// all users, other users only their own.
#[utoipa::path(
    delete, path = "/users/{name}/tokens", tag = "tokens",
    params(("name" = String, Path, description = "User name")),
    responses((status = 204)),
)]
pub(crate) async fn revoke_user_tokens(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.revoke_user_tokens(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create a token for the caller.
///
/// Without the password, the new token cannot outlive the token of this request.
#[utoipa::path(
    post, path = "/tokens", tag = "tokens", request_body = TokenRequest,
    responses((status = 201, body = TokenResponse)),
)]
pub(crate) async fn create_token(
    caller: Caller,
    OptionalJson(request): OptionalJson<TokenRequest>,
) -> Result<(StatusCode, axum::Json<TokenResponse>), Error> {
    Ok((
        StatusCode::CREATED,
        axum::Json(caller.create_token(request).await?),
    ))
}

/// Replace one of the caller's tokens with a new one that has the same label and scopes. The old
/// token is revoked at the same time.
#[utoipa::path(
    post, path = "/tokens/{id}/rotate", tag = "tokens",
    params(("id" = String, Path, description = "Public ID of the token")),
    request_body = RotateRequest,
    responses((status = 201, body = TokenResponse)),
)]
pub(crate) async fn rotate_token(
    caller: Caller,
    PathName(id): PathName,
    OptionalJson(request): OptionalJson<RotateRequest>,
) -> Result<(StatusCode, axum::Json<TokenResponse>), Error> {
    Ok((
        StatusCode::CREATED,
        axum::Json(caller.rotate_token(id, request).await?),
    ))
}

/// Revoke a token. Administrators can revoke those of all users, other users only their own.
#[utoipa::path(
    delete, path = "/tokens/{id}", tag = "tokens",
    params(("id" = String, Path, description = "Public ID of the token")),
    responses((status = 204)),
)]
pub(crate) async fn revoke_token(
    caller: Caller,
    PathName(id): PathName,
) -> Result<StatusCode, Error> {
    caller.revoke_token(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

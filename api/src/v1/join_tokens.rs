//! Join tokens, each of which admits one node. For administrators.

use api_types::nodes::join_token::{JoinTokenList, JoinTokenRequest, JoinTokenResponse};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the join tokens that have not expired.
#[utoipa::path(
    get, path = "/join-tokens", tag = "join-tokens",
    responses((status = 200, body = JoinTokenList)),
)]
pub(crate) async fn list_join_tokens(caller: Caller) -> Result<axum::Json<JoinTokenList>, Error> {
    Ok(axum::Json(caller.list_join_tokens()?))
}

/// Create a join token, which admits one node.
#[utoipa::path(
    post, path = "/join-tokens", tag = "join-tokens", request_body = JoinTokenRequest,
    responses((status = 201, body = JoinTokenResponse)),
)]
pub(crate) async fn create_join_token(
    caller: Caller,
    Json(request): Json<JoinTokenRequest>,
) -> Result<(StatusCode, axum::Json<JoinTokenResponse>), Error> {
    Ok((
        StatusCode::CREATED,
        axum::Json(caller.create_join_token(request).await?),
    ))
}

/// Revoke a join token that has not been used.
#[utoipa::path(
    delete, path = "/join-tokens/{id}", tag = "join-tokens",
    params(("id" = String, Path, description = "Public ID of the join token")),
    responses((status = 204)),
)]
pub(crate) async fn revoke_join_token(
    caller: Caller,
    PathName(id): PathName,
) -> Result<StatusCode, Error> {
    caller.revoke_join_token(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

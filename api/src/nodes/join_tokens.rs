//! Join tokens, each of which admits one node. For administrators.

use api_types::nodes::join_token::{self, JoinTokenList, JoinTokenRequest, JoinTokenResponse};
use axum::http::StatusCode;
use model::Millis;
use model::command::{Command, CreateJoinToken};
use model::nodes::JoinToken;
use model::users::{Role, Scope, TokenId};

use crate::convert;
use crate::credentials;
use crate::front_end::extract::{Json, PathName};
use crate::limits::{JOIN_TOKEN_SECONDS_DEFAULT, JOIN_TOKEN_SECONDS_MAX, TOKEN_SECONDS_MIN};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the join tokens that have not expired.
#[utoipa::path(
    get, path = "/join-tokens", tag = "join-tokens",
    responses((status = 200, body = JoinTokenList)),
)]
pub(crate) async fn list_join_tokens(caller: Caller) -> Result<Json<JoinTokenList>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    let state = caller.service.state();
    let now = caller.service.now();
    let tokens = state.join_tokens().filter(|token| token.expires_at > now);
    let items = tokens.map(join_token_to_api).collect();
    Ok(Json(JoinTokenList { items }))
}

/// Create a join token, which admits one node.
#[utoipa::path(
    post, path = "/join-tokens", tag = "join-tokens", request_body = JoinTokenRequest,
    responses((status = 201, body = JoinTokenResponse)),
)]
pub(crate) async fn create_join_token(
    caller: Caller,
    Json(request): Json<JoinTokenRequest>,
) -> Result<(StatusCode, Json<JoinTokenResponse>), Error> {
    let seconds = request.ttl_seconds.unwrap_or(JOIN_TOKEN_SECONDS_DEFAULT);
    if !(TOKEN_SECONDS_MIN..=JOIN_TOKEN_SECONDS_MAX).contains(&seconds) {
        let message = format!("must be {TOKEN_SECONDS_MIN} to {JOIN_TOKEN_SECONDS_MAX} seconds");
        return Err(Error::invalid(
            "ttl_seconds",
            message,
            "choose a lifetime within these limits",
        ));
    }
    let (id, secret) = credentials::join_secret();
    let id = TokenId(id);
    let role = request.role;
    let expires_at = caller.service.now().plus(Millis::seconds(seconds));
    caller
        .apply(Command::CreateJoinToken(CreateJoinToken {
            id: id.clone(),
            hash: credentials::digest(&secret),
            role,
            by: caller.name().clone(),
            expires_at,
        }))
        .await?;
    let created = JoinTokenResponse {
        token: caller
            .service
            .backend()
            .encode_join_token(&id, &secret, role),
        id: id.0,
        role: request.role,
        expires_at: convert::time(expires_at),
    };
    Ok((StatusCode::CREATED, Json(created)))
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
    let id = TokenId(id.chars().take(64).collect());
    caller.apply(Command::RevokeJoinToken(id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn join_token_to_api(token: &JoinToken) -> join_token::JoinToken {
    join_token::JoinToken {
        id: token.id.0.clone(),
        role: token.role,
        created_by: token.created_by.0.clone(),
        expires_at: convert::time(token.expires_at),
        used_by: token.used_by.map(|(node, _)| node.0),
    }
}

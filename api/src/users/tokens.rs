//! Bearer tokens: list, create, rotate and revoke them.

use std::collections::BTreeSet;

use api_types::users::token::{self, RotateRequest, TokenList, TokenRequest, TokenResponse};
use axum::http::StatusCode;
use model::command::{Command, RevokeToken, RotateToken};
use model::name::is_printable_name;
use model::users::{Role, Scope, Token, TokenId, UserName};
use model::{Millis, State, Timestamp};

use super::find_visible;
use crate::admission::logins::LoginSource;
use crate::convert;
use crate::credentials;
use crate::front_end::extract::{Json, OptionalJson, PathName};
use crate::limits::{
    RECENT_SIGN_ON_SECONDS, TOKEN_SECONDS_DEFAULT, TOKEN_SECONDS_MAX, TOKEN_SECONDS_MIN,
};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Longer ids in requests are truncated, so that they cannot fill the log.
const TOKEN_ID_CHARS_MAX: usize = 64;

/// List the caller's tokens.
#[utoipa::path(get, path = "/tokens", tag = "tokens", responses((status = 200, body = TokenList)))]
pub(crate) async fn list_tokens(caller: Caller) -> Result<Json<TokenList>, Error> {
    let state = caller.read()?;
    Ok(Json(list(&state, &caller, caller.name())))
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
) -> Result<Json<TokenList>, Error> {
    let state = caller.read()?;
    let user = find_visible(&state, &caller, &name)?;
    Ok(Json(list(&state, &caller, &user.name)))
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
    let user = find_visible(&caller.service.state(), &caller, &name)?
        .name
        .clone();
    caller.apply(Command::RevokeTokens(user)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create a token for the caller.
///
/// Without the password or a single sign-on in the last ten minutes, the new token cannot outlive
/// the token of this request. The policy of the cluster may limit the life of all tokens.
#[utoipa::path(
    post, path = "/tokens", tag = "tokens", request_body = TokenRequest,
    responses((status = 201, body = TokenResponse)),
)]
pub(crate) async fn create_token(
    caller: Caller,
    OptionalJson(request): OptionalJson<TokenRequest>,
) -> Result<(StatusCode, Json<TokenResponse>), Error> {
    if !request.label.is_empty() && !is_printable_name(&request.label) {
        let message = "must be at most 128 printable bytes";
        return Err(Error::invalid("label", message, "choose a short label"));
    }
    let default_expiry = caller.service.token_expiry(TOKEN_SECONDS_DEFAULT);
    let with_password = request.password.is_some() || has_just_signed_on(&caller);
    let expiry = token_expiry(&caller, request.ttl_seconds, default_expiry, with_password)?;
    let scopes = scopes(&caller, request.scopes)?;
    let (text, token) = credentials::new_token(caller.name().clone(), &request.label, expiry);
    let token = Token { scopes, ..token };
    let id = token.id.0.clone();
    let create = Command::CreateToken(token);
    store_token(&caller, request.password, create).await?;
    let created = TokenResponse {
        token: text,
        id,
        expires_at: convert::time(expiry),
    };
    Ok((StatusCode::CREATED, Json(created)))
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
) -> Result<(StatusCode, Json<TokenResponse>), Error> {
    let old = TokenId(id.chars().take(TOKEN_ID_CHARS_MAX).collect());
    let state = caller.service.state();
    let old_token = state
        .token(&old)
        .filter(|token| token.user == *caller.name());
    let old_token = old_token.ok_or_else(|| Error::not_found(format!("token {}", old.0)))?;
    if !old_token.scopes.is_subset(&caller.scopes) {
        let detail = "the token to rotate has scopes that the token of this request lacks";
        let hint = "log in, or send the request with the token to rotate";
        return Err(Error::forbidden(detail, hint));
    }
    let default_expiry = old_token.expires_at;
    let with_password = request.password.is_some() || has_just_signed_on(&caller);
    let expiry = token_expiry(&caller, request.ttl_seconds, default_expiry, with_password)?;
    let (text, token) = credentials::new_token(caller.name().clone(), &old_token.label, expiry);
    let rotate = RotateToken {
        old,
        user: caller.name().clone(),
        id: token.id.clone(),
        hash: token.hash,
        expires_at: expiry,
    };
    let rotate = Command::RotateToken(rotate);
    store_token(&caller, request.password, rotate).await?;
    let created = TokenResponse {
        token: text,
        id: token.id.0,
        expires_at: convert::time(expiry),
    };
    Ok((StatusCode::CREATED, Json(created)))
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

impl Caller {
    /// Revokes a token. Administrators can revoke those of all users, other users only their own.
    pub(crate) async fn revoke_token(&self, id: String) -> Result<(), Error> {
        let user = (!self.has_role(Role::Admin)).then(|| self.name().clone());
        let revoke = RevokeToken {
            id: TokenId(id.chars().take(TOKEN_ID_CHARS_MAX).collect()),
            user,
        };
        self.apply(Command::RevokeToken(revoke)).await
    }
}

/// The expiry time of a new token. Without the password it cannot outlive the token of the
/// request, so that a stolen token cannot be renewed forever.
fn token_expiry(
    caller: &Caller,
    ttl_seconds: Option<u64>,
    default_expiry: Timestamp,
    with_password: bool,
) -> Result<Timestamp, Error> {
    let own_expiry = caller.expires_at;
    let Some(seconds) = ttl_seconds else {
        return Ok(if with_password {
            default_expiry
        } else {
            default_expiry.min(own_expiry)
        });
    };
    if let Some(max) = caller.service.state().policy().web.max_token_lifetime
        && Millis::seconds(seconds) > max
    {
        let message = format!(
            "this cluster limits the life of tokens to {} seconds",
            max.0 / 1000
        );
        let hint = "choose a shorter lifetime, or ask an administrator about --max-token-lifetime";
        return Err(Error::invalid("ttl_seconds", message, hint));
    }
    if !(TOKEN_SECONDS_MIN..=TOKEN_SECONDS_MAX).contains(&seconds) {
        let message = format!("must be {TOKEN_SECONDS_MIN} to {TOKEN_SECONDS_MAX} seconds");
        let hint = "choose a lifetime within these limits";
        return Err(Error::invalid("ttl_seconds", message, hint));
    }
    let expiry = caller.service.now().plus(Millis::seconds(seconds));
    if expiry > own_expiry && !with_password && caller.signed_on_at().is_some() {
        let detail = "a token that outlives your login requires a recent sign-on";
        return Err(Error::forbidden(
            detail,
            "log in again, and repeat this within ten minutes",
        ));
    }
    if expiry > own_expiry && !with_password {
        let detail = format!(
            "the token of this request expires at {}; a later expiry requires your password",
            convert::time(own_expiry)
        );
        let hint = "send `password`, or a shorter `ttl_seconds`";
        let error = Error::new(Code::PasswordRequired, detail, hint);
        return Err(error.with_field("password"));
    }
    Ok(expiry)
}

/// Proposes a command that creates a token, authorized by the password if given, else by the
/// caller's token.
async fn store_token(
    caller: &Caller,
    password: Option<String>,
    command: Command,
) -> Result<(), Error> {
    let Some(password) = password else {
        if has_just_signed_on(caller) {
            let confirmed = Caller::with_password(
                caller.service.clone(),
                caller.user.clone(),
                caller.request.clone(),
            );
            return confirmed.apply(command).await;
        }
        return caller.apply(command).await;
    };
    let user = caller
        .service
        .check_password(&caller.name().0, &password, LoginSource::Token)
        .await?;
    if user.must_change_password {
        let detail = "the password must be changed first";
        let hint = "log in with it and a new password";
        return Err(Error::forbidden(detail, hint));
    }
    let caller = Caller::with_password(caller.service.clone(), user, caller.request.clone());
    caller.apply(command).await
}

fn has_just_signed_on(caller: &Caller) -> bool {
    let recent = Millis::seconds(RECENT_SIGN_ON_SECONDS);
    caller
        .signed_on_at()
        .is_some_and(|at| caller.service.now().since(at) < recent)
}

fn list(state: &State, caller: &Caller, user: &UserName) -> TokenList {
    let mut tokens: Vec<_> = state.tokens_of(user).collect();
    tokens.sort_by_key(|token| token.created_at);
    let tokens = tokens.into_iter();
    let items = tokens.map(|token| token_to_api(token, caller.token_id()));
    TokenList {
        items: items.collect(),
    }
}

/// The requested scopes, which must be a subset of those of the caller's token.
fn scopes(caller: &Caller, requested: Option<Vec<Scope>>) -> Result<BTreeSet<Scope>, Error> {
    let own = &caller.scopes;
    let Some(requested) = requested else {
        return Ok(own.clone());
    };
    let is_missing = |scope: &&Scope| !own.contains(scope);
    if let Some(scope) = requested.iter().find(is_missing) {
        let message = format!("the token of this request lacks `{}`", scope.as_str());
        let hint = "request fewer scopes, or log in";
        return Err(Error::invalid("scopes", message, hint));
    }
    if requested.is_empty() {
        let message = "must not be empty";
        let hint = "request at least one scope, or omit the field";
        return Err(Error::invalid("scopes", message, hint));
    }
    Ok(requested.into_iter().collect())
}

/// Converts a token. `current` is the ID of the token of the request.
fn token_to_api(token: &Token, current: &str) -> token::Token {
    token::Token {
        id: token.id.0.clone(),
        user: token.user.0.clone(),
        label: token.label.clone(),
        created_at: convert::time(token.created_at),
        expires_at: convert::time(token.expires_at),
        current: token.id.0 == current,
        scopes: token.scopes.iter().copied().collect(),
    }
}

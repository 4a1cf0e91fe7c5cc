//! One-time codes, with which `goctl open` passes its login to a browser.
//!
//! A code is the encrypted IDs of two tokens: that of the caller, and a short-lived *marker* whose
//! secret is discarded. Using the code revokes the marker, which succeeds once in the cluster.

use api_types::problem::{MEDIA_TYPE, Problem};
use api_types::users::login::{LoginCode, LoginResponse};
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Millis;
use model::users::{Scope, Token, TokenId};

use super::login;
use crate::admission::pool::Client;
use crate::front_end::extract::Json;
use crate::limits::{
    BARRIER_TIMEOUT, LOGIN_CODE_SECONDS, LOGIN_TOKEN_SECONDS, PASSWORD_REQUEST_BYTES_MAX,
};
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};
use crate::{convert, credentials};

/// Label of markers, and associated data with which codes are encrypted.
const LABEL: &str = "login code";

/// Create a one-time code that logs the caller in elsewhere, such as in a browser.
#[utoipa::path(
    post, path = "/login-codes", tag = "login", responses((status = 201, body = LoginCode)),
)]
pub(crate) async fn create_login_code(
    caller: Caller,
) -> Result<(StatusCode, Json<LoginCode>), Error> {
    let (_, marker) = derive_token(&caller, LABEL, LOGIN_CODE_SECONDS);
    let ids = format!("{} {}", caller.token_id(), marker.id.0);
    let ciphertext = caller.service.backend().encrypt_for(LABEL, ids.as_bytes());
    let ciphertext = ciphertext.ok_or_else(|| Error::internal("cannot encrypt the code"))?;
    let scopes = [Scope::Account].into();
    caller.store_login_token(Token { scopes, ..marker }).await?;
    let code = URL_SAFE_NO_PAD.encode(ciphertext);
    let code = LoginCode { code };
    Ok((StatusCode::CREATED, Json(code)))
}

/// Log in with a one-time code and create a bearer token.
///
/// The token has the scopes of the one that created the code, and does not expire after it.
#[utoipa::path(
    post, path = "/login:code", tag = "login", request_body = LoginCode,
    responses(
        (status = 200, body = LoginResponse),
        (status = 401, body = Problem, content_type = MEDIA_TYPE,
            description = "The code is invalid, has expired, or has been used"),
    ),
)]
pub(crate) async fn log_in_with_code(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<LoginCode, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<Json<LoginResponse>, Error> {
    let (creator, marker) = service.decrypt_code(&request.code).ok_or_else(invalid)?;
    // The code may be newer than the state that this head has applied.
    let permit = service
        .admission
        .token_lookup(&Client::at(info.source_ip))?;
    service.barrier(BARRIER_TIMEOUT).await?;
    drop(permit);
    let state = service.state();
    let is_unused = (state.token(&marker)).is_some_and(|token| token.expires_at > service.now());
    let creator = state.token(&creator).filter(|_| is_unused);
    let creator = creator.ok_or_else(invalid)?;
    let caller = service.token_caller(&state, creator, info).await?;
    match caller.revoke_token(marker.0).await {
        Err(error) if error.code == Code::NotFound => return Err(invalid()),
        revoked => revoked?,
    }
    let (text, token) = derive_token(&caller, login::LABEL, LOGIN_TOKEN_SECONDS);
    let expires_at = convert::time(token.expires_at);
    caller.store_login_token(token).await?;
    Ok(Json(LoginResponse {
        token: text,
        user: caller.user.name.0,
        expires_at,
        // Only the password proves a device.
        device: String::new(),
    }))
}

impl Service {
    fn decrypt_code(&self, code: &str) -> Option<(TokenId, TokenId)> {
        let ciphertext = URL_SAFE_NO_PAD.decode(code).ok()?;
        let ids = self.backend().decrypt_for(LABEL, &ciphertext)?;
        let (creator, marker) = std::str::from_utf8(&ids).ok()?.split_once(' ')?;
        Some((TokenId(creator.into()), TokenId(marker.into())))
    }
}

/// A token with the scopes of the caller that expires after `seconds`, or with the caller's.
fn derive_token(caller: &Caller, label: &str, seconds: u64) -> (String, Token) {
    let expiry = caller.service.now().plus(Millis::seconds(seconds));
    let expiry = expiry.min(caller.expires_at);
    let (text, token) = credentials::new_token(caller.name().clone(), label, expiry);
    let scopes = caller.scopes.clone();
    (text, Token { scopes, ..token })
}

fn invalid() -> Error {
    let detail = "the login code is invalid, has expired, or has been used";
    Error::new(Code::BadCredentials, detail, "run `goctl open` again")
}

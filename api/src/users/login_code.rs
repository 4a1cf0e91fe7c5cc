//! One-time codes, with which `goctl open` passes its login to a browser, and the web UI to an app.
//!
//! A code is the encrypted IDs of two tokens: that of the caller, and a short-lived *marker* whose
//! secret is discarded. Using the code revokes the marker, which succeeds once in the cluster.

use api_types::problem::{MEDIA_TYPE, Problem};
use api_types::users::login::{LoginCode, LoginResponse};
use axum::extract::State;
use axum::http::StatusCode;
use model::users::{Scope, Token, TokenId};

use super::login;
use crate::admission::pool::Client;
use crate::credentials;
use crate::front_end::extract::Json;
use crate::limits::{
    BARRIER_TIMEOUT, LOGIN_CODE_SECONDS, LOGIN_TOKEN_SECONDS, PASSWORD_REQUEST_BYTES_MAX,
};
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::{Code, Error};

/// The purpose of the codes of `goctl open`.
const LABEL: &str = "login code";

/// Create a one-time code that logs the caller in elsewhere, such as in a browser.
#[utoipa::path(
    post, path = "/login-codes", tag = "login", responses((status = 201, body = LoginCode)),
)]
pub(crate) async fn create_login_code(
    caller: Caller,
) -> Result<(StatusCode, Json<LoginCode>), Error> {
    let code = LoginCode {
        code: caller.create_code(LABEL).await?,
    };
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
    let caller = service
        .redeem_code(LABEL, &request.code, info)
        .await?
        .ok_or_else(invalid)?;
    Ok(Json(caller.derive_login().await?))
}

impl Service {
    /// Uses up a code, and returns its creator. `None` if it is invalid, has expired or was used.
    pub(crate) async fn redeem_code(
        &self,
        purpose: &str,
        code: &str,
        info: RequestInfo,
    ) -> Result<Option<Caller>, Error> {
        let ids = self.unseal(purpose, code).unwrap_or_default();
        let Some((creator, marker)) = ids.split_once(' ') else {
            return Ok(None);
        };
        self.redeem_marker(&TokenId(creator.into()), TokenId(marker.into()), info)
            .await
    }

    /// Revokes a marker, and returns the holder of the token that has created it.
    pub(super) async fn redeem_marker(
        &self,
        creator: &TokenId,
        marker: TokenId,
        info: RequestInfo,
    ) -> Result<Option<Caller>, Error> {
        // The marker may be newer than the state that this head has applied.
        let permit = self.admission.token_lookup(&Client::at(info.source_ip))?;
        self.barrier(BARRIER_TIMEOUT).await?;
        drop(permit);
        let state = self.state();
        let is_unused = state
            .token(&marker)
            .is_some_and(|token| token.expires_at > self.now());
        let Some(creator) = state.token(creator).filter(|_| is_unused) else {
            return Ok(None);
        };
        let caller = self.token_caller(&state, creator, info).await?;
        match caller.revoke_token(marker.0).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            revoked => revoked.map(|()| Some(caller)),
        }
    }
}

impl Caller {
    /// Creates a code that is valid only for this purpose, which is also the label of its marker.
    pub(crate) async fn create_code(&self, purpose: &str) -> Result<String, Error> {
        let marker = self.new_marker(purpose);
        let code = self
            .service
            .seal(purpose, &format!("{} {}", self.token_id(), marker.id.0))?;
        self.store_login_token(marker).await?;
        Ok(code)
    }

    pub(super) fn new_marker(&self, label: &str) -> Token {
        let (_, marker) = self.derive_token(label, LOGIN_CODE_SECONDS);
        Token {
            scopes: [Scope::Account].into(),
            ..marker
        }
    }

    /// Logs the caller in elsewhere.
    pub(super) async fn derive_login(&self) -> Result<LoginResponse, Error> {
        let (text, token) = self.derive_token(login::LABEL, LOGIN_TOKEN_SECONDS);
        self.complete_login(text, token).await
    }

    /// A token with the scopes of the caller that expires after `seconds`, or with the caller's.
    fn derive_token(&self, label: &str, seconds: u64) -> (String, Token) {
        let expiry = self.service.token_expiry(seconds).min(self.expires_at);
        let (text, token) = credentials::new_token(self.name().clone(), label, expiry);
        (
            text,
            Token {
                scopes: self.scopes.clone(),
                signed_on_at: self.signed_on_at(),
                ..token
            },
        )
    }
}

fn invalid() -> Error {
    let detail = "the login code is invalid, has expired, or has been used";
    Error::new(Code::BadCredentials, detail, "run `goctl open` again")
}

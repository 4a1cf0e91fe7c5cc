//! One-time codes, with which `goctl open` passes its login to a browser.
//!
//! A code is the encrypted IDs of two tokens: that of the caller, and a short-lived *marker* whose
//! secret is discarded. Using the code revokes the marker, which succeeds once in the cluster.

use api_types::users::login::{LoginCode, LoginResponse};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Millis;
use model::users::{Scope, Token, TokenId};

use super::caller::{Caller, RequestInfo};
use super::error::{Code, Error};
use super::pool::Client;
use super::{Service, convert, login};
use crate::credentials;
use crate::limits::{BARRIER_TIMEOUT, LOGIN_CODE_SECONDS, LOGIN_TOKEN_SECONDS};

/// Label of markers, and associated data with which codes are encrypted.
const LABEL: &str = "login code";

impl Caller {
    /// Creates a code for a login that has the scopes of the caller, and does not outlast it.
    pub(crate) async fn create_login_code(&self) -> Result<LoginCode, Error> {
        let (_, marker) = self.derive_token(LABEL, LOGIN_CODE_SECONDS);
        let ids = format!("{} {}", self.token_id(), marker.id.0);
        let ciphertext = self.service.backend().encrypt_for(LABEL, ids.as_bytes());
        let ciphertext = ciphertext.ok_or_else(|| Error::internal("cannot encrypt the code"))?;
        let scopes = [Scope::Account].into();
        self.store_login_token(Token { scopes, ..marker }).await?;
        let code = URL_SAFE_NO_PAD.encode(ciphertext);
        Ok(LoginCode { code })
    }

    /// A token with the scopes of the caller that expires after `seconds`, or with the caller's.
    fn derive_token(&self, label: &str, seconds: u64) -> (String, Token) {
        let expiry = self.service.now().plus(Millis::seconds(seconds));
        let expiry = expiry.min(self.expires_at);
        let (text, token) = credentials::new_token(self.name().clone(), label, expiry);
        let scopes = self.scopes.clone();
        (text, Token { scopes, ..token })
    }
}

impl Service {
    /// Logs in with a code and creates a bearer token.
    pub(crate) async fn log_in_with_code(
        &self,
        info: RequestInfo,
        request: &LoginCode,
    ) -> Result<LoginResponse, Error> {
        let (creator, marker) = self.decrypt_code(&request.code).ok_or_else(invalid)?;
        // The code may be newer than the state that this head has applied.
        let permit = (self.concurrency).token_lookup(&Client::at(info.source_ip))?;
        self.barrier(BARRIER_TIMEOUT).await?;
        drop(permit);
        let state = self.state();
        let is_unused = (state.token(&marker)).is_some_and(|token| token.expires_at > self.now());
        let creator = state.token(&creator).filter(|_| is_unused);
        let creator = creator.ok_or_else(invalid)?;
        let caller = self.token_caller(&state, creator, info).await?;
        match caller.revoke_token(marker.0).await {
            Err(error) if error.code == Code::NotFound => return Err(invalid()),
            revoked => revoked?,
        }
        let (text, token) = caller.derive_token(login::LABEL, LOGIN_TOKEN_SECONDS);
        let expires_at = convert::time(token.expires_at);
        caller.store_login_token(token).await?;
        Ok(LoginResponse {
            token: text,
            user: caller.user.name.0,
            expires_at,
            // Only the password proves a device.
            device: String::new(),
        })
    }

    fn decrypt_code(&self, code: &str) -> Option<(TokenId, TokenId)> {
        let ciphertext = URL_SAFE_NO_PAD.decode(code).ok()?;
        let ids = self.backend().decrypt_for(LABEL, &ciphertext)?;
        let (creator, marker) = std::str::from_utf8(&ids).ok()?.split_once(' ')?;
        Some((TokenId(creator.into()), TokenId(marker.into())))
    }
}

fn invalid() -> Error {
    let detail = "the login code is invalid, has expired, or has been used";
    Error::new(Code::BadCredentials, detail, "run `goctl open` again")
}

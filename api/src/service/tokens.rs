//! Bearer tokens: list, create, rotate and revoke them.

use std::collections::BTreeSet;

use api_types::users::token::{self, RotateRequest, TokenList, TokenRequest, TokenResponse};
use model::command::{Command, RevokeToken, RotateToken};
use model::name::is_printable_name;
use model::users::{Role, Scope, Token, TokenId, UserName};
use model::{Millis, State as ClusterState, Timestamp};

use super::caller::Caller;
use super::convert;
use super::error::{Code, Error};
use super::throttle::LoginSource;
use super::users::find_visible;
use crate::credentials;
use crate::limits::{TOKEN_SECONDS_DEFAULT, TOKEN_SECONDS_MAX, TOKEN_SECONDS_MIN};

/// Longer ids in requests are truncated, so that they cannot fill the log.
const TOKEN_ID_CHARS_MAX: usize = 64;

impl Caller {
    /// Lists the caller's tokens.
    pub(crate) fn list_tokens(&self) -> Result<TokenList, Error> {
        let state = self.read()?;
        Ok(list(&state, self, self.name()))
    }

    /// Lists the tokens of a user. Administrators can list those of all users, other users only
    /// their own.
    pub(crate) fn list_user_tokens(&self, name: &str) -> Result<TokenList, Error> {
        let state = self.read()?;
        let user = find_visible(&state, self, name)?;
        Ok(list(&state, self, &user.name))
    }

    /// Revokes all tokens of a user, except the one of this request. Administrators can revoke
    /// those of all users, other users only their own.
    pub(crate) async fn revoke_user_tokens(&self, name: String) -> Result<(), Error> {
        let user = find_visible(&self.service.state(), self, &name)?
            .name
            .clone();
        self.apply(Command::RevokeTokens(user)).await
    }

    /// Creates a token for the caller.
    pub(crate) async fn create_token(&self, request: TokenRequest) -> Result<TokenResponse, Error> {
        if !request.label.is_empty() && !is_printable_name(&request.label) {
            let message = "must be at most 128 printable bytes";
            return Err(Error::invalid("label", message, "choose a short label"));
        }
        let default_expiry = self
            .service
            .now()
            .plus(Millis::seconds(TOKEN_SECONDS_DEFAULT));
        let with_password = request.password.is_some();
        let expiry = self.token_expiry(request.ttl_seconds, default_expiry, with_password)?;
        let scopes = scopes(self, request.scopes)?;
        let (text, token) = credentials::new_token(self.name().clone(), &request.label, expiry);
        let token = Token { scopes, ..token };
        let id = token.id.0.clone();
        let create = Command::CreateToken(token);
        self.store_token(request.password, create).await?;
        Ok(TokenResponse {
            token: text,
            id,
            expires_at: convert::time(expiry),
        })
    }

    /// The expiry time of a new token. Without the password it cannot outlive the token of the
    /// request, so that a stolen token cannot be renewed forever.
    fn token_expiry(
        &self,
        ttl_seconds: Option<u64>,
        default_expiry: Timestamp,
        with_password: bool,
    ) -> Result<Timestamp, Error> {
        let own_expiry = self.expires_at;
        let Some(seconds) = ttl_seconds else {
            return Ok(if with_password {
                default_expiry
            } else {
                default_expiry.min(own_expiry)
            });
        };
        if !(TOKEN_SECONDS_MIN..=TOKEN_SECONDS_MAX).contains(&seconds) {
            let message = format!("must be {TOKEN_SECONDS_MIN} to {TOKEN_SECONDS_MAX} seconds");
            let hint = "choose a lifetime within these limits";
            return Err(Error::invalid("ttl_seconds", message, hint));
        }
        let expiry = self.service.now().plus(Millis::seconds(seconds));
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
    async fn store_token(&self, password: Option<String>, command: Command) -> Result<(), Error> {
        let Some(password) = password else {
            return self.apply(command).await;
        };
        let user = self
            .service
            .check_password(&self.name().0, &password, LoginSource::Token)
            .await?;
        if user.must_change_password {
            let detail = "the password must be changed first";
            let hint = "log in with it and a new password";
            return Err(Error::forbidden(detail, hint));
        }
        let caller = Caller::with_password(self.service.clone(), user, self.request.clone());
        caller.apply(command).await
    }

    /// Replaces one of the caller's tokens with a new one that has the same label and scopes. The
    /// old token is revoked at the same time.
    pub(crate) async fn rotate_token(
        &self,
        id: String,
        request: RotateRequest,
    ) -> Result<TokenResponse, Error> {
        let old = TokenId(id.chars().take(TOKEN_ID_CHARS_MAX).collect());
        let state = self.service.state();
        let old_token = state.token(&old).filter(|token| token.user == *self.name());
        let old_token = old_token.ok_or_else(|| Error::not_found(format!("token {}", old.0)))?;
        if !old_token.scopes.is_subset(&self.scopes) {
            let detail = "the token to rotate has scopes that the token of this request lacks";
            let hint = "log in, or send the request with the token to rotate";
            return Err(Error::forbidden(detail, hint));
        }
        let (default_expiry, with_password) = (old_token.expires_at, request.password.is_some());
        let expiry = self.token_expiry(request.ttl_seconds, default_expiry, with_password)?;
        let (text, token) = credentials::new_token(self.name().clone(), &old_token.label, expiry);
        let rotate = RotateToken {
            old,
            user: self.name().clone(),
            id: token.id.clone(),
            hash: token.hash,
            expires_at: expiry,
        };
        let rotate = Command::RotateToken(rotate);
        self.store_token(request.password, rotate).await?;
        Ok(TokenResponse {
            token: text,
            id: token.id.0,
            expires_at: convert::time(expiry),
        })
    }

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

fn list(state: &ClusterState, caller: &Caller, user: &UserName) -> TokenList {
    let mut tokens: Vec<_> = state.tokens_of(user).collect();
    tokens.sort_by_key(|token| token.created_at);
    let tokens = tokens.into_iter();
    let items = tokens.map(|token| convert::account::token(token, caller.token_id()));
    TokenList {
        items: items.collect(),
    }
}

/// The requested scopes, which must be a subset of those of the caller's token.
fn scopes(caller: &Caller, requested: Option<Vec<token::Scope>>) -> Result<BTreeSet<Scope>, Error> {
    let own = &caller.scopes;
    let Some(requested) = requested else {
        return Ok(own.clone());
    };
    let is_missing =
        |scope: &&token::Scope| !own.contains(&convert::account::scope_from_api(**scope));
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
    Ok(requested
        .into_iter()
        .map(convert::account::scope_from_api)
        .collect())
}

//! Join tokens, each of which admits one node. For administrators.

use api_types::nodes::join_token::{JoinTokenList, JoinTokenRequest, JoinTokenResponse};
use model::Millis;
use model::command::{Command, CreateJoinToken};
use model::users::{Role, Scope, TokenId};

use super::caller::Caller;
use super::convert;
use super::error::Error;
use crate::credentials;
use crate::limits::{JOIN_TOKEN_SECONDS_DEFAULT, JOIN_TOKEN_SECONDS_MAX, TOKEN_SECONDS_MIN};

impl Caller {
    /// Lists the join tokens that have not expired.
    pub(crate) fn list_join_tokens(&self) -> Result<JoinTokenList, Error> {
        self.require(Scope::Admin, Role::Admin)?;
        let (state, now) = (self.service.state(), self.service.now());
        let tokens = state.join_tokens().filter(|token| token.expires_at > now);
        let items = tokens.map(convert::account::join_token).collect();
        Ok(JoinTokenList { items })
    }

    /// Creates a join token, which admits one node.
    pub(crate) async fn create_join_token(
        &self,
        request: JoinTokenRequest,
    ) -> Result<JoinTokenResponse, Error> {
        let seconds = request.ttl_seconds.unwrap_or(JOIN_TOKEN_SECONDS_DEFAULT);
        if !(TOKEN_SECONDS_MIN..=JOIN_TOKEN_SECONDS_MAX).contains(&seconds) {
            let message =
                format!("must be {TOKEN_SECONDS_MIN} to {JOIN_TOKEN_SECONDS_MAX} seconds");
            return Err(Error::invalid(
                "ttl_seconds",
                message,
                "choose a lifetime within these limits",
            ));
        }
        let (id, secret) = credentials::join_secret();
        let (id, role) = (TokenId(id), convert::node::role_from_api(request.role));
        let expires_at = self.service.now().plus(Millis::seconds(seconds));
        self.apply(Command::CreateJoinToken(CreateJoinToken {
            id: id.clone(),
            hash: credentials::digest(&secret),
            role,
            by: self.name().clone(),
            expires_at,
        }))
        .await?;
        let created = JoinTokenResponse {
            token: self.service.backend().encode_join_token(&id, &secret, role),
            id: id.0,
            role: request.role,
            expires_at: convert::time(expires_at),
        };
        Ok(created)
    }

    /// Revokes a join token that has not been used.
    pub(crate) async fn revoke_join_token(&self, id: String) -> Result<(), Error> {
        let id = TokenId(id.chars().take(64).collect());
        self.apply(Command::RevokeJoinToken(id)).await
    }
}

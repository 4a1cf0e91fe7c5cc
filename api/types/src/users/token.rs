//! Bearer tokens.

pub use primitives::Scope;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A bearer token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// Public ID of the token.
    pub id: String,
    /// User that the token belongs to.
    pub user: String,
    /// Description given by the user.
    #[serde(default)]
    pub label: String,
    /// Time at which the token was created.
    pub created_at: String,
    /// Expiry time.
    pub expires_at: String,
    /// True if this request was made with the token.
    #[serde(default)]
    pub current: bool,
    /// Scopes of the token.
    #[serde(default)]
    pub scopes: Vec<Scope>,
}

/// Response of `GET /tokens`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TokenList {
    /// Tokens of the user, ordered by creation time.
    pub items: Vec<Token>,
}

/// Request body of `POST /tokens`. Optional.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// Description.
    #[serde(default)]
    pub label: String,
    /// Lifetime in seconds. Default: 30 days. Without `password`, the new token cannot outlive the
    /// token of this request.
    pub ttl_seconds: Option<u64>,
    /// Password of the user. Required if the new token shall outlive the token of this request.
    pub password: Option<String>,
    /// Scopes of the new token: a subset of those of this request's token. Default: all of them.
    pub scopes: Option<Vec<Scope>>,
}

/// Response of `POST /tokens` and `POST /tokens/{id}/rotate`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TokenResponse {
    /// Bearer token, sent as `Authorization: Bearer …`. It cannot be retrieved again.
    pub token: String,
    /// Public ID of the token.
    pub id: String,
    /// Expiry time.
    pub expires_at: String,
}

/// Request body of `POST /tokens/{id}/rotate`. Optional.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateRequest {
    /// Lifetime of the new token in seconds. Default: until the old token would have expired, but
    /// without `password` it cannot outlive the token of this request.
    pub ttl_seconds: Option<u64>,
    /// Password of the user. Required if the new token shall outlive the token of this request.
    pub password: Option<String>,
}

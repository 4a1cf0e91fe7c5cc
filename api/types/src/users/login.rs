//! Login with a password, and the current user.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::User;
use super::token::Scope;

/// Request body of `POST /login`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginRequest {
    /// User name.
    pub user: String,
    /// Password.
    pub password: String,
    /// Value of `device` in the response of an earlier login. A known device is not slowed down by
    /// failed logins of other clients at the same address.
    pub device: Option<String>,
    /// New password. Required if the current password must be changed.
    pub new_password: Option<String>,
}

/// Response of `POST /login`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LoginResponse {
    /// Bearer token, sent as `Authorization: Bearer …`. It cannot be retrieved again.
    pub token: String,
    /// User name.
    pub user: String,
    /// Expiry time of the token.
    pub expires_at: String,
    /// Store this value and send it with the next login of this user. It grants no access.
    #[serde(default)]
    pub device: String,
}

/// Response of `GET /whoami`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct WhoAmI {
    /// User that the token belongs to.
    pub user: User,
    /// Public ID of the token.
    pub token: String,
    /// Expiry time of the token.
    pub expires_at: String,
    /// Scopes of the token.
    #[serde(default)]
    pub scopes: Vec<Scope>,
    /// Name of the cluster.
    pub cluster: String,
    /// Current message of the administrators to all users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub announcement: Option<String>,
    /// The cluster version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_version: Option<u8>,
}

/// Response of `POST /login-codes`, and request body of `POST /login:code`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginCode {
    /// A code that logs the user in once, within two minutes.
    pub code: String,
}

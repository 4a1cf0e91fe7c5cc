//! Join tokens, each of which admits one node to the cluster.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::NodeRole;

/// A join token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    /// Public ID of the token.
    pub id: String,
    /// Role of the node that joins with the token.
    pub role: NodeRole,
    /// User who created the token.
    pub created_by: String,
    /// Expiry time.
    pub expires_at: String,
    /// ID of the node that has used the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_by: Option<u64>,
}

/// Response of `GET /join-tokens`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenList {
    /// Join tokens that have not expired.
    pub items: Vec<JoinToken>,
}

/// Request body of `POST /join-tokens`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinTokenRequest {
    /// Role of the node.
    pub role: NodeRole,
    /// Lifetime in seconds. Default: 3600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
}

/// Response of `POST /join-tokens`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenResponse {
    /// Token for `goagent join`. It cannot be retrieved again.
    pub token: String,
    /// Public ID of the token.
    pub id: String,
    /// Role of the node.
    pub role: NodeRole,
    /// Expiry time.
    pub expires_at: String,
}

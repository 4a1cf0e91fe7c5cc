//! Identity providers: LDAP, PAM or a program that authenticates the users of a site.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An identity provider, without its secret.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct IdentityProvider {
    /// Name of the identity provider.
    pub name: String,
    /// Type and configuration.
    #[schema(value_type = Object)]
    pub settings: serde_json::Value,
    /// True if a secret is stored, with which the cluster authenticates to the provider.
    pub has_secret: bool,
    /// Number of seconds for which the provider's response about a user is cached.
    pub cache_ttl_seconds: u64,
}

/// Response of `GET /identity-providers`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct IdentityProviderList {
    /// Identity providers, ordered by name. Users without an account are looked up in this order.
    pub items: Vec<IdentityProvider>,
}

/// Request body of `PUT /identity-providers/{name}`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IdentityProviderRequest {
    /// Type and configuration. See the administrators' guide.
    #[schema(value_type = Object)]
    pub settings: serde_json::Value,
    /// Secret with which the cluster authenticates to the provider. Unchanged if absent, removed if
    /// empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

/// Request body of `POST /identity-providers/{name}/test`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IdentityProviderTestRequest {
    /// Login name to look up.
    pub login: String,
}

/// Response of `POST /identity-providers/{name}/test`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct IdentityProviderTestResponse {
    /// True if the provider has an account of this name.
    pub found: bool,
    /// User ID.
    pub uid: Option<u32>,
    /// ID of the primary group.
    pub gid: Option<u32>,
    /// IDs of the supplementary groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<u32>,
    /// Home directory.
    pub home: Option<String>,
    /// Email address.
    pub mail: Option<String>,
    /// For single sign-on: the provider has responded, and must allow this redirect URL.
    pub redirect_url: Option<String>,
}

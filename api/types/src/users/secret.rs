//! Secrets that jobs use as files, and registry credentials. Values cannot be read back.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A secret, without its value.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Secret {
    /// Secret name, unique per owner.
    pub name: String,
    /// Project that owns the secret. Absent if the caller owns it.
    pub project: Option<String>,
    /// Registry that the secret is the password for. Absent if the secret is a file for jobs.
    pub registry: Option<String>,
    /// User name at the registry.
    pub login: Option<String>,
    /// URL of the webhook that the secret is the signing key for.
    pub webhook: Option<String>,
    /// Time at which the secret was created.
    pub created_at: String,
    /// Time at which the value was last set.
    pub changed_at: String,
    /// User who last set the value.
    pub changed_by: String,
}

/// Response of `GET /secrets`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SecretList {
    /// Secrets of the caller, ordered by name, then those of each project that the caller may use.
    pub items: Vec<Secret>,
}

/// Request body of `PUT /secrets/{name}`. Requires either `value` or `value_base64`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SecretRequest {
    /// Value as text, at most 64 KiB. It cannot be read back.
    pub value: Option<String>,
    /// Value in Base64, for binary data.
    pub value_base64: Option<String>,
    /// Use the value as the password for this registry, for example `docker.io` or
    /// `registry.lab:5000`.
    pub registry: Option<String>,
    /// User name at the registry.
    pub login: Option<String>,
    /// Use the value as the signing key for the webhook at this URL. The value is `whsec_` and 24
    /// to 64 bytes in Base64.
    pub webhook: Option<String>,
}

/// Omits the value.
impl fmt::Debug for SecretRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretRequest")
            .field("registry", &self.registry)
            .field("login", &self.login)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_the_value() {
        let request = SecretRequest {
            value: Some("hunter2".into()),
            value_base64: Some("aHVudGVyMg==".into()),
            ..SecretRequest::default()
        };
        let text = format!("{request:?}");
        assert!(
            !text.contains("hunter2") && !text.contains("aHVu"),
            "{text}"
        );
    }
}

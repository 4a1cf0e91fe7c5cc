//! SSH public keys, with which users open interactive sessions.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An SSH public key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SshKey {
    /// Fingerprint: `SHA256:` and the digest, as `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// Key type and key, as in `authorized_keys`.
    pub key: String,
    /// Description given by the user.
    #[serde(default)]
    pub label: String,
    /// Time at which the key was added.
    pub created_at: String,
}

/// Response of `GET /keys`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SshKeyList {
    /// Keys of the caller, ordered by fingerprint.
    pub items: Vec<SshKey>,
}

/// Request body of `POST /keys`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SshKeyRequest {
    /// One line of an `authorized_keys` file without options, or the content of a `.pub` file.
    pub key: String,
    /// Description. Default: the comment of the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
}

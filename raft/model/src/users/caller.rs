//! Authenticated API clients.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::{TokenId, UserName};

/// An authenticated API client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Caller {
    /// The user name.
    pub user: UserName,
    /// The credential that it was authenticated with.
    pub credential: Credential,
}

/// The credential of a caller.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Credential {
    /// A bearer token. It must still exist when the command is committed.
    Token(TokenId),
    /// The password of the account, sent with this request only. It grants every scope.
    Password,
    /// The registered SSH key with this fingerprint. It grants the scopes `read` and `jobs`.
    SshKey(String),
    /// An attempt of the user, which its node has identified. It grants the scopes of its job
    /// while [`crate::State::calling_job`] finds it.
    Attempt(#[serde(with = "versioned::VariantSince::<2>")] crate::id::AttemptRef),
}

//! User accounts.

pub mod identity_provider;
pub mod key;
pub mod leaving;
pub mod login;
pub mod secret;
pub mod sign_on;
pub mod token;

pub use primitives::Role;
pub use primitives::mail::is_mail;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A user account.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct User {
    /// User name.
    pub name: String,
    /// Role of the user.
    pub role: Role,
    /// Unix user ID of the user's jobs. Absent: the nodes' unprivileged default.
    pub uid: Option<u32>,
    /// Unix group ID of the user's jobs.
    pub gid: Option<u32>,
    /// Supplementary group IDs of the user's jobs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<u32>,
    /// Home directory on the nodes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub home: String,
    /// Email address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mail: String,
    /// The project of the user's jobs that name none. Absent: `default`.
    pub default_project: Option<String>,
    /// Identity provider that authenticates the user. Absent for local accounts.
    pub identity_provider: Option<String>,
    /// Time at which the account was last synced from the identity provider.
    pub synced_at: Option<String>,
    /// True if the user can neither log in nor use tokens.
    #[serde(default)]
    pub disabled: bool,
    /// True if a password is set for the local account.
    #[serde(default)]
    pub has_password: bool,
    /// True if the user must change the password at the next login.
    #[serde(default)]
    pub must_change_password: bool,
    /// Time at which the account was created.
    pub created_at: String,
}

/// Response of `GET /users`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UserList {
    /// User accounts, ordered by name.
    pub items: Vec<User>,
    /// Pass this value as `cursor` to get the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}

/// Request body of `PUT /users/{name}`. Absent fields are reset to their defaults.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UserRequest {
    /// Role of the user.
    #[serde(default)]
    pub role: Role,
    /// Unix user ID of the user's jobs. Requires `gid`.
    pub uid: Option<u32>,
    /// Unix group ID of the user's jobs. Requires `uid`.
    pub gid: Option<u32>,
    /// Accept that the account gets no user ID of its own. It can then read and delete the files of
    /// all accounts with the same ID, or without any.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_uid: bool,
    /// Supplementary group IDs of the user's jobs. Requires `uid` and `gid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<u32>,
    /// Home directory on the nodes, an absolute path.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub home: String,
    /// Email address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mail: String,
    /// Create the account from this identity provider, as the user's first login would. The
    /// provider sets the Unix IDs, `home` and `mail`.
    pub identity_provider: Option<String>,
    /// Forbid the user to log in and to use tokens.
    #[serde(default)]
    pub disabled: bool,
}

/// Request body of `PUT /users/{name}/password`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PasswordRequest {
    /// New password.
    pub password: String,
    /// Current password. Required if users change their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// Require the user to change the password at the next login. For administrators.
    #[serde(default)]
    pub must_change_password: bool,
}

impl User {
    /// The project of the user's jobs that name none.
    pub fn project(&self) -> &str {
        self.default_project
            .as_deref()
            .unwrap_or(crate::projects::DEFAULT_PROJECT)
    }
}

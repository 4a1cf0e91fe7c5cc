//! User accounts, identity providers, SSH keys and bearer tokens.
//!
//! Plaintext secrets never enter the state. The head that receives a secret hashes it first:
//! passwords with Argon2, token secrets with SHA-256.

pub mod caller;
pub mod permission;
pub mod secret;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
pub use primitives::{Role, Scope};
use serde::{Deserialize, Serialize};

use crate::files::published::PublishedFolder;
use crate::projects::quota::Quota;
use crate::unit::{Millis, Timestamp};

pub use crate::name::UserName;

/// The Unix user and groups of a process. A job never runs as 0.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UnixIds {
    /// User id.
    pub uid: u32,
    /// Primary group id.
    pub gid: u32,
    /// Secondary group ids.
    pub groups: Vec<u32>,
}

impl UnixIds {
    /// True if one of them is -1, for which the kernel keeps the ID that a process has: root's.
    pub(crate) fn has_minus_one(&self) -> bool {
        [self.uid, self.gid].contains(&u32::MAX) || self.groups.contains(&u32::MAX)
    }
}

/// A user account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct User {
    /// The user name.
    pub name: UserName,
    /// The role.
    pub role: Role,
    /// The Argon2 hash of the password; empty if the user cannot log in with a password.
    pub password: String,
    /// True for a one-time password, which must be changed at the first login.
    pub must_change_password: bool,
    /// The Unix ids that the user's jobs run as. `None`: the agent's unprivileged default.
    pub ids: Option<UnixIds>,
    /// True if the user may neither log in nor use a token.
    pub disabled: bool,
    /// When the account was created.
    pub created_at: Timestamp,
    /// The home directory on the nodes, absolute; may be empty.
    pub home: String,
    /// The e-mail address; may be empty.
    pub mail: String,
    /// The identity at an identity provider; `None` for a local account.
    pub external: Option<ExternalIdentity>,
    /// The user's quota; `None`: the default for all users.
    pub quota: Option<Quota>,
    /// The codes of devices that the user has confirmed lately.
    #[serde(default, with = "versioned::Since::<3>")]
    pub used_codes: Vec<UsedCode>,
    /// The project of jobs that name none; `None`: [`crate::projects::DEFAULT`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub default_project: Option<String>,
}

/// How long a [`UsedCode`] is rejected. No head may accept its secret for longer.
pub const USED_CODE_TTL: Millis = Millis::seconds(4 * 3_600);

/// A token that was created with [`Token::is_device_code`]. The record outlasts its revocation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UsedCode {
    /// The ID of the token.
    pub id: TokenId,
    /// When it was created.
    pub at: Timestamp,
}

/// The identity provider that manages an account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ExternalIdentity {
    /// The name of the identity provider.
    pub provider: String,
    /// When the account was last confirmed by a login or updated by the provider.
    pub synced_at: Timestamp,
    /// Who may sign on to the account; `None` before the first time.
    #[serde(default, with = "versioned::Since::<2>")]
    pub subject: Option<SignOnSubject>,
    /// An administrator has given the account to the next subject of this issuer who has its name.
    #[serde(default, with = "versioned::Since::<3>")]
    pub awaited_issuer: Option<String>,
}

/// A person at an OpenID provider. Unlike a name, it is never given to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignOnSubject {
    /// The claim `iss`.
    pub issuer: String,
    /// The claim `sub`.
    pub subject: String,
}

/// What shows at a first sign-on that an existing account is that of the person.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SignOnProof {
    /// Only its name, which suffices after [`ExternalIdentity::awaited_issuer`] was set.
    #[default]
    None,
    /// It is an account of the OpenID provider itself. Only an administrator can unbind such a one.
    OwnProvider,
    /// The directory has accepted the password of the account, which also proves its IDs.
    Password,
}

impl User {
    /// Who may sign on to the account.
    pub fn subject(&self) -> Option<&SignOnSubject> {
        self.external.as_ref()?.subject.as_ref()
    }

    /// True for an administrator who can log in without any identity provider.
    pub fn is_local_admin(&self) -> bool {
        self.role == Role::Admin
            && self.external.is_none()
            && !self.disabled
            && !self.password.is_empty()
    }
}

/// An identity provider such as LDAP or PAM. Only the heads interpret its settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct IdentityProvider {
    /// The unique name.
    pub name: String,
    /// Kind and connection settings: a JSON document without secrets.
    pub settings: String,
    /// The bind password, encrypted by a head; empty if none is needed.
    pub ciphertext: Vec<u8>,
    /// How long its answers are cached.
    pub cache_ttl: Millis,
}

/// An SSH public key for a user's interactive sessions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SshKey {
    /// The user.
    pub user: UserName,
    /// `SHA256:` and the digest, as `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// Key type and key as in `authorized_keys`, without the comment.
    pub key: String,
    /// The label that the user gave it.
    pub label: String,
    /// When it was added.
    pub created_at: Timestamp,
}

/// A token's id: its public half.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct TokenId(pub String);

/// A bearer token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Token {
    /// The id (public half).
    pub id: TokenId,
    /// SHA-256 of the secret half.
    pub hash: [u8; 32],
    /// The user whom it authenticates.
    pub user: UserName,
    /// The label that the user gave it.
    pub label: String,
    /// When it was created.
    pub created_at: Timestamp,
    /// When it expires.
    pub expires_at: Timestamp,
    /// The scopes that it grants.
    pub scopes: BTreeSet<Scope>,
    /// When the user signed on at an OpenID provider to get it.
    #[serde(default, with = "versioned::Since::<2>")]
    pub signed_on_at: Option<Timestamp>,
    /// True if it stands for the code of a device, which nobody may confirm again.
    #[serde(default, with = "versioned::Since::<3>")]
    pub is_device_code: bool,
}

/// In which role a user changes a job. Nobody can undo the change of a higher role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum JobRole {
    /// The owner of the job.
    #[default]
    Owner,
    /// A manager of its project.
    Manager,
    /// An operator or administrator.
    Operator,
}

impl fmt::Display for JobRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            JobRole::Owner => "its owner",
            JobRole::Manager => "a manager of its project",
            JobRole::Operator => "an operator",
        })
    }
}

/// The directory that a file request addresses, and as whom. Without ids, a node uses those of its
/// unprivileged user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum FileRoot {
    /// That of an attempt which the node has run.
    #[default]
    Attempt,
    /// That of another node's attempt, on shared storage. It is only read.
    Shared(Option<UnixIds>),
    /// A volume. The attempt of the request has no meaning.
    Volume {
        /// Its directory on the node.
        host_path: String,
        /// The ids of the user.
        ids: Option<UnixIds>,
    },
    /// The results of an attempt on a volume. They are only read, and only as records.
    Published {
        /// The directory of the volume on the node.
        #[serde(with = "versioned::VariantSince::<4>")]
        host_path: String,
        /// The ids of the user.
        ids: Option<UnixIds>,
        /// Their folder.
        folder: PublishedFolder,
    },
}

//! Secrets of users and projects, encrypted with a key that only the heads have.
//!
//! Owner, name, kind and modification time are stored in plaintext, for listings.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

use super::UserName;
use crate::projects::quota::QuotaSubject;
use crate::unit::Timestamp;

/// A named secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The user or project that owns it.
    pub owner: QuotaSubject,
    /// The name, unique per owner.
    pub name: String,
    /// The kind.
    pub kind: SecretKind,
    /// The encrypted value.
    pub ciphertext: Vec<u8>,
    /// When it was created; set by `apply`.
    pub created_at: Timestamp,
    /// When the value last changed; set by `apply`.
    pub changed_at: Timestamp,
    /// The user who last changed the value.
    pub changed_by: UserName,
}

/// Omits the ciphertext.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret")
            .field("owner", &self.owner)
            .field("name", &self.name)
            .field("kind", &self.kind)
            .finish_non_exhaustive()
    }
}

/// The kind of a secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SecretKind {
    /// Mounted as a file into jobs that request it.
    #[default]
    File,
    /// The password for an image registry. Never mounted into jobs: nodes log in with it when they
    /// pull an image for a job of the owner.
    Registry {
        /// The registry as in image references: `docker.io`, `registry.lab:5000`.
        host: String,
        /// The user name at the registry.
        login: String,
    },
    /// The key that signs requests to a webhook. Never mounted into jobs.
    Webhook {
        /// The URL of the webhook.
        url: String,
    },
}

impl Secret {
    /// The additional authenticated data, which binds the ciphertext to its owner and name.
    pub fn aad(owner: &QuotaSubject, name: &str) -> String {
        format!("{owner}/{name}")
    }
}

/// A secret to mount as a file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SecretRef {
    /// The name of the secret.
    pub name: String,
    /// The file name; empty: the name of the secret.
    pub file: String,
    /// The owner of the secret; set when the job is submitted.
    pub owner: Option<QuotaSubject>,
}

impl SecretRef {
    /// The name of the mounted file.
    pub fn file_name(&self) -> &str {
        match self.file.as_str() {
            "" => &self.name,
            file => file,
        }
    }
}

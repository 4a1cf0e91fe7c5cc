//! Messages with which a worker requests the secrets of an attempt from a head.
//!
//! A head responds only for attempts that are assigned to the requesting node and have not ended.
//! Workers never write the values to disk, and `Debug` output omits them.

use std::fmt;

use model::jobs::assignment::AttemptRef;
use serde::{Deserialize, Serialize};

/// Request for the secrets of one attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SecretRequest {
    /// The attempt and its fencing token.
    pub attempt: AttemptRef,
    /// The kind of secrets.
    pub kind: SecretRequestKind,
}

/// Kinds of secrets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SecretRequestKind {
    /// Secrets that are mounted as files.
    Files,
    /// Credentials for the registry of the image of the step with this index.
    Registry(usize),
    /// Credentials for the inputs and outputs. The response is [`SecretResponse::Files`].
    Inputs,
    /// The encrypted variables of the job. Each is a [`SecretFile`].
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Environment,
}

/// Response to a [`SecretRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SecretResponse {
    /// Every secret file of the job.
    Files(Vec<SecretFile>),
    /// The credentials, if the job's owner or project has some for the registry.
    Registry(Option<RegistryCredentials>),
    /// The attempt may not have the secrets (any more), for this reason.
    Rejected(String),
    /// The head does not know the attempt (yet).
    UnknownAttempt,
}

/// A secret that is mounted as a file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SecretFile {
    /// The file name.
    pub name: String,
    /// The file content.
    pub value: SecretBytes,
}

/// Credentials for an image registry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RegistryCredentials {
    /// The registry's host, as in image names.
    pub host: String,
    /// The user name.
    pub login: String,
    /// The password or identity token.
    pub password: SecretBytes,
    /// Identifies the credentials and their version, without revealing the password. It changes
    /// with the password.
    pub credential_id: String,
}

impl RegistryCredentials {
    /// True if the password is an identity token, which Docker marks with this user name.
    pub fn is_identity_token(&self) -> bool {
        self.login == "<token>"
    }

    /// The password or identity token, without the line end of the file that it came from.
    pub fn secret(&self) -> String {
        let secret = String::from_utf8_lossy(&self.password.0);
        secret.trim_end_matches(['\n', '\r']).to_owned()
    }
}

/// The value of a secret. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretBytes(pub Vec<u8>);

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_secret_values() {
        let file = SecretFile {
            name: "key".into(),
            value: SecretBytes(b"hunter2".to_vec()),
        };
        let debug = format!("{:?}", SecretResponse::Files(vec![file]));
        assert!(
            debug.contains("key") && debug.contains("(secret)"),
            "{debug}"
        );
        assert!(
            !debug.contains("104") && !debug.contains("hunter2"),
            "{debug}"
        );
    }
}

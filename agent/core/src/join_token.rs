//! Join tokens: the heads' addresses, the CA's fingerprint and a secret in one line of text.
//!
//! Format: `GOJ`, the version, `-`, and base64url of the [`versioned`] body.
//! The secret admits one node, once. The node verifies the head by the CA's fingerprint before it
//! sends the secret.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::nodes::NodeRole;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "GOJ";

/// Content of a join token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinToken {
    /// Role of the new node.
    pub role: NodeRole,
    /// SHA-256 of the CA certificate (DER).
    pub ca: [u8; 32],
    /// Public id of the token.
    pub id: String,
    /// Secret of the token.
    pub secret: String,
    /// Addresses of the heads' peer port, `host:port`.
    pub heads: Vec<String>,
}

/// A join token is malformed; the reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid join token: {0}; copy all of it from `goctl admin join-token create`")]
pub struct InvalidJoinToken(pub &'static str);

impl JoinToken {
    /// Encodes the token as text.
    pub fn encode(&self) -> String {
        let mut bytes = Vec::new();
        let version = versioned::encode(self, &mut bytes);
        format!("{PREFIX}{version}-{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Decodes the text of a token.
    ///
    /// # Errors
    /// [`InvalidJoinToken`].
    pub fn decode(text: &str) -> Result<JoinToken, InvalidJoinToken> {
        let parts = text.trim().strip_prefix(PREFIX).and_then(|rest| {
            let (version, body) = rest.split_once('-')?;
            Some((version.parse().ok()?, body))
        });
        let (version, body) = parts.ok_or(InvalidJoinToken("it must begin with GOJ1-"))?;
        let bytes = URL_SAFE_NO_PAD
            .decode(body)
            .map_err(|_| InvalidJoinToken("it is truncated or mistyped"))?;
        match versioned::decode::<JoinToken>(version, &bytes) {
            Ok(token) if !token.heads.is_empty() => Ok(token),
            Err(versioned::DecodeError::Newer(_)) => {
                Err(InvalidJoinToken("it needs a newer release"))
            }
            Ok(_) | Err(_) => Err(InvalidJoinToken("it is truncated or mistyped")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_decodes_only_when_complete() {
        let token = JoinToken {
            role: NodeRole::Worker,
            ca: [7; 32],
            id: "abc".into(),
            secret: "s".into(),
            heads: vec!["h:8443".into()],
        };
        let text = token.encode();
        assert_eq!(JoinToken::decode(&format!(" {text}\n")).ok(), Some(token));
        for cut in 0..text.len() {
            assert!(JoinToken::decode(&text[..cut]).is_err(), "cut at {cut}");
        }
    }
}

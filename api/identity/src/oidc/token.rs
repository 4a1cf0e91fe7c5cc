//! Verifies the signatures of tokens before their claims are interpreted.
//!
//! The library rejects a token for the type of any standard claim, also of an unused one such as
//! `amr`. So it checks the signature of the original, and then a copy with the claims that count.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use openidconnect::core::{
    CoreIdToken, CoreJsonWebKey, CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{JsonWebKey, JwsSigningAlgorithm};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::Secret;

/// The claims that say whether an ID token is valid.
const VERIFIED: [&str; 7] = ["iss", "sub", "aud", "azp", "exp", "iat", "nonce"];

/// A token that the provider has signed.
pub(super) struct Signed<'a> {
    header: &'a str,
    pub(super) claims: Map<String, Value>,
}

#[derive(serde::Deserialize)]
struct Header {
    alg: CoreJwsSigningAlgorithm,
}

impl<'a> Signed<'a> {
    pub(super) fn verify(
        token: &'a str,
        allowed: &[CoreJwsSigningAlgorithm],
        provider: &CoreProviderMetadata,
        secret: Option<&Secret>,
    ) -> Option<Signed<'a>> {
        let (message, signature) = token.trim().rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let (Header { alg }, signature) = (parse(header)?, decode(signature)?);
        // Also checks the type, the use and the algorithm of the key.
        let has_signed = |key: &CoreJsonWebKey| {
            key.verify_signature(&alg, message.as_bytes(), &signature)
                .is_ok()
        };
        let is_signed = if alg == CoreJwsSigningAlgorithm::None || !allowed.contains(&alg) {
            false
        } else if alg.uses_shared_secret() {
            // The library panics for a signature of another length.
            let length = match alg {
                CoreJwsSigningAlgorithm::HmacSha256 => 32,
                CoreJwsSigningAlgorithm::HmacSha384 => 48,
                _ => 64,
            };
            signature.len() == length
                && has_signed(&CoreJsonWebKey::new_symmetric(secret?.expose().into()))
        } else {
            provider.jwks().keys().iter().any(has_signed)
        };
        is_signed.then_some(Signed {
            header,
            claims: parse(claims)?,
        })
    }

    /// A copy without a signature.
    pub(super) fn as_id_token(&self) -> serde_json::Result<CoreIdToken> {
        let mut claims = self.claims.clone();
        claims.retain(|name, _| VERIFIED.contains(&name.as_str()));
        format!(
            "{}.{}.",
            self.header,
            URL_SAFE_NO_PAD.encode(Value::from(claims).to_string())
        )
        .parse()
    }
}

fn parse<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&decode(part)?).ok()
}

fn decode(part: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()
}

//! Generation and hashing of tokens and passwords.
//!
//! A bearer token is `god_<id>_<secret>`: a 64-bit ID for the lookup and a 256-bit secret. Only the
//! SHA-256 of the secret is stored; it needs no salt, because the secret has full entropy.
//! Passwords are stored as Argon2id hashes. Secrets are never logged, and not included in `Debug`
//! output.

use std::sync::OnceLock;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Timestamp;
use model::users::{Scope, Token, TokenId, UserName};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::error::ServeError;

/// Prefix of all bearer tokens, which lets secret scanners find leaked ones.
pub const TOKEN_PREFIX: &str = "god_";

/// Creates a bearer token: its text for the user, and the record to store, without the secret.
pub fn new_token(user: UserName, label: &str, expires_at: Timestamp) -> (String, Token) {
    new_token_with_id(TokenId(random_hex()), user, label, expires_at)
}

/// The ID of the token that stands for a secret. A second token for it cannot be created.
pub(crate) fn token_id_for(secret: &str) -> TokenId {
    TokenId(hex::encode(&digest(secret)[..8]))
}

/// Like [`new_token`], with this ID.
pub(crate) fn new_token_with_id(
    id: TokenId,
    user: UserName,
    label: &str,
    expires_at: Timestamp,
) -> (String, Token) {
    let secret = random_secret();
    let text = format!("{TOKEN_PREFIX}{}_{secret}", id.0);
    let token = Token {
        hash: digest(&secret),
        id,
        user,
        label: label.into(),
        // `apply` sets the time, from the cluster's clock.
        created_at: Timestamp(0),
        expires_at,
        scopes: Scope::ALL.into(),
        signed_on_at: None,
        is_device_code: false,
    };
    (text, token)
}

/// Creates the ID and the secret of a join token. Only the [`digest`] of the secret is stored.
pub fn join_secret() -> (String, String) {
    (random_hex(), random_secret())
}

/// SHA-256 of a secret.
pub fn digest(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

/// Hashes a password with Argon2id. Takes about 20 ms and 19 MiB.
///
/// # Errors
/// [`ServeError::Hash`] if memory or randomness is not available.
pub fn hash_password(password: &str) -> Result<String, ServeError> {
    let hash = Argon2::default().hash_password(password.as_bytes());
    hash.map(|hash| hash.to_string())
        .map_err(|error| ServeError::Hash(error.to_string()))
}

/// Verifies a password. Without a hash, it verifies a dummy, so that the time is the same.
pub(crate) fn verify_password(password: &str, hash: Option<&str>) -> bool {
    static DUMMY: OnceLock<Option<String>> = OnceLock::new();
    let dummy = || {
        DUMMY
            .get_or_init(|| hash_password(&random_secret()).ok())
            .as_deref()
    };
    let stored = hash.filter(|hash| !hash.is_empty());
    let Some(text) = stored.or_else(dummy) else {
        return false;
    };
    let Ok(parsed) = PasswordHash::new(text) else {
        return false;
    };
    let is_correct = Argon2::default()
        .verify_password(password.as_bytes(), &parsed)
        .is_ok();
    is_correct && stored.is_some()
}

/// Splits the text of a bearer token into ID and secret. `None` if it has another format.
pub(crate) fn split_token(text: &str) -> Option<(TokenId, &str)> {
    let (id, secret) = text.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
    let is_hex = id.len() == 16 && id.bytes().all(|b| b.is_ascii_hexdigit());
    (is_hex && secret.len() == 43).then(|| (TokenId(id.into()), secret))
}

/// Compares digests in constant time.
pub(crate) fn constant_time_eq(left: &[u8; 32], right: &[u8; 32]) -> bool {
    left.ct_eq(right).into()
}

/// 64 random bits as hexadecimal digits, for IDs. Too short for a secret.
pub(crate) fn random_hex() -> String {
    hex::encode(random::<8>())
}

fn random_secret() -> String {
    URL_SAFE_NO_PAD.encode(random::<32>())
}

/// Random bytes from the kernel.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let result = getrandom::fill(&mut bytes);
    assert!(result.is_ok(), "getrandom failed: {result:?}");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_record_does_not_contain_the_secret() {
        let (text, token) = new_token("alice".into(), "laptop", Timestamp(9));
        let (id, secret) = split_token(&text).unwrap();
        assert_eq!((&id, token.hash), (&token.id, digest(secret)));
        assert!(!format!("{token:?}").contains(secret));
        let (other, _) = new_token("alice".into(), "laptop", Timestamp(9));
        assert_ne!(text, other);
    }

    #[test]
    fn truncated_tokens_are_rejected() {
        let (text, _) = new_token("alice".into(), "", Timestamp(9));
        for cut in 0..text.len() {
            assert_eq!(split_token(&text[..cut]), None, "cut at {cut}");
        }
        assert_eq!(split_token(&text.replace("god_", "gho_")), None);
    }

    #[test]
    fn password_matches_only_its_own_hash() {
        let hash = hash_password("correct horse").unwrap();
        assert!(verify_password("correct horse", Some(&hash)));
        assert!(!verify_password("correct hors", Some(&hash)));
        assert!(!verify_password("", Some("")));
        assert!(!verify_password("x", None));
        assert!(!verify_password("x", Some("not a hash")));
    }
}

//! Encryption of secrets in the replicated log (AES-256-GCM).
//!
//! The key is derived from the cluster key with HKDF, so only heads can decrypt. A secret can
//! be bound to its owner and name (associated data): someone with write access to the log cannot
//! move the ciphertext of one user's secret to another user.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, KeyType, Salt};
use ring::rand::{SecureRandom, SystemRandom};

/// First byte of a ciphertext: not bound to a context.
const VERSION: u8 = 1;
/// First byte of a ciphertext that is bound to a context.
const VERSION_WITH_AAD: u8 = 2;
/// HKDF salt. It separates these keys from other uses of the cluster key.
const SALT: &[u8] = b"GO-Docker: secrets in the log";

/// HKDF info strings.
const KEY_ID_INFO: &[&[u8]] = &[b"key id"];
const KEY_INFO: &[&[u8]] = &[b"AES-256-GCM"];

/// Public identifier of a key, stored in every ciphertext. It distinguishes a secret encrypted with
/// another key from a damaged one.
type KeyId = [u8; 4];

/// Output length of the HKDF expansion for a [`KeyId`].
struct KeyIdLength;

impl KeyType for KeyIdLength {
    fn len(&self) -> usize {
        size_of::<KeyId>()
    }
}

/// Encrypts and decrypts secrets in the replicated log.
pub struct SecretCipher {
    id: KeyId,
    key: LessSafeKey,
}

impl SecretCipher {
    /// Derives the key from the cluster key (DER). `None` only if HKDF rejects the output
    /// lengths, which are constant.
    pub(super) fn from_cluster_key(cluster_key: &[u8]) -> Option<SecretCipher> {
        let derived = Salt::new(HKDF_SHA256, SALT).extract(cluster_key);
        let mut id = KeyId::default();
        let id_material = derived.expand(KEY_ID_INFO, KeyIdLength).ok()?;
        id_material.fill(&mut id).ok()?;
        let key = derived.expand(KEY_INFO, &AES_256_GCM).ok()?;
        let key = LessSafeKey::new(UnboundKey::from(key));
        Some(SecretCipher { id, key })
    }

    /// Encrypts a secret with a random nonce. `None` if the system has no random numbers.
    pub fn encrypt(&self, secret: &[u8]) -> Option<Vec<u8>> {
        self.encrypt_with(VERSION, "", secret)
    }

    /// Encrypts a secret and binds it to `context`, which is not secret. `None` if the system has
    /// no random numbers.
    pub fn encrypt_for(&self, context: &str, secret: &[u8]) -> Option<Vec<u8>> {
        self.encrypt_with(VERSION_WITH_AAD, context, secret)
    }

    fn encrypt_with(&self, version: u8, context: &str, secret: &[u8]) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).ok()?;
        let mut ciphertext = secret.to_vec();
        let unique_nonce = Nonce::assume_unique_for_key(nonce);
        self.key
            .seal_in_place_append_tag(
                unique_nonce,
                associated_data(version, context),
                &mut ciphertext,
            )
            .ok()?;
        Some([&[version][..], &self.id, &nonce, &ciphertext].concat())
    }

    /// Decrypts a secret. `None` if it was encrypted by another cluster, or was modified.
    pub fn decrypt(&self, ciphertext: &[u8]) -> Option<Vec<u8>> {
        self.decrypt_with(VERSION, "", ciphertext)
    }

    /// Decrypts a secret that was bound to `context`. `None` if any of it does not match.
    pub fn decrypt_for(&self, context: &str, ciphertext: &[u8]) -> Option<Vec<u8>> {
        self.decrypt_with(VERSION_WITH_AAD, context, ciphertext)
    }

    fn decrypt_with(&self, version: u8, context: &str, ciphertext: &[u8]) -> Option<Vec<u8>> {
        let (found_version, rest) = ciphertext.split_first()?;
        let (id, rest) = rest.split_first_chunk()?;
        let (nonce, body) = rest.split_first_chunk::<NONCE_LEN>()?;
        if *found_version != version {
            return None;
        }
        if *id != self.id {
            tracing::error!("cannot decrypt a secret: it has the key of another cluster");
            return None;
        }
        let unique_nonce = Nonce::assume_unique_for_key(*nonce);
        let mut body = body.to_vec();
        let plaintext =
            self.key
                .open_in_place(unique_nonce, associated_data(version, context), &mut body);
        plaintext.ok().map(|secret| secret.to_vec())
    }
}

/// Associated data: authenticated, not encrypted.
fn associated_data(version: u8, context: &str) -> Aad<Vec<u8>> {
    Aad::from([&[version], context.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn modified_ciphertext_or_wrong_key_is_rejected() {
        let cipher = SecretCipher::from_cluster_key(b"key").unwrap();
        let ciphertext = cipher.encrypt(b"secret").unwrap();
        assert_eq!(cipher.decrypt(&ciphertext).unwrap(), b"secret");
        assert_ne!(cipher.encrypt(b"secret").unwrap(), ciphertext);
        assert!(!ciphertext.windows(6).any(|part| part == b"secret"));
        assert_eq!(
            SecretCipher::from_cluster_key(b"other")
                .unwrap()
                .decrypt(&ciphertext),
            None
        );
        for index in 0..ciphertext.len() {
            let mut changed = ciphertext.clone();
            changed[index] ^= 1;
            assert_eq!(cipher.decrypt(&changed), None, "byte {index}");
        }
        assert_eq!(cipher.decrypt(&[]), None);
    }

    #[test]
    fn ciphertext_is_bound_to_its_context() {
        let cipher = SecretCipher::from_cluster_key(b"key").unwrap();
        let ciphertext = cipher.encrypt_for("user alice/db", b"secret").unwrap();
        assert_eq!(
            cipher.decrypt_for("user alice/db", &ciphertext).unwrap(),
            b"secret"
        );
        assert_eq!(cipher.decrypt_for("user bob/db", &ciphertext), None);
        assert_eq!(cipher.decrypt_for("", &ciphertext), None);
        assert_eq!(cipher.decrypt(&ciphertext), None);
        let plain = cipher.encrypt(b"secret").unwrap();
        assert_eq!(cipher.decrypt_for("", &plain), None);
        let overhead = cipher.encrypt_for("x", &[7; 100]).unwrap().len() - 100;
        assert!(overhead <= model::limits::CIPHERTEXT_OVERHEAD_MAX);
    }
}

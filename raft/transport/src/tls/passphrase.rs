//! Encryption of a sequence of blocks with a passphrase: PBKDF2-HMAC-SHA256 and AES-256-GCM.
//!
//! The nonce of a block is its position, so blocks cannot be reordered, repeated or left out.

use std::num::NonZeroU32;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;

/// Iterations of PBKDF2, as OWASP recommends. Changing them changes the format of backups.
const ITERATIONS: u32 = 600_000;

/// Encrypts or decrypts one sequence of blocks.
pub struct PassphraseCipher {
    key: LessSafeKey,
    position: u64,
}

impl PassphraseCipher {
    /// Derives the key, which takes a fraction of a second. No two sequences may have the same
    /// `salt`. `None` only if the key has the wrong length, which is constant.
    pub fn new(passphrase: &str, salt: &[u8; 32]) -> Option<PassphraseCipher> {
        let (algorithm, iterations) = (pbkdf2::PBKDF2_HMAC_SHA256, NonZeroU32::new(ITERATIONS)?);
        let mut key = [0; 32];
        pbkdf2::derive(algorithm, iterations, salt, passphrase.as_bytes(), &mut key);
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).ok()?);
        Some(PassphraseCipher { key, position: 0 })
    }

    /// Encrypts the next block. `None` if it has 64 GiB or more.
    pub fn encrypt(&mut self, mut block: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = self.next_nonce();
        let sealed = (self.key).seal_in_place_append_tag(nonce, Aad::empty(), &mut block);
        sealed.ok().map(|()| block)
    }

    /// Decrypts the next block. `None` if the passphrase, the salt or the block is another one.
    pub fn decrypt(&mut self, mut block: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = self.next_nonce();
        let opened = self.key.open_in_place(nonce, Aad::empty(), &mut block);
        let length = opened.ok()?.len();
        block.truncate(length);
        Some(block)
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..size_of::<u64>()].copy_from_slice(&self.position.to_le_bytes());
        self.position += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

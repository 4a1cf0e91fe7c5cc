//! Digests, and the blobs that they name.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

/// Prefix of a digest as text.
const ALGORITHM: &str = "sha256:";
/// The least that a blob counts against the quota: one block of a file system.
const BLOCK_BYTES: u64 = 4 << 10;

/// A SHA-256 digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

/// Immutable bytes of one user. Equal parts of that user's uploads are one blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Blob {
    /// The digest of the bytes.
    pub digest: Digest,
    /// Their number.
    pub size: u32,
}

impl Digest {
    /// Parses `sha256:` and 64 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Digest> {
        Digest::from_hex(text.strip_prefix(ALGORITHM)?)
    }

    /// Parses 64 hexadecimal digits.
    pub fn from_hex(text: &str) -> Option<Digest> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        Some(Digest(bytes))
    }

    /// The 64 hexadecimal digits.
    pub fn hex(&self) -> String {
        hex::encode(self.0)
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ALGORITHM}{}", self.hex())
    }
}

impl Blob {
    /// What it counts against the quota.
    pub fn usage(self) -> u64 {
        u64::from(self.size).max(BLOCK_BYTES)
    }
}

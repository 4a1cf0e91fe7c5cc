//! SHA-256 of large data, and the comparison of files without it.
//!
//! On processors without SHA instructions, `ring` uses vector instructions, and `sha2` does not.

mod size_and_time;

use ring::digest::{Context, SHA256};

pub use size_and_time::SizeAndTime;

/// A digest that is being computed.
#[derive(Clone)]
pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Sha256 {
        Sha256(Context::new(&SHA256))
    }
}

impl Sha256 {
    /// The digest of these bytes.
    pub fn digest(bytes: &[u8]) -> [u8; 32] {
        let mut hash = Sha256::default();
        hash.update(bytes);
        hash.finalize()
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of all bytes that were added.
    pub fn finalize(self) -> [u8; 32] {
        let mut digest = [0; 32];
        digest.copy_from_slice(self.0.finish().as_ref());
        digest
    }
}

#[cfg(test)]
mod tests {
    use sha2::Digest as _;

    use super::Sha256;

    #[test]
    fn digest_equals_that_of_another_implementation_however_the_bytes_are_divided() {
        let bytes = Vec::from_iter((0..=u8::MAX).cycle().take(1_000));
        for length in 0..bytes.len() {
            let expected: [u8; 32] = sha2::Sha256::digest(&bytes[..length]).into();
            assert_eq!(Sha256::digest(&bytes[..length]), expected);
            let mut hash = Sha256::default();
            for part in bytes[..length].chunks(1 + length % 70) {
                hash.update(part);
            }
            assert_eq!(hash.finalize(), expected);
        }
    }
}

//! Files in PEM, as people save and join them.

use alloc::vec::Vec;

/// Lets each item begin a line. Parsers would skip one after a byte order mark, or after a file
/// that was joined without its last line end.
pub fn normalize(pem: &[u8]) -> Vec<u8> {
    crate::encoding::decode(pem)
        .text
        .replace('\u{feff}', "")
        .replace("-----BEGIN ", "\n-----BEGIN ")
        .into_bytes()
}

//! On-disk record format of the log: version byte, CRC-32, [`versioned`] body.
//!
//! The checksum covers the key too, which detects a record stored under another key.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::layout;
use crate::types::Entry;

/// Bytes of the version and checksum.
const HEADER_BYTES: usize = 5;

/// Encodes a record that is stored under `key`.
pub(crate) fn encode<T: Serialize>(key: &[u8], value: &T) -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES];
    bytes[0] = versioned::encode(value, &mut bytes);
    let crc = checksum(key, bytes[0], &bytes[HEADER_BYTES..]);
    bytes[1..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Decodes the record stored under `key`. The error says what is wrong with it.
pub(crate) fn decode<T: DeserializeOwned>(key: &[u8], bytes: &[u8]) -> Result<T, String> {
    let Some((header, body)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(format!("record has only {} bytes", bytes.len()));
    };
    let crc = u32::from_le_bytes([header[1], header[2], header[3], header[4]]);
    if crc != checksum(key, header[0], body) {
        return Err("checksum mismatch".into());
    }
    versioned::decode(header[0], body).map_err(|error| error.to_string())
}

pub(crate) fn encode_entry(key: &[u8], entry: &Entry) -> Vec<u8> {
    encode(key, &layout::Entry::from(entry))
}

pub(crate) fn decode_entry(key: &[u8], bytes: &[u8]) -> Result<Entry, String> {
    decode::<layout::Entry>(key, bytes).map(Entry::from)
}

pub(crate) fn checksum(key: &[u8], version: u8, body: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key);
    // The checksums of the first version do not cover the version.
    if version != versioned::FIRST {
        crc.update(&[version]);
    }
    crc.update(body);
    crc.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_detected() {
        let encoded = encode(b"key", &(7_u64, "text".to_owned()));
        assert_eq!(
            decode::<(u64, String)>(b"key", &encoded),
            Ok((7, "text".to_owned()))
        );
        for bit in 0..encoded.len() * 8 {
            let mut damaged = encoded.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(
                decode::<(u64, String)>(b"key", &damaged).is_err(),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn record_under_another_key_is_rejected() {
        let bytes = encode(b"a", &1_u64);
        assert!(decode::<u64>(b"b", &bytes).is_err());
    }
}

//! Tables and record format of the state database.

use model::format::FormatError;
use redb::TableDefinition;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Version of the header. The body has its own.
const VERSION: u8 = 1;

pub(super) const ASSIGNMENTS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("assignment");
pub(super) const PROGRESS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("progress");
pub(super) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

/// Record format: version, CRC-32 of version and body, body in [`model::format`].
pub(super) fn encode_record<T: Serialize>(value: &T) -> Vec<u8> {
    let body = model::format::encode(value);
    let mut record = vec![VERSION];
    record.extend_from_slice(&checksum(&body).to_le_bytes());
    record.extend_from_slice(&body);
    record
}

fn checksum(body: &[u8]) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(&[VERSION]);
    sum.update(body);
    sum.finalize()
}

/// Returns the value of a record.
pub(super) fn decode_record<T: DeserializeOwned>(record: &[u8]) -> Result<T, FormatError> {
    match record.split_first_chunk::<5>() {
        Some(([VERSION, sum @ ..], body)) if u32::from_le_bytes(*sum) == checksum(body) => {
            model::format::decode(body)
        }
        Some(_) | None => Err(FormatError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flipped_bit_is_detected() {
        let record = encode_record(&"a record".to_owned());
        for at in 0..record.len() {
            let mut bad = record.clone();
            bad[at] ^= 1;
            assert_eq!(
                decode_record::<String>(&bad),
                Err(FormatError::Malformed),
                "byte {at}"
            );
        }
    }

    #[test]
    fn record_of_a_newer_release_is_not_called_damaged() {
        let body = [200, 7];
        let record = [&[VERSION][..], &checksum(&body).to_le_bytes(), &body].concat();
        let reason = decode_record::<u64>(&record).unwrap_err();
        let text = super::super::record_error("db".as_ref(), "term", &reason).to_string();
        assert!(text.contains("install that release"), "{text}");
        assert!(!text.contains("remove the node"), "{text}");
    }
}

//! Keys of the log's database: `E` and a big-endian index for entries, `M` and a name for metadata.

use std::io;

use crate::error::io_error;

/// The node and incarnation that own the database.
pub(crate) const STORE_ID: &[u8] = b"Mowner";
/// The last vote.
pub(crate) const VOTE: &[u8] = b"Mvote";
/// The last purged entry.
pub(crate) const PURGED: &[u8] = b"Mpurged";
/// The last entry known to be committed; may be older than the last applied one.
pub(crate) const COMMITTED: &[u8] = b"Mcommitted";
/// The store incarnations of the other heads.
pub(crate) const PEERS: &[u8] = b"Mpeers";
/// The first key after all entries.
pub(crate) const ENTRIES_END: [u8; 1] = [b'E' + 1];

pub(crate) fn entry(index: u64) -> [u8; 9] {
    let mut key = [b'E'; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

pub(crate) fn entry_index(key: &[u8]) -> io::Result<u64> {
    let index = key.get(1..).and_then(|rest| rest.try_into().ok());
    let index = index.map(u64::from_be_bytes);
    index.ok_or_else(|| io_error(format!("invalid key of a log entry: {} bytes", key.len())))
}

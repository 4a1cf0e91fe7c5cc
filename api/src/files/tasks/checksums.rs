//! Replaces the sections of files by their checksums, for a client that may have them (ADR 69).
//!
//! It hashes only bytes that the same request would otherwise deliver. So it works for every source
//! of files, and tells nobody more than a download does.

use api_types::files::record::{FileRecord, SectionChecksum};
use bytes::Bytes;
use checksum::Sha256;
use results::{Item, Kind};
use tokio::time::{Duration, Instant};

use super::records::Output;

/// A file up to this size is shorter than its checksum in JSON.
const TINY_FILE_BYTES_MAX: u64 = 100;
/// How long checksums are collected. The client ends the read at the first one that differs.
const FLUSH_INTERVAL: Duration = Duration::from_millis(2);

/// Writes items with their bytes or with their checksums, as `checksums_after` asks.
pub(in crate::files) struct Checksums {
    /// The bytes of further files that are sent; `None`: all.
    allowance: Option<u64>,
    is_first_file: bool,
    /// Within the sections of a file: whether its bytes are sent.
    sends_current: Option<bool>,
    flushed_at: Instant,
}

impl Checksums {
    pub(in crate::files) fn new(checksums_after: Option<u64>) -> Checksums {
        Checksums {
            allowance: checksums_after,
            is_first_file: true,
            sends_current: None,
            flushed_at: Instant::now(),
        }
    }

    pub(in crate::files) async fn write(&mut self, output: &mut Output, item: Item) {
        let is_sent = match (&item.kind, self.sends_current) {
            (Kind::File(section), Some(is_sent)) if section.offset > 0 => is_sent,
            (Kind::File(section), _) => self.begin_file(section.size),
            _ => true,
        };
        self.sends_current = item.is_continued().then_some(is_sent);
        if is_sent || item.content.is_empty() {
            return output.write(&item.to_record(), item.content).await;
        }
        let record = FileRecord {
            length: 0,
            checksum: Some(SectionChecksum {
                length: item.content.len(),
                sha256: hex::encode(Sha256::digest(&item.content)),
            }),
            ..item.to_record()
        };
        output.write(&record, Bytes::new()).await;
        if self.flushed_at.elapsed() >= FLUSH_INTERVAL {
            output.flush().await;
            // Other requests share this thread.
            tokio::task::yield_now().await;
            self.flushed_at = Instant::now();
        }
    }

    /// Returns true if the bytes of the next file are sent.
    fn begin_file(&mut self, size: u64) -> bool {
        let Some(allowance) = self.allowance else {
            return true;
        };
        if std::mem::take(&mut self.is_first_file) && allowance > 0 {
            return true;
        }
        self.allowance = Some(allowance.saturating_sub(size));
        size <= allowance.max(TINY_FILE_BYTES_MAX)
    }
}

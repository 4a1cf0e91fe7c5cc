//! Compares local files with those of the cluster, and hashes downloads while they arrive.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use api_types::files::record::FileRecord;
use bytes::Bytes;
use checksum::{Sha256, SizeAndTime};

/// A larger file is hashed on a thread of its own.
const INLINE_BYTES_MAX: u64 = 4 << 20;
/// Chunks that wait for that thread.
const QUEUE_CAPACITY: usize = 8;

/// The SHA-256 of a file that is being received.
pub(crate) enum Hasher {
    Inline(Box<Sha256>),
    /// The thread ends when the sender is dropped.
    Thread(SyncSender<Bytes>, JoinHandle<Sha256>),
}

impl Hasher {
    pub(crate) fn for_size(bytes: u64) -> Hasher {
        if bytes > INLINE_BYTES_MAX {
            let (sender, chunks) = sync_channel::<Bytes>(QUEUE_CAPACITY);
            let hash_all = move || {
                let mut hash = Sha256::default();
                for chunk in chunks {
                    hash.update(&chunk);
                }
                hash
            };
            if let Ok(thread) = thread::Builder::new().spawn(hash_all) {
                return Hasher::Thread(sender, thread);
            }
        }
        Hasher::Inline(Box::default())
    }

    pub(crate) fn update(&mut self, chunk: Bytes) {
        match self {
            Hasher::Inline(hash) => hash.update(&chunk),
            // This fails only after a panic, which `finish` passes on.
            Hasher::Thread(sender, _) => drop(sender.send(chunk)),
        }
    }

    /// The digest in hexadecimal.
    pub(crate) fn finish(self) -> String {
        let hash = match self {
            Hasher::Inline(hash) => *hash,
            Hasher::Thread(sender, thread) => {
                drop(sender);
                thread
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }
        };
        hex::encode(hash.finalize())
    }
}

/// Reads the section of a record from a local file. `None` unless the bytes match the checksum of
/// the record or, without one, its content.
pub(crate) fn read_if_equal(mut file: &File, record: &FileRecord, content: &[u8]) -> Option<Bytes> {
    let mut local = vec![0; record.section_length()];
    file.seek(SeekFrom::Start(record.offset)).ok()?;
    file.read_exact(&mut local).ok()?;
    let is_equal = match &record.checksum {
        Some(checksum) => hex::encode(Sha256::digest(&local)) == checksum.sha256,
        None => local == content,
    };
    is_equal.then(|| local.into())
}

/// True if both are sections of one file, which has not changed between them.
pub(crate) fn is_same_version(one: &FileRecord, other: &FileRecord) -> bool {
    let of = |record: &FileRecord| SizeAndTime::of_record(record.size_bytes, record.modified_ms);
    one.path == other.path && of(one).matches(of(other))
}

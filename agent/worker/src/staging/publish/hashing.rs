//! Computes the digests of a file and of its blocks while it is copied.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use checksum::Sha256;
use model::files::published::{BLOCK_BYTES, PublishedFile};
use model::files::upload::Digest;
use safepath::{OpenedFile, PathError};

/// Hashes what is read through it.
pub(super) struct Hashing<'a> {
    file: io::Take<&'a File>,
    whole: Sha256,
}

impl Read for Hashing<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.whole.update(&buffer[..count]);
        Ok(count)
    }
}

/// Lets `copy` read a file that no longer changes. Another thread hashes its blocks meanwhile.
pub(super) fn while_hashing(
    source: &OpenedFile,
    copy: impl FnOnce(&mut Hashing<'_>) -> Result<(), PathError>,
) -> Result<PublishedFile, PathError> {
    let mut reader = Hashing {
        file: (&source.file).take(source.length),
        whole: Sha256::default(),
    };
    let mut blocks = Vec::new();
    if source.length <= BLOCK_BYTES as u64 {
        copy(&mut reader)?;
    } else {
        let has_failed = AtomicBool::new(false);
        blocks = thread::scope(|scope| {
            let hashing =
                thread::Builder::new().spawn_scoped(scope, || hash_blocks(source, &has_failed));
            let hashing = hashing.map_err(PathError::Reader)?;
            copy(&mut reader).inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
            let hashed = hashing.join().unwrap_or_else(|panic| resume_unwind(panic));
            hashed.map_err(PathError::Reader)
        })?;
    }
    Ok(PublishedFile {
        size: source.length,
        digest: Digest(reader.whole.finalize()),
        blocks,
        is_uploaded: false,
        origin: None,
    })
}

fn hash_blocks(source: &OpenedFile, has_failed: &AtomicBool) -> io::Result<Vec<Digest>> {
    let mut digests = Vec::new();
    let mut block = vec![0; BLOCK_BYTES];
    for start in (0..source.length).step_by(BLOCK_BYTES) {
        if has_failed.load(Ordering::Relaxed) {
            break;
        }
        block.truncate(usize::try_from(source.length - start).unwrap_or(BLOCK_BYTES));
        source.file.read_exact_at(&mut block, start)?;
        digests.push(Digest(Sha256::digest(&block)));
    }
    Ok(digests)
}

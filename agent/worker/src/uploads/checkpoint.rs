//! Sends the archive of a checkpoint to the heads.
//!
//! The archive takes no room on the node. It is packed once for the digests of its parts, and again
//! for the parts that the heads lack.

use std::io::{self, BufWriter, PipeReader, Read, Write};
use std::panic::resume_unwind;
use std::thread::{self, Scope, ScopedJoinHandle};

use model::files::checkpoint::Archive;
use model::files::upload::{Blob, Part};
use model::limits::{PART_BYTES_MAX, UPLOAD_PARTS_MAX};
use safepath::PathError;
use safepath::limits::COPY_BUFFER_BYTES;
use transport::message::UploadOperation;

use super::{AttemptUploads, aborted};

/// Writes the same archive each time.
type Pack<'a> = dyn Fn(&mut (dyn Write + Send)) -> Result<(), PathError> + Sync + 'a;

/// An archive that another thread packs. That ends when this is dropped.
struct Packing<'scope> {
    reader: PipeReader,
    thread: Option<ScopedJoinHandle<'scope, Result<(), PathError>>>,
    /// The number of parts that were read.
    position: usize,
}

impl AttemptUploads {
    /// Stores what `pack` writes on a majority of the heads. Blocks.
    pub(crate) fn send_checkpoint(&self, pack: &Pack<'_>) -> Result<Archive, PathError> {
        thread::scope(|scope| {
            let all = self.hash_parts(Packing::start(scope, pack)?)?;
            let digest = blobs::blob_of(&model::format::encode(&all)).digest;
            let parts = all.iter().map(|&blob| Part { blob, entries: 0 }).collect();
            let offer = UploadOperation::SaveCheckpoint(digest, parts);
            let mut last: Option<Packing<'_>> = None;
            let read_part = |index: usize| {
                let mut packing = match last.take() {
                    Some(packing) if packing.position <= index => packing,
                    Some(_) | None => Packing::start(scope, pack).map_err(io::Error::other)?,
                };
                let mut part = Vec::new();
                while packing.position <= index {
                    part = self.next_part(&mut packing).map_err(io::Error::other)?;
                }
                if blobs::blob_of(&part) != all[index] {
                    return Err(io::Error::other("it has changed during the copy"));
                }
                last = Some(packing);
                Ok(part)
            };
            self.send_missing(&offer, &all, read_part)
                .map_err(PathError::Reader)?;
            Ok(Archive {
                digest,
                bytes: all.iter().map(|blob| u64::from(blob.size)).sum(),
                is_on_volume: false,
            })
        })
    }

    fn hash_parts(&self, mut packing: Packing<'_>) -> Result<Vec<Blob>, PathError> {
        let mut all: Vec<Blob> = Vec::new();
        let mut previous = Vec::new();
        loop {
            let part = self.next_part(&mut packing)?;
            if part.is_empty() {
                return Ok(all);
            }
            if all.len() == UPLOAD_PARTS_MAX {
                let reason = "it is too large for the heads; use --keep-on";
                return Err(PathError::Reader(io::Error::other(reason)));
            }
            // A hole gives many equal parts.
            let repeated = all.last().copied().filter(|_| part == previous);
            all.push(repeated.unwrap_or_else(|| blobs::blob_of(&part)));
            previous = part;
        }
    }

    /// Empty after the last part.
    fn next_part(&self, packing: &mut Packing<'_>) -> Result<Vec<u8>, PathError> {
        if self.abort.borrow().is_some() {
            return Err(PathError::Reader(aborted()));
        }
        let mut part = Vec::with_capacity(PART_BYTES_MAX);
        let mut reader = (&packing.reader).take(PART_BYTES_MAX as u64);
        reader.read_to_end(&mut part).map_err(PathError::Reader)?;
        if part.len() < PART_BYTES_MAX
            && let Some(thread) = packing.thread.take()
        {
            thread.join().unwrap_or_else(|panic| resume_unwind(panic))?;
        }
        packing.position += 1;
        Ok(part)
    }
}

impl<'scope> Packing<'scope> {
    fn start<'env>(
        scope: &'scope Scope<'scope, 'env>,
        pack: &'env Pack<'env>,
    ) -> Result<Packing<'scope>, PathError> {
        let (reader, writer) = io::pipe().map_err(PathError::Reader)?;
        let write = move || pack(&mut BufWriter::with_capacity(COPY_BUFFER_BYTES, writer));
        let thread = thread::Builder::new().spawn_scoped(scope, write);
        Ok(Packing {
            reader,
            thread: Some(thread.map_err(PathError::Reader)?),
            position: 0,
        })
    }
}

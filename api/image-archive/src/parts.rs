//! Cuts a layer into parts, and compresses each by itself. So equal layers have equal parts.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::thread;

use checksum::Sha256;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use primitives::limits::{PART_BYTES_MAX, UPLOAD_PARTS_MAX};

use crate::files::damaged;

/// Bytes of a layer in one part. Deflate makes random bytes a little larger.
const SECTION_BYTES: usize = PART_BYTES_MAX - (64 << 10);
/// Level 1 would exceed that margin.
const LEVEL: u32 = 2;
const THREADS: usize = 4;

/// A packed layer.
pub struct Layer {
    /// `sha256:` and the digest of its tar archive.
    pub digest: String,
    /// The size of that archive.
    pub size: u64,
    /// In order.
    pub parts: Vec<Part>,
}

/// A part in the spool.
#[derive(Clone, Copy)]
pub struct Part {
    /// The digest of its compressed bytes.
    pub digest: [u8; 32],
    /// Their number.
    pub size: u32,
    offset: u64,
}

impl Part {
    /// Reads it from the spool.
    ///
    /// # Errors
    /// That of the file.
    pub fn read(&self, mut spool: &File) -> io::Result<Vec<u8>> {
        let mut content = vec![0; self.size as usize];
        spool.seek(SeekFrom::Start(self.offset))?;
        spool.read_exact(&mut content).map(|()| content)
    }
}

/// The bytes of the layer in a part, of which a part has at most [`PART_BYTES_MAX`].
///
/// # Errors
/// If it is not compressed with deflate.
pub fn inflate(part: &[u8]) -> io::Result<Vec<u8>> {
    let mut section = Vec::with_capacity(PART_BYTES_MAX);
    DeflateDecoder::new(part)
        .take(PART_BYTES_MAX as u64)
        .read_to_end(&mut section)?;
    Ok(section)
}

/// Writes the parts of a layer. `offset` is the length of the spool.
///
/// # Errors
/// If it is no tar archive or too large, or `spool` fails.
pub fn pack_layer(
    tar: &mut dyn Read,
    spool: &mut dyn Write,
    offset: &mut u64,
) -> io::Result<Layer> {
    let mut hash = Sha256::default();
    let mut size = 0;
    let mut parts = Vec::new();
    let mut batch = Vec::with_capacity(THREADS * SECTION_BYTES);
    while tar
        .take((THREADS * SECTION_BYTES) as u64)
        .read_to_end(&mut batch)
        .map_err(damaged)?
        > 0
    {
        if size == 0
            && let Some(Err(_)) = tar::Archive::new(&batch[..]).entries()?.next()
        {
            return Err(damaged("a layer is no tar archive"));
        }
        let packed = thread::scope(|scope| {
            let threads = Vec::from_iter(
                batch
                    .chunks(SECTION_BYTES)
                    .map(|section| scope.spawn(|| deflate(section))),
            );
            hash.update(&batch);
            Vec::from_iter(threads.into_iter().map(|thread| {
                thread
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }))
        });
        for result in packed {
            let (digest, content) = result?;
            spool.write_all(&content)?;
            parts.push(Part {
                digest,
                size: u32::try_from(content.len()).map_err(io::Error::other)?,
                offset: *offset,
            });
            *offset += content.len() as u64;
        }
        if parts.len() >= UPLOAD_PARTS_MAX {
            return Err(io::Error::other(
                "it exceeds 126G: put large data into a volume",
            ));
        }
        size += batch.len() as u64;
        batch.clear();
    }
    Ok(Layer {
        digest: format!("sha256:{}", hex::encode(hash.finalize())),
        size,
        parts,
    })
}

fn deflate(section: &[u8]) -> io::Result<([u8; 32], Vec<u8>)> {
    let mut encoder =
        DeflateEncoder::new(Vec::with_capacity(PART_BYTES_MAX), Compression::new(LEVEL));
    encoder.write_all(section)?;
    let content = encoder.finish()?;
    Ok((Sha256::digest(&content), content))
}

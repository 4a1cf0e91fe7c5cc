//! The compression of archives and layers, by their first bytes as in the engines.

use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";
/// The end of the mark of a skippable frame of zstd, with which `pzstd` begins.
const ZSTD_SKIPPABLE: &[u8] = b"\x2a\x4d\x18";
/// The mark of the first block of bzip2, after `BZh` and the level.
const BZIP2_BLOCK: &[u8] = b"1AY&SY";

/// Reads all frames. Podman writes one for each file.
struct Zstd<R> {
    source: R,
    frame: FrameDecoder,
}

/// True if a file that begins so is compressed.
pub(crate) fn is_compressed(start: &[u8]) -> bool {
    start.starts_with(GZIP) || is_zstd(start) || other_format(start).is_some()
}

fn is_zstd(start: &[u8]) -> bool {
    match start {
        [0x50..=0x5f, rest @ ..] => rest.starts_with(ZSTD_SKIPPABLE),
        _ => start.starts_with(ZSTD),
    }
}

/// The name of a compression that is not read here, and the program that undoes it.
fn other_format(start: &[u8]) -> Option<(&'static str, &'static str)> {
    match start {
        [0xfd, b'7', b'z', b'X', b'Z', ..] => Some(("xz", "unxz")),
        [b'B', b'Z', b'h', _, rest @ ..] if rest.starts_with(BZIP2_BLOCK) => {
            Some(("bzip2", "bunzip2"))
        }
        [b'P', b'K', 3, 4, ..] => Some(("zip", "unzip")),
        _ => None,
    }
}

/// Undoes gzip or zstd.
///
/// # Errors
/// If it has another compression.
pub fn decompressed<'a>(source: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut source = BufReader::with_capacity(64 << 10, source);
    let start = source.fill_buf()?;
    Ok(if start.starts_with(GZIP) {
        Box::new(MultiGzDecoder::new(source))
    } else if is_zstd(start) {
        Box::new(Zstd {
            source,
            frame: FrameDecoder::new(),
        })
    } else if let Some((format, program)) = other_format(start) {
        return Err(io::Error::other(format!(
            "it is compressed with {format}, and not with gzip or zstd: unpack it with {program}"
        )));
    } else {
        Box::new(source)
    })
}

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if !self.frame.is_finished() {
                self.frame
                    .decode_blocks(&mut self.source, BlockDecodingStrategy::UptoBlocks(1))
                    .map_err(io::Error::other)?;
            } else if self.source.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                match self.frame.reset(&mut self.source) {
                    Err(FrameDecoderError::ReadFrameHeaderError(
                        ReadFrameHeaderError::SkipFrame { length, .. },
                    )) => {
                        io::copy(&mut (&mut self.source).take(length.into()), &mut io::sink())?;
                    }
                    begun => begun.map_err(io::Error::other)?,
                }
            }
        }
        self.frame.read(buffer)
    }
}

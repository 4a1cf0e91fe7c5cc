//! The compression of archives and layers, by their first bytes as in the engines.

use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";
const OTHERS: [&[u8]; 3] = [b"\xfd7zXZ", b"BZh9", b"PK\x03\x04"];

/// Reads all frames. Podman writes one for each file.
struct Zstd<R> {
    source: R,
    frame: FrameDecoder,
}

/// True if a file that begins so is compressed.
pub fn is_compressed(start: &[u8]) -> bool {
    [GZIP, ZSTD]
        .iter()
        .chain(&OTHERS)
        .any(|mark| start.starts_with(mark))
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
    } else if start.starts_with(ZSTD) {
        Box::new(Zstd {
            source,
            frame: FrameDecoder::new(),
        })
    } else if is_compressed(start) {
        return Err(io::Error::other(
            "its compression is neither gzip nor zstd: unpack it first",
        ));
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

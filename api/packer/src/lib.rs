//! The tar and zip archives of the files of jobs, written as a stream by nodes and by heads.

mod left_out;
mod tar;
mod zip;

use std::io::{self, Write};

pub use left_out::{LEFT_OUT_LINES_MAX, LEFT_OUT_NAME, SkipReason, left_out_text};

/// Content is passed on in blocks of this size, because a compressor gives other bytes for other
/// blocks. So a node and a head make the same archive.
const BLOCK_BYTES: usize = 8 << 10;
const LEFT_OUT_NAME_BYTES_MAX: usize = 32;

/// Begins the name of the group in a tar header if the nanoseconds of its time follow. Unlike a
/// PAX header, this adds no bytes to an archive (ADR 59).
pub const NANOSECONDS_PREFIX: &str = "ns=";

/// Archive formats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// GNU tar, uncompressed. Names as raw bytes, numeric owners, symbolic links.
    Tar,
    /// GNU tar, compressed with gzip.
    TarGz,
    /// Zip with deflate, without symbolic links. Invalid UTF-8, control characters, backslashes,
    /// percent signs, and the colon of a drive letter are written as `%NN`.
    Zip,
}

/// The type of an entry.
#[derive(Clone, Copy, Debug)]
pub enum Kind<'a> {
    /// A file of this size. In a tar archive, exactly these bytes must follow.
    File(u64),
    /// A directory.
    Directory,
    /// A symbolic link with this target.
    Link(&'a [u8]),
}

/// Metadata of an entry.
#[derive(Clone, Copy, Debug, Default)]
pub struct Metadata {
    /// Its permissions. Set-id and sticky bits are left out.
    pub mode: u32,
    /// The user ID of its owner.
    pub uid: u32,
    /// Its group ID.
    pub gid: u32,
    /// When it was modified, in seconds since 1970.
    pub modified: u64,
    /// The rest of that time, for a tar archive that a node unpacks.
    pub modified_ns: Option<u32>,
}

/// Writes one archive. The content of a file goes through [`Write`], after [`Packer::begin`].
///
/// It may write an end marker when it is dropped, which the caller must discard after an error.
pub struct Packer<W: Write> {
    writer: Writer<W>,
    /// Content that is not yet passed on.
    block: Vec<u8>,
}

enum Writer<W: Write> {
    Tar(tar::Tar<W>),
    Zip(Box<zip::Zip<W>>),
}

impl<W: Write> Packer<W> {
    /// Begins an archive.
    pub fn new(format: Format, output: W) -> Packer<W> {
        let writer = match format {
            Format::Tar => Writer::Tar(tar::Tar::plain(output)),
            Format::TarGz => Writer::Tar(tar::Tar::gzip(output)),
            Format::Zip => Writer::Zip(Box::new(zip::Zip::new(output))),
        };
        Packer {
            writer,
            block: Vec::new(),
        }
    }

    /// Begins an entry. The inner error says why the format cannot have it.
    pub fn begin(
        &mut self,
        name: &[u8],
        kind: Kind<'_>,
        mut metadata: Metadata,
    ) -> io::Result<Result<(), SkipReason>> {
        metadata.mode &= 0o777;
        self.flush()?;
        match &mut self.writer {
            Writer::Tar(tar) => tar.begin(name, kind, metadata).map(Ok),
            Writer::Zip(zip) => zip.begin(name, kind, metadata),
        }
    }

    /// Ends the archive. A text that is not empty becomes its last file, [`LEFT_OUT_NAME`].
    pub fn finish(mut self, left_out: &str) -> io::Result<()> {
        if !left_out.is_empty() {
            let metadata = Metadata {
                mode: 0o644,
                ..Metadata::default()
            };
            let kind = Kind::File(left_out.len() as u64);
            // A zip archive refuses the name of a user's file.
            let mut name = LEFT_OUT_NAME.to_owned();
            while self.begin(name.as_bytes(), kind, metadata)?.is_err() {
                name.push('~');
                if name.len() > LEFT_OUT_NAME_BYTES_MAX {
                    return Err(io::Error::other(
                        "no name is free for the list of missing files",
                    ));
                }
            }
            self.write_all(left_out.as_bytes())?;
        }
        self.flush()?;
        match self.writer {
            Writer::Tar(tar) => tar.finish(),
            Writer::Zip(zip) => zip.finish(),
        }
    }
}

impl<W: Write> Write for Packer<W> {
    fn write(&mut self, content: &[u8]) -> io::Result<usize> {
        let length = content.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&content[..length]);
        if self.block.len() == BLOCK_BYTES {
            self.flush()?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.writer {
            Writer::Tar(tar) => tar.append(&self.block)?,
            Writer::Zip(zip) => zip.append(&self.block)?,
        }
        self.block.clear();
        Ok(())
    }
}

//! Tar format. Names are raw bytes. Long names precede the header in an entry of their own, as in
//! GNU tar (`././@LongLink`).

use std::io::{self, Write};

use ::tar::{EntryType, Header};
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::{Kind, Metadata, NANOSECONDS_PREFIX};

/// Gzip level. Level 1 would make already compressed files 5 % larger.
const GZIP_LEVEL: Compression = Compression::new(3);
/// Name of the entry that holds a long name.
const LONG_NAME: &[u8] = b"././@LongLink";
const BLOCK_BYTES: usize = 512;

pub(crate) struct Tar<W: Write> {
    output: Output<W>,
    /// The bytes that the current entry still lacks.
    remaining: u64,
    /// The bytes in its last block.
    filled: usize,
}

enum Output<W: Write> {
    Plain(W),
    Zipped(Box<GzEncoder<W>>),
}

impl<W: Write> Tar<W> {
    pub(crate) fn plain(output: W) -> Tar<W> {
        Tar::new(Output::Plain(output))
    }

    pub(crate) fn gzip(output: W) -> Tar<W> {
        Tar::new(Output::Zipped(Box::new(GzEncoder::new(output, GZIP_LEVEL))))
    }

    fn new(output: Output<W>) -> Tar<W> {
        Tar {
            output,
            remaining: 0,
            filled: 0,
        }
    }

    pub(crate) fn begin(
        &mut self,
        name: &[u8],
        kind: Kind<'_>,
        metadata: Metadata,
    ) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(metadata.mode);
        header.set_uid(metadata.uid.into());
        header.set_gid(metadata.gid.into());
        header.set_mtime(metadata.modified);
        if let Some(nanoseconds) = metadata.modified_ns {
            header.set_groupname(&format!("{NANOSECONDS_PREFIX}{nanoseconds}"))?;
        }
        let mut name = name.to_vec();
        let mut size = 0;
        match kind {
            Kind::File(bytes) => {
                header.set_entry_type(EntryType::Regular);
                size = bytes;
            }
            Kind::Directory => {
                header.set_entry_type(EntryType::Directory);
                name.push(b'/');
            }
            Kind::Link(target) => {
                header.set_entry_type(EntryType::Symlink);
                if !set_field(&mut header.as_old_mut().linkname, target) {
                    self.long(EntryType::GNULongLink, target)?;
                }
            }
        }
        if !set_field(&mut header.as_old_mut().name, &name) {
            self.long(EntryType::GNULongName, &name)?;
        }
        self.header(header, size)
    }

    pub(crate) fn append(&mut self, content: &[u8]) -> io::Result<()> {
        let remaining = self.remaining.checked_sub(content.len() as u64);
        self.remaining = remaining.ok_or_else(wrong_size)?;
        self.write(content)
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.end_entry()?;
        self.write(&[0; 2 * BLOCK_BYTES])?;
        match self.output {
            Output::Plain(mut output) => output.flush(),
            Output::Zipped(encoder) => encoder.finish()?.flush(),
        }
    }

    /// Writes an entry with a name that is too long for the next header.
    fn long(&mut self, kind: EntryType, text: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        set_field(&mut header.as_old_mut().name, LONG_NAME);
        header.set_entry_type(kind);
        header.set_mode(0o644);
        self.header(header, text.len() as u64 + 1)?;
        self.append(text)?;
        self.append(b"\0")
    }

    fn header(&mut self, mut header: Header, size: u64) -> io::Result<()> {
        self.end_entry()?;
        header.set_size(size);
        header.set_cksum();
        self.remaining = size;
        self.write(header.as_bytes())
    }

    fn end_entry(&mut self) -> io::Result<()> {
        if self.remaining > 0 {
            return Err(wrong_size());
        }
        if self.filled > 0 {
            self.write(&[0; BLOCK_BYTES][self.filled..])?;
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.filled = (self.filled + bytes.len()) % BLOCK_BYTES;
        match &mut self.output {
            Output::Plain(output) => output.write_all(bytes),
            Output::Zipped(encoder) => encoder.write_all(bytes),
        }
    }
}

/// Copies a text into a header field. False if it was truncated.
fn set_field(field: &mut [u8], text: &[u8]) -> bool {
    let length = text.len().min(field.len());
    field[..length].copy_from_slice(&text[..length]);
    length == text.len()
}

fn wrong_size() -> io::Error {
    io::Error::other("a file does not have the size in its header")
}

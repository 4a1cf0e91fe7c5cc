//! Tar format. Names are raw bytes. Long names precede the header in an entry of their own, as in
//! GNU tar (`././@LongLink`).

use std::io::{self, Read, Write};

use ::tar::{Builder, EntryType, Header};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::checked_writer::CheckedWriter;
use super::content::{FixedLengthFile, ZeroPadded};
use super::{ArchiveFormat, EntryMetadata};
use crate::skipped::SkipReason;

/// Gzip level. Level 1 would make already compressed files 5 % larger.
const GZIP_LEVEL: Compression = Compression::new(3);
/// Files up to this size are read before their header is written, so that the size is right even if
/// the file was truncated. Larger files are padded with zeros.
const BUFFERED_FILE_BYTES_MAX: u64 = 256 << 10;
/// Name of the entry that holds a long name.
const LONG_NAME: &[u8] = b"././@LongLink";

pub(super) struct Tar<'a>(Builder<Output<'a>>);

/// Output of the archive. The compression comes before the [`CheckedWriter`], so that aborting also
/// discards the end marker of gzip.
enum Output<'a> {
    Plain(CheckedWriter<'a>),
    Zipped(Box<GzEncoder<CheckedWriter<'a>>>),
}

impl Output<'_> {
    fn end(self) -> io::Result<()> {
        match self {
            Output::Plain(mut writer) => writer.flush(),
            Output::Zipped(encoder) => encoder.finish()?.flush(),
        }
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Output::Plain(writer) => writer.write(bytes),
            Output::Zipped(encoder) => encoder.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Output::Plain(writer) => writer.flush(),
            Output::Zipped(encoder) => encoder.flush(),
        }
    }
}

impl<'a> Tar<'a> {
    pub(super) fn plain(writer: CheckedWriter<'a>) -> Tar<'a> {
        Tar(Builder::new(Output::Plain(writer)))
    }

    pub(super) fn gzip(writer: CheckedWriter<'a>) -> Tar<'a> {
        let encoder = GzEncoder::new(writer, GZIP_LEVEL);
        Tar(Builder::new(Output::Zipped(Box::new(encoder))))
    }

    fn entry(
        &mut self,
        kind: EntryType,
        name: &[u8],
        target: &[u8],
        metadata: &EntryMetadata,
        content: impl Read,
    ) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(metadata.mode);
        header.set_uid(metadata.uid.into());
        header.set_gid(metadata.gid.into());
        header.set_mtime(metadata.modified);
        header.set_size(if kind.is_file() { metadata.size } else { 0 });
        if set_field(&mut header.as_old_mut().linkname, target).is_err() {
            self.long(EntryType::GNULongLink, target)?;
        }
        if set_field(&mut header.as_old_mut().name, name).is_err() {
            self.long(EntryType::GNULongName, name)?;
        }
        header.set_cksum();
        self.0.append(&header, content)
    }

    /// Writes an entry with a name that is too long for the next header.
    fn long(&mut self, kind: EntryType, text: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        let _ = set_field(&mut header.as_old_mut().name, LONG_NAME);
        header.set_entry_type(kind);
        header.set_mode(0o644);
        header.set_size(text.len() as u64 + 1);
        header.set_cksum();
        self.0.append(&header, text.chain(&b"\0"[..]))
    }
}

/// Copies a text into a header field. `Err` if it was truncated.
fn set_field(field: &mut [u8], text: &[u8]) -> Result<(), ()> {
    let length = text.len().min(field.len());
    field[..length].copy_from_slice(&text[..length]);
    if length == text.len() {
        Ok(())
    } else {
        Err(())
    }
}

impl ArchiveFormat for Tar<'_> {
    fn directory(
        &mut self,
        name: &[u8],
        metadata: &EntryMetadata,
    ) -> io::Result<Result<(), SkipReason>> {
        let name = [name, b"/"].concat();
        self.entry(EntryType::Directory, &name, b"", metadata, io::empty())?;
        Ok(Ok(()))
    }

    fn file(
        &mut self,
        name: &[u8],
        metadata: &EntryMetadata,
        content: &mut FixedLengthFile,
    ) -> io::Result<Result<(), SkipReason>> {
        if metadata.size > BUFFERED_FILE_BYTES_MAX {
            self.entry(EntryType::Regular, name, b"", metadata, ZeroPadded(content))?;
            return Ok(Ok(()));
        }
        let mut text = Vec::new();
        content.read_to_end(&mut text)?;
        self.text(name, &text, metadata)
    }

    fn text(
        &mut self,
        name: &[u8],
        text: &[u8],
        metadata: &EntryMetadata,
    ) -> io::Result<Result<(), SkipReason>> {
        let metadata = EntryMetadata {
            size: text.len() as u64,
            ..*metadata
        };
        self.entry(EntryType::Regular, name, b"", &metadata, text)?;
        Ok(Ok(()))
    }

    fn link(
        &mut self,
        name: &[u8],
        metadata: &EntryMetadata,
        target: &[u8],
    ) -> io::Result<Result<(), SkipReason>> {
        self.entry(EntryType::Symlink, name, target, metadata, io::empty())?;
        Ok(Ok(()))
    }

    fn finish(self) -> io::Result<()> {
        self.0.into_inner()?.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::archive::checked_writer::State;

    #[test]
    fn truncated_small_file_has_its_new_size() {
        let (state, mut output) = (State::default(), Vec::new());
        let mut tar = Tar::plain(CheckedWriter::new(&mut output, &state));
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"abc").unwrap();
        io::Seek::rewind(&mut file).unwrap();
        let metadata = EntryMetadata {
            mode: 0o640,
            uid: 0,
            gid: 0,
            modified: 0,
            size: 5,
        };
        let mut content = FixedLengthFile::new(file, metadata.size);
        tar.file(b"short", &metadata, &mut content)
            .unwrap()
            .unwrap();
        tar.finish().unwrap();
        assert_eq!((content.skip_reason(), content.remaining()), (None, 2));
        assert_eq!(output[124..136], *b"00000000003\0", "size in octal");
        assert_eq!(output[512..516], *b"abc\0");
    }
}

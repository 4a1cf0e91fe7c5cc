//! Reads the headers of a tar archive one by one, for callers that skip members.

use std::io::{self, Read};

use tar::{Archive, EntryType};

use super::unpack::{HEADERS_BYTES_MAX, plain_name};
use crate::kind::Kind;

const BLOCK_BYTES: u64 = 512;

/// What precedes the content of a member.
pub struct MemberHeader {
    /// Its path, as [`Root::unpack`](crate::Root::unpack) uses it.
    pub path: Vec<u8>,
    /// Its type.
    pub kind: Kind,
    /// The bytes between this header and the next.
    pub content_bytes: u64,
}

/// Keeps what it has read.
struct Recording<'a, R> {
    reader: R,
    bytes: &'a mut Vec<u8>,
}

impl MemberHeader {
    /// Reads the next header, and no more. `None` at the end of the archive. All bytes that were
    /// read are appended to `bytes`.
    ///
    /// # Errors
    /// Those of the reader, and if the header is malformed or too long.
    pub fn read(reader: impl Read, bytes: &mut Vec<u8>) -> io::Result<Option<MemberHeader>> {
        let reader = reader.take(HEADERS_BYTES_MAX);
        let mut archive = Archive::new(Recording { reader, bytes });
        let Some(entry) = archive.entries()?.next().transpose()? else {
            return Ok(None);
        };
        let kind = match entry.header().entry_type() {
            EntryType::Regular => Kind::File,
            EntryType::Directory => Kind::Directory,
            EntryType::Symlink => Kind::Link,
            _ => Kind::Other,
        };
        let content_bytes = entry.size().checked_next_multiple_of(BLOCK_BYTES);
        Ok(Some(MemberHeader {
            path: plain_name(&entry.path_bytes()).into(),
            kind,
            content_bytes: content_bytes.ok_or(io::ErrorKind::InvalidData)?,
        }))
    }
}

impl<R: Read> Read for Recording<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.bytes.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

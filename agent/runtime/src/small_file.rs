//! Reads small files with as few system calls as possible.

use std::fs::File;
use std::io;

use rustix::buffer::spare_capacity;

/// Enough for a journal, and for every file of a cgroup.
const READ_BYTES: usize = 16 << 10;
/// What is read of a longer file.
const BYTES_MAX: usize = 1 << 20;

/// Reads from the beginning, up to the first read that does not fill the buffer. That is all of a
/// regular file or of a file of a cgroup, and at least a page of a list in `/proc`.
pub(crate) fn read(file: &File) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    while content.len() == content.capacity() && content.len() < BYTES_MAX {
        content.reserve(READ_BYTES);
        let offset = content.len() as u64;
        rustix::io::retry_on_intr(|| {
            rustix::io::pread(file, spare_capacity(&mut content), offset)
        })?;
    }
    Ok(content)
}

/// Like [`read`], for text.
pub(crate) fn read_text(file: &File) -> io::Result<String> {
    String::from_utf8(read(file)?).map_err(io::Error::other)
}

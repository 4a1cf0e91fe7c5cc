//! Unpacks a tar archive that a user has sent. Its links are created, but never followed.

use std::cell::Cell;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{Mode, mkdirat, renameat, symlinkat};
use tar::{Archive, Entry, EntryType};

use super::attributes::MODE_MASK;
use super::{CopyOptions, ENTRY_BYTES, Target, TemporaryName, create_directories, error_of};
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::tree::Root;

/// Bytes of the headers of one entry. The parser holds long names in memory.
const HEADERS_BYTES_MAX: u64 = 64 << 10;

/// Reads no more than its owner allows.
struct Limited<'a, R> {
    reader: R,
    remaining: &'a Cell<u64>,
}

/// Fails if the content of a file ends early, so that the file does not get its name.
struct Exact<R>(io::Take<R>);

impl Root {
    /// Unpacks files, directories and symbolic links below `to`, with the user's permissions. Files
    /// replace existing ones. `reader` is called on another thread, and read to its end.
    ///
    /// # Errors
    /// As [`Root::copy_from`]; [`PathError::Reader`] also if the archive is malformed.
    pub fn unpack(
        &self,
        mut reader: impl Read + Send,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let to = RelativePath::parse(to.as_os_str().as_bytes())?;
        self.as_user(|| {
            let remaining = &Cell::new(HEADERS_BYTES_MAX);
            let mut archive = Archive::new(Limited {
                reader: &mut reader,
                remaining,
            });
            for entry in archive.entries().map_err(PathError::Reader)? {
                remaining.set(u64::MAX);
                self.unpack_entry(entry.map_err(PathError::Reader)?, to, options)?;
                remaining.set(HEADERS_BYTES_MAX);
            }
            io::copy(&mut archive.into_inner(), &mut io::sink())
                .map(drop)
                .map_err(PathError::Reader)
        })
    }

    fn unpack_entry(
        &self,
        entry: Entry<'_, impl Read>,
        to: RelativePath<'_>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let name = entry.path_bytes().into_owned();
        let name = name.strip_prefix(b"./").unwrap_or(&name);
        let name = RelativePath::parse(name.strip_suffix(b"/").unwrap_or(name))?;
        let path = Vec::from_iter(to.components().chain(name.components())).join(&b'/');
        let path = RelativePath::parse(&path)?;
        let header = entry.header();
        match header.entry_type() {
            EntryType::Directory if path.bytes().is_empty() => Ok(()),
            EntryType::Directory => {
                options.reserve(ENTRY_BYTES)?;
                let mode = Mode::from(header.mode().map_err(PathError::Reader)? & MODE_MASK);
                let Target { dir, name, .. } = Target::create_parents(self.fd(), path, options)?;
                // The next call reports why this fails, unless the directory exists.
                if mkdirat(&dir, name, mode | Mode::RWXU).is_ok() {
                    options.sync_directory(dir.as_fd(), path.bytes())?;
                }
                create_directories(self.fd(), path, options).map(drop)
            }
            EntryType::Regular => {
                let mode = header.mode().map_err(PathError::Reader)? & MODE_MASK;
                let seconds = header.mtime().map_err(PathError::Reader)?;
                let modified = UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
                let size = entry.size();
                let target = Target::create_parents(self.fd(), path, options)?;
                target.write_file(Exact(entry.take(size)), Some(mode), modified, options)?;
                options.sync_directory(target.dir.as_fd(), path.bytes())
            }
            EntryType::Symlink => {
                options.reserve(ENTRY_BYTES)?;
                let failed = error_of("write", path.bytes());
                let link = entry.link_name_bytes().unwrap_or_default();
                let Target { dir, name, .. } = Target::create_parents(self.fd(), path, options)?;
                let temporary = TemporaryName::new(&dir, options.temporary_name);
                symlinkat(&*link, &dir, temporary.name).map_err(failed)?;
                renameat(&dir, temporary.name, &dir, name).map_err(failed)
            }
            EntryType::XGlobalHeader => Ok(()),
            _ => Err(PathError::NotFile {
                path: path.truncated(),
                kind: Kind::Other,
            }),
        }
    }
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        let remaining = self.remaining.get().checked_sub(count as u64);
        self.remaining.set(
            remaining.ok_or_else(|| {
                io::Error::other("a header or the end of the archive is too long")
            })?,
        );
        Ok(count)
    }
}

impl<R: Read> Read for Exact<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 => Err(io::Error::new(
                ErrorKind::UnexpectedEof,
                "the archive ends inside a file",
            )),
            count => Ok(count),
        }
    }
}

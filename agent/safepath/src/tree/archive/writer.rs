//! Adds the entries of a tree to an archive of any format.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use packer::{Format, Metadata, Packer};
use rustix::fs::{fstat, readlinkat};
use rustix::io::Errno;

use super::ArchiveSummary;
use super::content::{FixedLengthFile, ZeroPadded};
use crate::entry::size;
use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::ZIP_ENTRIES_MAX;
use crate::name::RelativePath;
use crate::openat::{
    O_PATH_FLAGS, READ_DIR_FLAGS, link_error, map_errno, open_beneath, open_with_error, reopen,
};
use crate::skipped::{SkipReason, skip_reason};
use crate::tree::read::READ_FLAGS;
use crate::tree::{MOUNT_CROSSING, Root, is_evicted};
use crate::walk::{WalkEntry, WalkEvent, walk_in_order};

/// In a tar archive, files up to this size are read before their header is written, so that the
/// size is right even if the file was truncated. Larger files are padded with zeros.
const BUFFERED_FILE_BYTES_MAX: u64 = 256 << 10;

/// Writes entries to an archive, and counts them.
pub(super) struct ArchiveWriter<'a, W: Write> {
    format: Format,
    packer: Packer<W>,
    archived: ArchiveSummary,
    path: RelativePath<'a>,
    bytes_max: u64,
}

impl<'a, W: Write> ArchiveWriter<'a, W> {
    pub(super) fn new(format: Format, output: W, path: RelativePath<'a>, bytes_max: u64) -> Self {
        ArchiveWriter {
            format,
            packer: Packer::new(format, output),
            archived: ArchiveSummary::default(),
            path,
            bytes_max,
        }
    }

    /// Adds the list of skipped entries and completes the archive.
    pub(super) fn finish(self) -> Result<ArchiveSummary, PathError> {
        let left_out = self.archived.skipped.text();
        self.packer.finish(&left_out).map_err(PathError::Writer)?;
        Ok(self.archived)
    }

    /// Adds the directory or file at the path.
    pub(super) fn add_path(&mut self, tree: &Root) -> Result<(), PathError> {
        let path = self.path;
        let failed = |errno| map_errno("archive", path.bytes(), errno, MOUNT_CROSSING);
        let fd = open_with_error(tree.fd(), path, O_PATH_FLAGS, MOUNT_CROSSING)?;
        let stat = fstat(&fd).map_err(failed)?;
        match Kind::of(&stat) {
            Kind::Directory => {
                let top = open_beneath(fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING)
                    .map_err(failed)?;
                walk_in_order(top, &mut |event| self.handle_event(event))
            }
            Kind::File => {
                let (_, name) = path.split()?;
                let path = name;
                let found = WalkEntry { path, fd, stat };
                self.handle_event(WalkEvent::Entry(&found))
            }
            Kind::Link => Err(link_error(path.truncated(), &fd)),
            kind @ Kind::Other => Err(PathError::NotFile {
                path: path.truncated(),
                kind,
            }),
        }
    }

    fn handle_event(&mut self, event: WalkEvent<'_>) -> Result<(), PathError> {
        let found = match event {
            WalkEvent::Entry(found) => found,
            WalkEvent::Skipped(path, reason) => {
                self.archived.skipped.add(path, reason);
                return Ok(());
            }
        };
        if self.format == Format::Zip && self.archived.entries == ZIP_ENTRIES_MAX {
            return Err(PathError::TooMany {
                path: self.path.truncated(),
                what: "entries",
                limit: ZIP_ENTRIES_MAX,
            });
        }
        let metadata = Metadata {
            mode: found.stat.st_mode,
            uid: found.stat.st_uid,
            gid: found.stat.st_gid,
            modified: u64::try_from(found.stat.st_mtime).unwrap_or(0),
            modified_ns: None,
        };
        let added = match found.kind() {
            Kind::Directory => self
                .packer
                .begin(found.path, packer::Kind::Directory, metadata),
            Kind::File if is_evicted(&found.stat) => Ok(Err(SkipReason::Evicted)),
            Kind::File => return self.file(found, metadata),
            Kind::Link => match target(found) {
                Ok(target) => {
                    self.packer
                        .begin(found.path, packer::Kind::Link(target.as_bytes()), metadata)
                }
                Err(errno) => Ok(Err(skip_reason(errno))),
            },
            Kind::Other => Ok(Err(SkipReason::Special)),
        };
        match added.map_err(PathError::Writer)? {
            Ok(()) => self.archived.entries += 1,
            Err(reason) => self.archived.skipped.add(found.path, reason),
        }
        Ok(())
    }

    fn file(&mut self, found: &WalkEntry<'_>, metadata: Metadata) -> Result<(), PathError> {
        let file = match reopen(found.fd.as_fd(), READ_FLAGS) {
            Ok(file) => file,
            Err(errno) => {
                self.archived.skipped.add(found.path, skip_reason(errno));
                return Ok(());
            }
        };
        let bytes = self.archived.bytes.saturating_add(size(&found.stat));
        if bytes > self.bytes_max {
            return Err(PathError::TooLarge {
                path: self.path.truncated(),
                limit: self.bytes_max,
            });
        }
        let mut content = FixedLengthFile::new(file, size(&found.stat));
        let added = self.pack(found.path, metadata, &mut content);
        match added.map_err(PathError::Writer)? {
            Ok(()) => {
                self.archived.entries += 1;
                self.archived.bytes = bytes - content.remaining();
                if let Some(reason) = content.skip_reason() {
                    self.archived.skipped.add(found.path, reason);
                }
            }
            Err(reason) => self.archived.skipped.add(found.path, reason),
        }
        Ok(())
    }

    fn pack(
        &mut self,
        name: &[u8],
        metadata: Metadata,
        content: &mut FixedLengthFile,
    ) -> io::Result<Result<(), SkipReason>> {
        let mut size = content.remaining();
        let mut bytes: Box<dyn Read> = if self.format == Format::Zip {
            Box::new(content)
        } else if size > BUFFERED_FILE_BYTES_MAX {
            Box::new(ZeroPadded(content))
        } else {
            let mut whole = Vec::new();
            size = content.read_to_end(&mut whole)? as u64;
            Box::new(io::Cursor::new(whole))
        };
        let begun = self
            .packer
            .begin(name, packer::Kind::File(size), metadata)?;
        if begun.is_ok() {
            io::copy(&mut bytes, &mut self.packer)?;
        }
        Ok(begun)
    }
}

/// Reads the target of a symbolic link.
fn target(found: &WalkEntry<'_>) -> Result<OsString, Errno> {
    let target = readlinkat(&found.fd, "", Vec::new())?;
    Ok(OsString::from_vec(target.into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_small_file_has_its_new_size() {
        let mut output = Vec::new();
        let mut tar = ArchiveWriter::new(Format::Tar, &mut output, RelativePath::TOP, u64::MAX);
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"abc").unwrap();
        io::Seek::rewind(&mut file).unwrap();
        let mut content = FixedLengthFile::new(file, 5);
        tar.pack(b"short", Metadata::default(), &mut content)
            .unwrap()
            .unwrap();
        tar.finish().unwrap();
        assert_eq!((content.skip_reason(), content.remaining()), (None, 2));
        assert_eq!(output[124..136], *b"00000000003\0", "size in octal");
        assert_eq!(output[512..516], *b"abc\0");
    }
}

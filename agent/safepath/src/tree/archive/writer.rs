//! Adds the entries of a tree to an archive of any format.

use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use rustix::fs::{fstat, readlinkat};
use rustix::io::Errno;

use super::content::FixedLengthFile;
use super::{ArchiveFormat, ArchiveSummary, EntryMetadata, SKIPPED_FILES_NAME};
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::openat::{
    O_PATH_FLAGS, READ_DIR_FLAGS, link_error, map_errno, open_beneath, open_with_error, reopen,
};
use crate::skipped::SkipReason;
use crate::tree::read::READ_FLAGS;
use crate::tree::{MOUNT_CROSSING, Root};
use crate::walk::{WalkEntry, WalkEvent, walk};

/// Writes entries to an archive, and counts them.
pub(super) struct ArchiveWriter<'a, P> {
    format: P,
    archived: ArchiveSummary,
    path: RelativePath<'a>,
    entries_max: u64,
    bytes_max: u64,
}

impl<'a, P: ArchiveFormat> ArchiveWriter<'a, P> {
    pub(super) fn new(
        format: P,
        path: RelativePath<'a>,
        entries_max: u64,
        bytes_max: u64,
    ) -> ArchiveWriter<'a, P> {
        ArchiveWriter {
            format,
            archived: ArchiveSummary::default(),
            path,
            entries_max,
            bytes_max,
        }
    }

    /// Adds the list of skipped entries and completes the archive.
    pub(super) fn finish(mut self) -> Result<ArchiveSummary, PathError> {
        if self.archived.skipped.count > 0 {
            let text = self.archived.skipped.text();
            let metadata = EntryMetadata {
                mode: 0o644,
                uid: 0,
                gid: 0,
                modified: 0,
                size: text.len() as u64,
            };
            let result =
                self.format
                    .text(SKIPPED_FILES_NAME.as_bytes(), text.as_bytes(), &metadata);
            // An inner error means that the user has a file with this name; it takes precedence.
            let _ = result.map_err(PathError::Writer)?;
        }
        self.format.finish().map_err(PathError::Writer)?;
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
                walk(top, &mut |event| self.handle_event(event)).map(drop)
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
        if self.archived.entries == self.entries_max {
            return Err(PathError::TooMany {
                path: self.path.truncated(),
                what: "entries",
                limit: self.entries_max,
            });
        }
        let metadata = EntryMetadata::new(&found.stat);
        let added = match found.kind() {
            Kind::Directory => self.format.directory(found.path, &metadata),
            Kind::File => return self.file(found, &metadata),
            Kind::Link => match target(found) {
                Ok(target) => self.format.link(found.path, &metadata, target.as_bytes()),
                Err(errno) => Ok(Err(SkipReason::from_errno(errno))),
            },
            Kind::Other => Ok(Err(SkipReason::Special)),
        };
        match added.map_err(PathError::Writer)? {
            Ok(()) => self.archived.entries += 1,
            Err(reason) => self.archived.skipped.add(found.path, reason),
        }
        Ok(())
    }

    fn file(&mut self, found: &WalkEntry<'_>, metadata: &EntryMetadata) -> Result<(), PathError> {
        let file = match reopen(found.fd.as_fd(), READ_FLAGS) {
            Ok(file) => file,
            Err(errno) => {
                self.archived
                    .skipped
                    .add(found.path, SkipReason::from_errno(errno));
                return Ok(());
            }
        };
        let bytes = self.archived.bytes.saturating_add(metadata.size);
        if bytes > self.bytes_max {
            return Err(PathError::TooLarge {
                path: self.path.truncated(),
                limit: self.bytes_max,
            });
        }
        let mut content = FixedLengthFile::new(file, metadata.size);
        let added = self.format.file(found.path, metadata, &mut content);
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
}

/// Reads the target of a symbolic link.
fn target(found: &WalkEntry<'_>) -> Result<OsString, Errno> {
    let target = readlinkat(&found.fd, "", Vec::new())?;
    Ok(OsString::from_vec(target.into_bytes()))
}

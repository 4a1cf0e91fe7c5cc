//! Opens regular files for reading.

use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{OFlags, fstat};

use super::{MOUNT_CROSSING, Root, is_evicted};
use crate::entry::{modified, size};
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::openat::{O_PATH_FLAGS, link_error, map_errno, open_with_error, reopen};

/// Opening does not wait for the other end of a pipe or for the holder of a lease.
pub(super) const READ_FLAGS: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK);

/// A regular file that is open for reading.
#[derive(Debug)]
pub struct OpenedFile {
    /// The file, positioned at its beginning. Seek to read a range.
    pub file: File,
    /// Size in bytes when it was opened. It may change.
    pub length: u64,
    /// Modification time when it was opened.
    pub modified: SystemTime,
}

impl Root {
    /// Opens a regular file with the user's permissions. Other file types are rejected before they
    /// are opened, so pipes cannot block and devices have no side effects.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); [`PathError::Directory`],
    /// [`PathError::NotFile`], [`PathError::Evicted`].
    pub fn open_file(&self, path: &Path) -> Result<OpenedFile, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            let failed = |errno| map_errno("open", path.bytes(), errno, MOUNT_CROSSING);
            let fd = open_with_error(self.fd(), path, O_PATH_FLAGS, self.crossing)?;
            let stat = fstat(&fd).map_err(failed)?;
            match Kind::of(&stat) {
                Kind::File if is_evicted(&stat) => {
                    return Err(PathError::Evicted(path.truncated()));
                }
                Kind::File => {}
                Kind::Directory => return Err(PathError::Directory(path.truncated())),
                Kind::Link => return Err(link_error(path.truncated(), &fd)),
                kind @ Kind::Other => {
                    let path = path.truncated();
                    return Err(PathError::NotFile { path, kind });
                }
            }
            let file = reopen(fd.as_fd(), READ_FLAGS).map_err(failed)?;
            Ok(OpenedFile {
                file,
                length: size(&stat),
                modified: modified(&stat),
            })
        })
    }
}

//! Trees that are layers of an [`Overlay`](crate::Overlay): what they hide, and what they give up.

use std::ffi::OsStr;
use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, XattrFlags};
use rustix::fs::{fchmod, fgetxattr, fsetxattr, fstat, mknodat, openat, renameat, unlinkat};
use rustix::io::Errno;

use super::{MOUNT_CROSSING, Root};
use crate::entry::{modified, size};
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::openat::{READ_DIR_FLAGS, map_errno, open_beneath, open_with_error};
use crate::walk::{WalkEntry, WalkEvent, walk};

const OPAQUE: &str = "trusted.overlay.opaque";
/// Has the earlier path of a renamed directory.
const REDIRECT: &str = "trusted.overlay.redirect";
/// The permissions of a file whose content was evicted. Nobody may read the zeros in its place.
const EVICTED_MODE: u32 = 0o1000;
const TEMPORARY_NAME: &str = ".go-evicted";

impl Root {
    /// Hides what lower layers have at a path that this tree lacks. Its parent must exist.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); [`PathError::System`].
    pub fn hide(&self, path: &Path) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            self.change_parent(path, |parent, name| {
                mknodat(parent, name, FileType::CharacterDevice, Mode::empty(), 0)
            })
        })
    }

    /// Hides what lower layers have in a directory. Any other entry hides them anyway. Uses the
    /// daemon's permissions.
    ///
    /// # Errors
    /// As [`Root::hide`].
    pub fn make_opaque(&self, path: &Path) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let dir = match open_with_error(self.fd(), path, READ_DIR_FLAGS, MOUNT_CROSSING) {
            Err(PathError::NotDirectory(_)) => return Ok(()),
            opened => opened?,
        };
        fsetxattr(dir, OPAQUE, b"y", XattrFlags::empty())
            .map_err(|errno| map_errno("mark", path.bytes(), errno, MOUNT_CROSSING))
    }

    /// True if files of lower layers may appear under other names: through a link or a renamed
    /// directory. Uses the daemon's permissions.
    pub fn may_expose_lower_files(&self) -> bool {
        let walked = self.entries().and_then(|top| {
            walk(top, &mut |event| match event {
                WalkEvent::Entry(entry) if entry.kind() != Kind::Link && !is_renamed(entry) => {
                    Ok(())
                }
                WalkEvent::Entry(_) | WalkEvent::Skipped(..) => {
                    Err(PathError::Denied(String::new(), None))
                }
            })
        });
        walked.is_err()
    }

    /// Frees the space of each file of at least this size. Its name, size and time stay, and
    /// reading it fails with [`PathError::Evicted`]. Who has opened it before reads its content.
    ///
    /// # Errors
    /// As [`Root::hide`].
    pub fn evict_files(&self, bytes_min: u64) -> Result<(), PathError> {
        self.as_user(|| {
            let mut visit = |event: WalkEvent<'_>| match event {
                WalkEvent::Entry(entry)
                    if entry.kind() == Kind::File
                        && size(&entry.stat) >= bytes_min
                        && !is_evicted(&entry.stat) =>
                {
                    let path = Path::new(OsStr::from_bytes(entry.path));
                    self.create_placeholder(path, size(&entry.stat), modified(&entry.stat))
                }
                WalkEvent::Entry(_) | WalkEvent::Skipped(..) => Ok(()),
            };
            walk(self.entries()?, &mut visit)
        })
    }

    /// Puts what [`Root::evict_files`] leaves of a file at a path. Its parent must exist.
    ///
    /// # Errors
    /// As [`Root::hide`].
    pub fn create_placeholder(
        &self,
        path: &Path,
        size: u64,
        modified: SystemTime,
    ) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let create = |parent: &File, name: &[u8]| {
            // An interrupted eviction may have left it.
            let _ = unlinkat(parent, TEMPORARY_NAME, AtFlags::empty());
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            let empty = openat(parent, TEMPORARY_NAME, flags, Mode::empty())?;
            rustix::fs::ftruncate(&empty, size)?;
            fchmod(&empty, Mode::from(EVICTED_MODE))?;
            let _ = File::from(empty).set_modified(modified);
            renameat(parent, TEMPORARY_NAME, parent, name)
        };
        self.as_user(|| self.change_parent(path, create))
    }

    /// Changes an entry of a directory, which keeps its time.
    fn change_parent(
        &self,
        path: RelativePath<'_>,
        change: impl FnOnce(&File, &[u8]) -> Result<(), Errno>,
    ) -> Result<(), PathError> {
        let failed = |errno| map_errno("write", path.bytes(), errno, MOUNT_CROSSING);
        let (parent, name) = path.split()?;
        let parent = File::from(open_with_error(
            self.fd(),
            parent,
            READ_DIR_FLAGS,
            MOUNT_CROSSING,
        )?);
        let before = fstat(&parent).map_err(failed)?;
        change(&parent, name).map_err(failed)?;
        let _ = parent.set_modified(modified(&before));
        Ok(())
    }
}

/// True for what [`Root::evict_files`] leaves of a file.
pub(crate) fn is_evicted(stat: &Stat) -> bool {
    Kind::of(stat) == Kind::File && stat.st_mode & 0o7777 == EVICTED_MODE
}

fn is_renamed(entry: &WalkEntry<'_>) -> bool {
    if entry.kind() != Kind::Directory {
        return false;
    }
    let dir = open_beneath(entry.fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
    let redirect = dir.and_then(|dir| fgetxattr(dir, REDIRECT, &mut [0_u8; 0][..]));
    redirect != Err(Errno::NODATA)
}

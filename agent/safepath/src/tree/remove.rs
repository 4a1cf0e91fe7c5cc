//! Removes single paths of a tree, or a whole directory.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, Mode, chmod, unlinkat};
use rustix::io::Errno;

use super::{MOUNT_CROSSING, Root, open_dir};
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::{RelativePath, truncated};
use crate::openat::{DirFd, READ_DIR_FLAGS, map_errno, open_beneath, open_with_error};
use crate::remove_contents::{remove_contents, remove_once};
use crate::walk::{WalkEvent, walk};

impl Root {
    /// Removes a file, a symbolic link, or a directory and its contents, with the user's
    /// permissions.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); the first error of the removal,
    /// after everything else was removed; [`PathError::ConcurrentModification`].
    pub fn remove(&self, path: &Path) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let (parent, name) = path.split()?;
        self.as_user(|| {
            let parent = DirFd::find(self.fd(), parent, MOUNT_CROSSING)?;
            remove(parent.as_fd(), name, path.bytes())
        })
    }

    /// Like [`Root::remove`], also for directories that the user has made read-only.
    ///
    /// # Errors
    /// As [`Root::remove`].
    pub fn remove_read_only(&self, path: &Path) -> Result<(), PathError> {
        match self.remove(path) {
            Err(PathError::Denied(..)) => {}
            removed => return removed,
        }
        let top = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            let top = open_with_error(self.fd(), top, READ_DIR_FLAGS, MOUNT_CROSSING)?;
            make_writable(top.as_fd());
            walk(top, &mut |event| {
                if let WalkEvent::Entry(entry) = event
                    && entry.kind() == Kind::Directory
                {
                    make_writable(entry.fd.as_fd());
                }
                Ok(())
            })
        })?;
        self.remove(path)
    }
}

/// If this fails, the removal names the directory. A path in `/proc` also works for `O_PATH`.
fn make_writable(dir: BorrowedFd<'_>) {
    let path = format!("/proc/thread-self/fd/{}", dir.as_raw_fd());
    let _ = chmod(path, Mode::RWXU);
}

/// Removes a directory and its contents with the daemon's permissions. Use it for every directory
/// that users write to: `std::fs::remove_dir_all` recurses once per level and overflows the stack.
/// Other file systems that are mounted in it are left alone. Succeeds if the directory does not
/// exist.
///
/// # Errors
/// As [`Root::remove`]. It can be retried.
pub fn remove_all(dir: &Path) -> Result<(), PathError> {
    let path = dir.as_os_str().as_bytes();
    if dir
        .symlink_metadata()
        .is_err_and(|error| is_missing(&error))
    {
        return Ok(());
    }
    let (parent, name, fd) = open_dir(dir)?;
    let top = open_beneath(fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
    remove_contents(
        top.map_err(|errno| map_errno("remove", path, errno, MOUNT_CROSSING))?
            .as_fd(),
        path,
    )?;
    map_removal(unlinkat(&parent, name.bytes(), AtFlags::REMOVEDIR), path)
}

fn is_missing(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::NotFound
}

fn remove(parent: BorrowedFd<'_>, name: &[u8], path: &[u8]) -> Result<(), PathError> {
    let failed = |errno| map_errno("remove", path, errno, MOUNT_CROSSING);
    match unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => {}
        result => return result.map_err(failed),
    }
    let dir = open_beneath(parent, name, READ_DIR_FLAGS, MOUNT_CROSSING).map_err(failed)?;
    remove_once(dir.as_fd());
    if unlinkat(parent, name, AtFlags::REMOVEDIR).is_ok() {
        return Ok(());
    }
    remove_contents(dir.as_fd(), path)?;
    map_removal(unlinkat(parent, name, AtFlags::REMOVEDIR), path)
}

/// Converts the result of removing the emptied directory.
fn map_removal(result: Result<(), Errno>, path: &[u8]) -> Result<(), PathError> {
    match result {
        Err(Errno::NOTEMPTY | Errno::EXIST) => {
            Err(PathError::ConcurrentModification(truncated(path)))
        }
        result => result.map_err(|errno| map_errno("remove", path, errno, MOUNT_CROSSING)),
    }
}

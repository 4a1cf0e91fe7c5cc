//! Read-only mounts of files and directories inside a tree.

use std::ffi::OsStr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, chmod, fstat};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, UnmountFlags, move_mount, unmount};

use super::{MOUNT_CROSSING, Root};
use crate::error::PathError;
use crate::kind::Kind;
use crate::mountinfo;
use crate::mounts::{MountOptions, clone_mount};
use crate::name::RelativePath;
use crate::openat::{O_PATH_DIRECTORY_FLAGS, O_PATH_FLAGS, map_errno, open_with_error};

const BY_DESCRIPTORS: MoveMountFlags =
    MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH.union(MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH);

impl Root {
    /// The number of all mounts of this process. The kernel limits it.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn count_all_mounts() -> Result<usize, PathError> {
        Ok(mountinfo::mount_points()?.len())
    }

    /// Covers a file or a directory with one of `source`. Both are resolved as their users, and the
    /// calling thread must have the daemon's credentials.
    ///
    /// # Errors
    /// Errors of the paths as in [`resolve`](crate::resolve()); [`PathError::System`].
    pub fn mount_from(&self, source: &Root, from: &Path, to: &Path) -> Result<(), PathError> {
        let options = MountOptions {
            writable: false,
            root_mapped_to: None,
        };
        let what = source.open_plain(from)?;
        let tree = clone_mount(what.as_fd(), &from.to_string_lossy(), options, false)?;
        move_mount(tree, "", self.open_plain(to)?, "", BY_DESCRIPTORS).map_err(failed("mount", to))
    }

    /// The paths below the directory at which something is mounted.
    ///
    /// # Errors
    /// If the mounts of this process cannot be read.
    pub fn mount_points(&self) -> Result<Vec<PathBuf>, PathError> {
        let top = path_of(&self.dir).read_link().map_err(PathError::Reader)?;
        let mut found = Vec::new();
        for point in mountinfo::mount_points()? {
            if let Ok(path) = Path::new(OsStr::from_bytes(&point)).strip_prefix(&top)
                && path != Path::new("")
            {
                found.push(path.to_owned());
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// Undoes [`Root::mount_from`].
    ///
    /// # Errors
    /// As [`Root::mount_from`].
    pub fn unmount(&self, path: &Path) -> Result<(), PathError> {
        let (parent, name) = RelativePath::parse(path.as_os_str().as_bytes())?.split()?;
        let parent = open_with_error(self.fd(), parent, O_PATH_DIRECTORY_FLAGS, MOUNT_CROSSING)?;
        let point = path_of(&parent).join(OsStr::from_bytes(name));
        unmount(point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)
            .map_err(failed("unmount", path))
    }

    /// Makes the directory a mount point, so that detaching it removes all later mounts below it.
    ///
    /// # Errors
    /// If the daemon is not root.
    pub fn mount_on_itself(&self) -> Result<(), PathError> {
        let options = MountOptions {
            writable: true,
            root_mapped_to: None,
        };
        let tree = clone_mount(self.fd(), ".", options, false)?;
        move_mount(tree, "", self.fd(), "", BY_DESCRIPTORS).map_err(failed("mount", ".".as_ref()))
    }

    /// Takes all permissions from a file or a directory of the user.
    ///
    /// # Errors
    /// As [`Root::mount_from`].
    pub fn deny_access(&self, path: &Path) -> Result<(), PathError> {
        let opened = self.open_plain(path)?;
        self.as_user(|| chmod(path_of(&opened), Mode::empty()).map_err(failed("change", path)))
    }

    /// Opens a regular file or a directory without access to its content.
    fn open_plain(&self, path: &Path) -> Result<OwnedFd, PathError> {
        let parsed = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            let opened = open_with_error(self.fd(), parsed, O_PATH_FLAGS, self.crossing)?;
            match Kind::of(&fstat(&opened).map_err(failed("open", path))?) {
                Kind::File | Kind::Directory => Ok(opened),
                kind @ (Kind::Link | Kind::Other) => Err(PathError::NotFile {
                    path: parsed.truncated(),
                    kind,
                }),
            }
        })
    }
}

fn path_of(opened: &OwnedFd) -> PathBuf {
    format!("/proc/thread-self/fd/{}", opened.as_raw_fd()).into()
}

fn failed(what: &'static str, path: &Path) -> impl Fn(Errno) -> PathError {
    move |errno| map_errno(what, path.as_os_str().as_bytes(), errno, MOUNT_CROSSING)
}

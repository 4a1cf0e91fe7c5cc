//! The mounts below a bind mount.
//!
//! A volume may contain the data directory of this daemon or of the engine. A copy of their mounts
//! would keep the mount points from being removed, and each copy would contain the earlier ones.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{fstat, getxattr};
use rustix::mount::{MoveMountFlags, UnmountFlags, move_mount, unmount};

use super::MountOptions;
use super::detached::clone_mount;
use crate::error::PathError;
use crate::mountinfo;
use crate::openat::{MountCrossing, O_PATH_DIRECTORY_FLAGS, open_beneath};

/// Unmounts what only root can reach in `copy`, which is a private copy of `original` at `point`.
/// The mounts themselves are not accessed, so a file server that hangs does not block this.
pub(super) fn detach_private(
    original: BorrowedFd<'_>,
    copy: BorrowedFd<'_>,
    point: &Path,
) -> Result<(), PathError> {
    for mount in mountinfo::mount_points()? {
        if let Ok(path) = Path::new(OsStr::from_bytes(&mount)).strip_prefix(point)
            && let Some((parent, name)) = path.parent().zip(path.file_name())
            && parent.ancestors().any(|dir| is_private(original, dir))
            && let Some(parent) = open(copy, parent)
        {
            // Fails if it was below a mount that is detached already.
            let flags = UnmountFlags::DETACH | UnmountFlags::NOFOLLOW;
            let _ = unmount(path_of(&parent).join(name), flags);
        }
    }
    Ok(())
}

/// Adds the mounts below `original` to its copy one by one, so that root is mapped in each whose
/// file system supports that.
pub(super) fn attach_mapped(
    original: BorrowedFd<'_>,
    copy: BorrowedFd<'_>,
    options: MountOptions,
) -> Result<(), PathError> {
    let top = path_of(&original).read_link().unwrap_or_default();
    let unmapped = MountOptions {
        root_mapped_to: None,
        ..options
    };
    for mount in BTreeSet::from_iter(mountinfo::mount_points()?) {
        if let Ok(path) = Path::new(OsStr::from_bytes(&mount)).strip_prefix(&top)
            && !path
                .ancestors()
                .skip(1)
                .any(|dir| is_private(original, dir))
            && let Some((source, target)) = open(original, path).zip(open(copy, path))
        {
            let clone = |options| clone_mount(source.as_fd(), "", options, false);
            let flags =
                MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
            // After an error, the caller would mount all of them without the mapping.
            if let Ok(tree) = clone(options).or_else(|_| clone(unmapped)) {
                let _ = move_mount(tree, "", target, "", flags);
            }
        }
    }
    Ok(())
}

/// True for a directory that only root can enter.
fn is_private(top: BorrowedFd<'_>, path: &Path) -> bool {
    open(top, path).is_some_and(|dir| {
        fstat(&dir).is_ok_and(|stat| (stat.st_uid, stat.st_gid, stat.st_mode & 0o041) == (0, 0, 0))
            && getxattr(path_of(&dir), "system.posix_acl_access", &mut [0_u8; 0]).is_err()
    })
}

fn open(top: BorrowedFd<'_>, path: &Path) -> Option<OwnedFd> {
    let path = path.as_os_str().as_bytes();
    open_beneath(top, path, O_PATH_DIRECTORY_FLAGS, MountCrossing::AnyMount).ok()
}

fn path_of(dir: &impl AsRawFd) -> PathBuf {
    format!("/proc/thread-self/fd/{}", dir.as_raw_fd()).into()
}

//! The times and permissions of copies.
//!
//! A copy is created with the permissions of its source, so that a default ACL of its directory
//! applies. Errors of later changes are ignored: file systems that map all users to one owner
//! refuse them, and copies must work there too.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use rustix::fs::{Stat, Timespec, Timestamps, UTIME_OMIT, fchmod, fchown, fstat, getxattr};
use rustix::fs::{XattrFlags, fsetxattr, lgetxattr};
use rustix::process::Gid;

use crate::ids::UMASK;

/// The permissions that are copied: no set-id and sticky bits.
pub(super) const MODE_MASK: u32 = 0o777;
/// The extended attribute with the ACL of a file, and the largest size that Linux allows.
const ACCESS_ACL: &str = "system.posix_acl_access";
const ACL_BYTES_MAX: usize = 64 << 10;

/// The modification time of a file. Programs compare these times, as of an index and its data.
pub(super) fn times(source: &Stat) -> Timestamps {
    Timestamps {
        last_access: Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_OMIT,
        },
        last_modification: Timespec {
            tv_sec: source.st_mtime,
            tv_nsec: source.st_mtime_nsec.try_into().unwrap_or(0),
        },
    }
}

/// Gives a new copy in `dir` the permissions of its source that the umask has removed.
pub(super) fn undo_umask(copy: impl AsFd, mode: u32, dir: BorrowedFd<'_>) {
    let dir = format!("/proc/thread-self/fd/{}", dir.as_raw_fd());
    if mode & UMASK != 0
        && getxattr(dir, "system.posix_acl_default", &mut [0_u8; 0]).is_err()
        && let Ok(created) = fstat(&copy)
    {
        let _ = fchmod(copy, (created.st_mode | mode & UMASK).into());
    }
}

/// Gives a copy the group and the permissions of the file that it replaces, as `cp` keeps them.
/// Those of another user's file could reveal what its owner may not read.
pub(super) fn inherit(copy: impl AsFd, replaced: &Stat, dir: BorrowedFd<'_>, name: &[u8]) {
    if fstat(&copy).is_ok_and(|copy| copy.st_uid == replaced.st_uid)
        && fchown(&copy, None, Some(Gid::from_raw(replaced.st_gid))).is_ok()
    {
        let dir = format!("/proc/thread-self/fd/{}/", dir.as_raw_fd());
        let path = [dir.as_bytes(), name].concat();
        let mut acl = vec![0; ACL_BYTES_MAX];
        let _ = match lgetxattr(path, ACCESS_ACL, &mut acl[..]) {
            Ok(length) => fsetxattr(copy, ACCESS_ACL, &acl[..length], XattrFlags::empty()),
            Err(_) => fchmod(copy, (replaced.st_mode & MODE_MASK).into()),
        };
    }
}

//! The times and permissions of copies.
//!
//! A copy is created with the permissions of its source, so that a default ACL of its directory
//! applies. Errors of later changes are ignored: file systems that map all users to one owner
//! refuse them, and copies must work there too.

use std::fs::{File, FileTimes};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::SystemTime;

use rustix::fs::{AtFlags, FileType, Mode, XattrFlags, fsetxattr, lgetxattr, statat};
use rustix::fs::{Stat, Timespec, Timestamps, UTIME_NOW, fchmod, fchown, fstat, getxattr};
use rustix::io::Errno;
use rustix::process::Gid;

use super::{MOUNT_CROSSING, READ_DIR_FLAGS, open_beneath};
use crate::ids::UMASK;

/// The permissions that are copied: no set-id and sticky bits.
pub(super) const MODE_MASK: u32 = 0o777;
/// The extended attributes with the ACLs of a file, and the largest size that Linux allows.
const ACCESS_ACL: &str = "system.posix_acl_access";
const DEFAULT_ACL: &str = "system.posix_acl_default";
const NFS4_ACL: &str = "system.nfs4_acl";
const ACL_BYTES_MAX: usize = 64 << 10;
/// The flags with which new files and directories inherit an entry of an NFSv4 ACL (RFC 7530).
const NFS4_INHERIT_FLAGS: u32 = 0b11;

/// The modification time of a file. Programs compare these times, as of an index and its data.
pub(super) fn times(source: &Stat) -> Timestamps {
    Timestamps {
        last_access: Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_NOW,
        },
        last_modification: Timespec {
            tv_sec: source.st_mtime,
            tv_nsec: source.st_mtime_nsec.try_into().unwrap_or(0),
        },
    }
}

/// Sets the time of access too, because some file systems with FUSE ignore one time alone.
pub(super) fn set_time(file: &File, modified: SystemTime) -> io::Result<()> {
    let times = FileTimes::new().set_accessed(SystemTime::now());
    file.set_times(times.set_modified(modified))
}

/// Gives a new copy in `dir` the permissions of its source that the umask has removed.
pub(super) fn undo_umask(copy: impl AsFd, mode: u32, dir: BorrowedFd<'_>) {
    if mode & UMASK != 0
        && !passes_on_acl(dir)
        && let Ok(created) = fstat(&copy)
    {
        let mut mode = Mode::from(created.st_mode | mode & UMASK);
        // As in `share_with_group`. The directories below that of a group inherit its set-id bit.
        if FileType::from_raw_mode(created.st_mode).is_dir()
            && mode.contains(Mode::WGRP | Mode::SGID)
        {
            mode |= Mode::SVTX;
        }
        let _ = fchmod(copy, mode);
    }
}

/// [`undo_umask`] for a new directory that is not open.
pub(super) fn undo_umask_of_directory(parent: BorrowedFd<'_>, name: &[u8], mode: u32) {
    if mode & UMASK != 0
        && let Ok(dir) = open_beneath(parent, name, READ_DIR_FLAGS, MOUNT_CROSSING)
    {
        undo_umask(dir, mode, parent);
    }
}

/// Opens a new directory to the group that may write to its parent, if its user is in that group.
/// The sticky bit keeps members from renaming and removing what others have put there.
/// With an ACL, the mode does not tell what the group may do.
pub(super) fn share_with_group(parent: BorrowedFd<'_>, name: &[u8]) {
    let has_acl = || {
        let path = format!("/proc/thread-self/fd/{}", parent.as_raw_fd());
        getxattr(&path, ACCESS_ACL, &mut [0_u8; 0]).is_ok() || passes_on_acl(parent)
    };
    if let Ok(above) = fstat(parent)
        && Mode::from(above.st_mode).contains(Mode::WGRP)
        && !has_acl()
        && let Ok(dir) = open_beneath(parent, name, READ_DIR_FLAGS, MOUNT_CROSSING)
        && let Ok(created) = fstat(&dir)
        && (created.st_gid == above.st_gid
            || fchown(&dir, None, Some(Gid::from_raw(above.st_gid))).is_ok())
    {
        let _ = fchmod(dir, Mode::from(created.st_mode) | Mode::WGRP | Mode::SVTX);
    }
}

/// Fails if a copy would replace the file of another user in a directory with the sticky bit.
/// The kernel allows that to the owner of the directory, who may just have been the first in it.
pub(super) fn check_replacement(dir: BorrowedFd<'_>, copy: &str, name: &[u8]) -> Result<(), Errno> {
    if !Mode::from(fstat(dir)?.st_mode).contains(Mode::SVTX) {
        return Ok(());
    }
    let own = statat(dir, copy, AtFlags::SYMLINK_NOFOLLOW)?;
    match statat(dir, name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(replaced) if replaced.st_uid != own.st_uid => Err(Errno::PERM),
        Ok(_) | Err(Errno::NOENT) => Ok(()),
        Err(errno) => Err(errno),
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
        let _ = match lgetxattr(&path[..], ACCESS_ACL, &mut acl[..]) {
            Ok(length) => fsetxattr(&copy, ACCESS_ACL, &acl[..length], XattrFlags::empty()),
            Err(_) => fchmod(&copy, (replaced.st_mode & MODE_MASK).into()),
        };
        // After the mode, because a server rewrites this ACL when the mode changes.
        if let Ok(length) = lgetxattr(&path[..], NFS4_ACL, &mut acl[..]) {
            let _ = fsetxattr(&copy, NFS4_ACL, &acl[..length], XattrFlags::empty());
        }
    }
}

/// True if a directory decides the permissions of its new entries.
fn passes_on_acl(dir: BorrowedFd<'_>) -> bool {
    let dir = format!("/proc/thread-self/fd/{}", dir.as_raw_fd());
    if getxattr(&dir, DEFAULT_ACL, &mut [0_u8; 0]).is_ok() {
        return true;
    }
    let mut acl = vec![0; ACL_BYTES_MAX];
    getxattr(&dir, NFS4_ACL, &mut acl[..]).is_ok_and(|length| has_inherited_entry(&acl[..length]))
}

/// An NFSv4 ACL is a count and its entries, in words of four bytes. An entry has a type, flags, a
/// mask, and the length and the bytes of a name.
fn has_inherited_entry(acl: &[u8]) -> bool {
    let mut words = acl.as_chunks::<4>().0.get(1..).unwrap_or_default();
    while let [_, flags, _, name_bytes, rest @ ..] = words {
        if u32::from_be_bytes(*flags) & NFS4_INHERIT_FLAGS != 0 {
            return true;
        }
        let name_words = u32::from_be_bytes(*name_bytes).div_ceil(4) as usize;
        words = rest.get(name_words..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nfs4_acl_is_passed_on_if_any_entry_has_an_inherit_flag() {
        let entry = |flags: u32| {
            let head = [0, flags, 0x1f01ff, 6].map(u32::to_be_bytes);
            [head.as_flattened(), b"OWNER@\0\0"].concat()
        };
        let acl = |flags| [vec![0, 0, 0, 2], entry(0), entry(flags)].concat();
        assert!(has_inherited_entry(&acl(1)) && has_inherited_entry(&acl(0x42)));
        assert!(!has_inherited_entry(&acl(0x40)));
        assert!(!has_inherited_entry(&acl(1)[..30]) && !has_inherited_entry(&[]));
    }
}

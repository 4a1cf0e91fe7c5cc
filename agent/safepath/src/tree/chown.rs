//! Changes the owner of a tree to its user, after a container ran as root in it.
//!
//! Such a container can leave files of any owner, with set-id bits or file capabilities, which
//! would run as root on the node. The owner of every entry is changed, regardless of its current
//! owner and hard links. This is safe because nothing in the tree comes from outside: the container
//! sees a single mount, which neither hard links nor renames can cross, and nobody else can access
//! the tree. After an error the tree must stay inaccessible to the user.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use rustix::fs::{AtFlags, FileType, Gid, Mode, Stat, Uid, chmod, chownat, removexattr};
use rustix::io::Errno;

use super::Root;
use crate::error::PathError;
use crate::exclusive_walk::visit;

/// The set-user-id and set-group-id bits.
const SET_ID_BITS: u32 = 0o6000;
/// Extended attribute with the file capabilities.
const CAPABILITIES: &str = "security.capability";

impl Root {
    /// Makes the user the owner of everything below the directory, but not of the directory itself,
    /// and clears set-id bits and file capabilities. Devices become root's, with mode 0.
    ///
    /// Call it when the container has exited and **only root can access the tree**, and give the
    /// user access only if it succeeds. It can be repeated.
    ///
    /// # Errors
    /// The first error. [`PathError::OtherFileSystem`] if there is a mount point in the tree,
    /// [`PathError::TooMany`], [`PathError::ConcurrentModification`], [`PathError::Denied`] if the
    /// daemon is not root.
    pub fn chown_recursive(&self) -> Result<(), PathError> {
        let owner = (self.ids.uid(), self.ids.gid());
        visit(self.entries()?, &mut |fd, stat| {
            chown_entry(fd, stat, owner)
        })
    }
}

/// Removes special permissions from an entry first, then changes its owner.
fn chown_entry(fd: BorrowedFd<'_>, stat: &Stat, (uid, gid): (u32, u32)) -> Result<(), Errno> {
    let kind = FileType::from_raw_mode(stat.st_mode);
    // An O_PATH descriptor does not support fchmod; its path in /proc does.
    let path = format!("/proc/thread-self/fd/{}", fd.as_raw_fd());
    let is_device = matches!(kind, FileType::CharacterDevice | FileType::BlockDevice);
    let (uid, gid, mode) = match is_device {
        true => (0, 0, 0),
        false => (uid, gid, stat.st_mode & 0o7777 & !SET_ID_BITS),
    };
    if kind != FileType::Symlink && stat.st_mode & 0o7777 != mode {
        chmod(&path, Mode::from_raw_mode(mode))?;
    }
    if kind == FileType::RegularFile {
        match removexattr(&path, CAPABILITIES) {
            // No capabilities are set, or the file system does not support them.
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(errno) => return Err(errno),
        }
    }
    if (stat.st_uid, stat.st_gid) != (uid, gid) {
        let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
        let flags = AtFlags::EMPTY_PATH | AtFlags::SYMLINK_NOFOLLOW;
        chownat(fd.as_fd(), "", Some(uid), Some(gid), flags)?;
    }
    Ok(())
}

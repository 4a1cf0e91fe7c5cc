//! File operations below one directory, safe while its owner modifies it.
//!
//! Listing, reading, writing, archiving and removing single paths use the user's permissions.
//! Measuring, changing the owner and removing the whole tree use the daemon's permissions, because
//! a container may have created files that the user cannot access. These operations follow no links
//! and do not cross file systems.

mod archive;
mod chown;
mod copy;
mod layer;
mod list;
mod mounted;
mod pack;
mod read;
mod remove;
mod sync;
mod usage;
mod write;

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::fstatfs;
use rustix::io::Errno;
use rustix::mount::{OpenTreeFlags, open_tree};

use crate::error::PathError;
use crate::ids::Credentials;
use crate::name::RelativePath;
use crate::nfs_groups;
use crate::openat::{
    MountCrossing, O_PATH_DIRECTORY_FLAGS, READ_DIR_FLAGS, locate_error, map_errno, open_beneath,
    open_with_error,
};
use crate::resolve::{open_root, open_without_links};
use crate::threads::as_user;

pub use archive::{ArchiveSummary, Format, SKIPPED_FILES_NAME};
pub use copy::{CopyOptions, MemberHeader, Metadata, NewFolder, Survey, Unwritable};
pub(crate) use layer::is_evicted;
pub use list::Page;
pub use read::OpenedFile;
pub use remove::remove_all;
pub use sync::PendingSyncs;
pub use usage::{Usage, file_usage};

/// Paths below a root directory must not cross file systems.
const MOUNT_CROSSING: MountCrossing = MountCrossing::OneMount;

/// ext2 to ext4, XFS, btrfs, ZFS and tmpfs.
const DISK_FILE_SYSTEMS: [u32; 5] = [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0x0102_1994];

/// A root directory that a user controls.
///
/// Paths are relative to it and validated as in [`resolve`](crate::resolve()); the empty path is
/// the directory itself. They need not be UTF-8.
#[derive(Debug)]
pub struct Root {
    dir: OwnedFd,
    ids: Credentials,
    /// For listing and reading. Volumes may have other file systems below them.
    crossing: MountCrossing,
    /// See [`Root::is_on_disk`].
    is_on_disk: OnceLock<bool>,
}

impl Root {
    /// Opens a directory that the daemon chose. The user must not have write access to its parent.
    ///
    /// # Errors
    /// [`PathError::UnsuitableDirectory`] if the path is not absolute; [`PathError::Missing`],
    /// [`PathError::Link`] and [`PathError::NotDirectory`] for its last component.
    pub fn open(dir: &Path, ids: Credentials) -> Result<Root, PathError> {
        let dir = match open_without_links(dir) {
            Some(opened) if dir.file_name().is_some() => opened,
            Some(_) | None => open_dir(dir)?.2,
        };
        Ok(Root::of(dir, ids))
    }

    /// Like [`Root::open`], but without what is mounted on the directory.
    ///
    /// # Errors
    /// As [`Root::open`].
    pub fn open_uncovered(dir: &Path, ids: Credentials) -> Result<Root, PathError> {
        let (parent, name) = open_parent(dir)?;
        let open = |parent: &OwnedFd| {
            open_beneath(
                parent.as_fd(),
                name.bytes(),
                O_PATH_DIRECTORY_FLAGS,
                MOUNT_CROSSING,
            )
        };
        let alone = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let dir = match open(&parent) {
            Err(Errno::XDEV) => open_tree(&parent, ".", alone).and_then(|parent| open(&parent)),
            dir => dir,
        };
        let dir = dir.map_err(|errno| locate_error(parent.as_fd(), name, errno, MOUNT_CROSSING))?;
        Ok(Root::of(dir, ids))
    }

    pub(crate) fn of(dir: OwnedFd, ids: Credentials) -> Root {
        Root {
            dir,
            ids,
            crossing: MOUNT_CROSSING,
            is_on_disk: OnceLock::new(),
        }
    }

    /// The credentials of the user who owns the tree.
    pub fn ids(&self) -> &Credentials {
        &self.ids
    }

    fn fd(&self) -> BorrowedFd<'_> {
        self.dir.as_fd()
    }

    /// True if no other host can change it unnoticed.
    fn is_on_disk(&self) -> bool {
        *self.is_on_disk.get_or_init(|| {
            let kind = fstatfs(&self.dir)
                .ok()
                .and_then(|it| it.f_type.try_into().ok());
            kind.is_some_and(|kind| DISK_FILE_SYSTEMS.contains(&kind))
        })
    }

    /// Opens the directory to read its entries, with the permissions of the calling thread.
    fn entries(&self) -> Result<OwnedFd, PathError> {
        let opened = open_beneath(self.fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
        opened.map_err(|errno| map_errno("open", b".", errno, MOUNT_CROSSING))
    }

    fn as_user<T: Send>(
        &self,
        work: impl FnOnce() -> Result<T, PathError> + Send,
    ) -> Result<T, PathError> {
        let explain = |error| nfs_groups::explain(error, self.fd(), &self.ids);
        as_user(&self.ids, || work().map_err(explain))?
    }
}

/// Opens a directory that the daemon chose. Returns its parent, its name, and the directory, which
/// may be a mount point.
fn open_dir(dir: &Path) -> Result<(OwnedFd, RelativePath<'_>, OwnedFd), PathError> {
    let (parent, name) = open_parent(dir)?;
    let flags = O_PATH_DIRECTORY_FLAGS;
    let fd = open_with_error(parent.as_fd(), name, flags, MountCrossing::AnyMount)?;
    Ok((parent, name, fd))
}

fn open_parent(dir: &Path) -> Result<(OwnedFd, RelativePath<'_>), PathError> {
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) else {
        return Err(PathError::UnsuitableDirectory {
            path: dir.to_path_buf(),
            reason: "the path must have a parent and a file name",
        });
    };
    Ok((open_root(parent)?, RelativePath::parse(name.as_bytes())?))
}

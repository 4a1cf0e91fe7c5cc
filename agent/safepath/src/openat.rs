//! Opens files below a directory descriptor. Every lookup of a user's path goes through this
//! module.
//!
//! The result is inside the directory, was not reached through any link, and with
//! [`MountCrossing::OneMount`] is on the same file system. Callers continue with the descriptor,
//! not with the path.

use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::fs::{Mode, OFlags, ResolveFlags, fstat, open, openat2};
use rustix::io::Errno;

use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::RETRIES_MAX;
use crate::name::{RelativePath, truncated};

/// Only locates a file (`O_PATH`): opening it does not block and has no side effects.
pub(crate) const O_PATH_FLAGS: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// As [`O_PATH_FLAGS`], but for directories only.
pub(crate) const O_PATH_DIRECTORY_FLAGS: OFlags = O_PATH_FLAGS.union(OFlags::DIRECTORY);
/// Opens a directory to read its entries.
pub(crate) const READ_DIR_FLAGS: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// Whether a lookup may enter other mounts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MountCrossing {
    /// Mounts below the directory may be entered.
    AnyMount,
    /// Other mounts are an error.
    OneMount,
}

/// A directory that was opened for one operation, or that its caller has open.
pub(crate) enum DirFd<'a> {
    Owned(OwnedFd),
    Borrowed(BorrowedFd<'a>),
}

impl<'a> DirFd<'a> {
    /// Locates a directory below `root`, or borrows that for the empty path.
    pub(crate) fn find(
        root: BorrowedFd<'a>,
        path: RelativePath<'_>,
        mount_crossing: MountCrossing,
    ) -> Result<DirFd<'a>, PathError> {
        if path.bytes().is_empty() {
            return Ok(DirFd::Borrowed(root));
        }
        open_with_error(root, path, O_PATH_DIRECTORY_FLAGS, mount_crossing).map(DirFd::Owned)
    }
}

impl AsFd for DirFd<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            DirFd::Owned(dir) => dir.as_fd(),
            DirFd::Borrowed(dir) => *dir,
        }
    }
}

/// Opens a validated path below `dir`. Retries if the kernel reports concurrent renames.
pub(crate) fn open_beneath(
    dir: BorrowedFd<'_>,
    path: &[u8],
    flags: OFlags,
    mount_crossing: MountCrossing,
) -> Result<OwnedFd, Errno> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
    let resolve = match mount_crossing {
        MountCrossing::AnyMount => resolve,
        MountCrossing::OneMount => resolve | ResolveFlags::NO_XDEV,
    };
    for _ in 0..RETRIES_MAX {
        match openat2(dir, path, flags, Mode::empty(), resolve) {
            Err(Errno::AGAIN | Errno::INTR) => {}
            result => return result,
        }
    }
    Err(Errno::AGAIN)
}

/// As [`open_beneath`], but the error names the first component that failed.
pub(crate) fn open_with_error(
    dir: BorrowedFd<'_>,
    path: RelativePath<'_>,
    flags: OFlags,
    mount_crossing: MountCrossing,
) -> Result<OwnedFd, PathError> {
    open_beneath(dir, path.lookup(), flags, mount_crossing)
        .map_err(|errno| locate_error(dir, path, errno, mount_crossing))
}

/// Repeats a failed lookup component by component, to find the one that failed.
pub(crate) fn locate_error(
    dir: BorrowedFd<'_>,
    path: RelativePath<'_>,
    errno: Errno,
    mount_crossing: MountCrossing,
) -> PathError {
    if errno == Errno::NOENT && path.components().count() == 1 {
        return map_errno("open", path.lookup(), errno, mount_crossing);
    }
    let mut parent: &[u8] = b".";
    for prefix in path.prefixes() {
        let fd = open_beneath(dir, prefix.lookup(), O_PATH_FLAGS, mount_crossing);
        let is_last = prefix.bytes() == path.bytes();
        match fd.and_then(|fd| Ok((Kind::of(&fstat(&fd)?), fd))) {
            // EACCES means that the directory above is not searchable.
            Err(Errno::ACCESS) => return map_errno("open", parent, Errno::ACCESS, mount_crossing),
            Err(errno) => return map_errno("open", prefix.bytes(), errno, mount_crossing),
            Ok((Kind::Link, link)) => return link_error(prefix.truncated(), &link),
            Ok((Kind::File | Kind::Other, _)) if !is_last => {
                return map_errno("open", prefix.bytes(), Errno::NOTDIR, mount_crossing);
            }
            Ok((Kind::Directory | Kind::File | Kind::Other, _)) => {}
        }
        parent = prefix.bytes();
    }
    // The last component failed, or the error has disappeared since.
    map_errno("open", path.lookup(), errno, mount_crossing)
}

/// The error for a symbolic link that was opened with `O_PATH`.
pub(crate) fn link_error(path: String, link: &OwnedFd) -> PathError {
    let target = rustix::fs::readlinkat(link, "", Vec::new());
    PathError::Link(path, target.ok().map(|target| truncated(target.as_bytes())))
}

/// Reopens the file of an `O_PATH` descriptor with other flags, regardless of renames. The kernel
/// checks the permissions again.
pub(crate) fn reopen(fd: BorrowedFd<'_>, flags: OFlags) -> Result<File, Errno> {
    let path = format!("/proc/thread-self/fd/{}", fd.as_raw_fd());
    let flags = flags | OFlags::CLOEXEC | OFlags::NOCTTY;
    open(path, flags, Mode::empty()).map(File::from)
}

/// Converts an error of the kernel.
pub(crate) fn map_errno(
    what: &'static str,
    path: &[u8],
    errno: Errno,
    mount_crossing: MountCrossing,
) -> PathError {
    let path = if path.is_empty() {
        truncated(b".")
    } else {
        truncated(path)
    };
    match (errno, mount_crossing) {
        (Errno::NOENT, _) => PathError::Missing(path),
        (Errno::LOOP, _) => PathError::Link(path, None),
        (Errno::NOTDIR, _) => PathError::NotDirectory(path),
        (Errno::ISDIR, _) => PathError::Directory(path),
        (Errno::ACCESS | Errno::PERM, _) => PathError::Denied(path, None),
        (Errno::XDEV, MountCrossing::AnyMount) => PathError::Outside(path),
        (Errno::XDEV, MountCrossing::OneMount) => PathError::OtherFileSystem(path),
        (errno, _) => PathError::System {
            what,
            path,
            source: errno.into(),
        },
    }
}

//! Resolves a user's path below a directory that an administrator configured.
//!
//! The daemon opens the administrator's directory, following only root's links. The user's path
//! is validated as text, then resolved by the kernel in one call with the user's credentials.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, fstat, open, openat, openat2, readlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::error::PathError;
use crate::ids::Credentials;
use crate::name::{RelativePath, truncated};
use crate::nfs_groups;
use crate::openat::{
    MountCrossing, O_PATH_DIRECTORY_FLAGS, map_errno, open_beneath, open_with_error,
};
use crate::threads::as_user;

/// Symbolic links in the path of a configured directory, as the kernel allows.
const LINKS_MAX: usize = 40;

/// A directory that the user can enter, or a regular file of [`crate::Root::resolve_or_create`]. It
/// holds a file descriptor, so renames have no effect.
#[derive(Debug)]
pub struct ResolvedDir {
    pub(crate) fd: OwnedFd,
    pub(crate) path: String,
}

impl ResolvedDir {
    /// The path as the user wrote it, for messages.
    pub fn display(&self) -> &str {
        &self.path
    }

    /// Where it is on this host now.
    pub fn location(&self) -> Option<PathBuf> {
        std::fs::read_link(format!("/proc/thread-self/fd/{}", self.fd.as_raw_fd())).ok()
    }
}

impl AsFd for ResolvedDir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Resolves the directory `sub` below `root` with the permissions of the user.
///
/// `root` is configured by the administrator: an absolute path that may contain links of root,
/// with other file systems mounted below it. `sub` is the user's path; if it is empty, the result
/// is `root` itself. The user needs search permission on every directory of the path.
///
/// Permissions *inside* the directory are not checked: the kernel does that when a process of the
/// user accesses files. So do not pass the directory to a process that runs as root, in a container
/// or not.
///
/// # Errors
/// [`PathError::Name`] if `sub` is invalid; [`PathError::Missing`], [`PathError::Link`],
/// [`PathError::NotDirectory`], [`PathError::Denied`], [`PathError::Outside`] with the first
/// component of `sub` that failed; [`PathError::System`] if `root` cannot be opened.
pub fn resolve(root: &Path, sub: &str, ids: &Credentials) -> Result<ResolvedDir, PathError> {
    let path = RelativePath::parse(sub.as_bytes())?;
    let root = open_root_for(root, ids)?;
    let explain = |error| nfs_groups::explain(error, root.as_fd(), ids);
    let fd = as_user(ids, || find(root.as_fd(), path).map_err(explain))??;
    let path = path.truncated();
    Ok(ResolvedDir { fd, path })
}

fn find(root: BorrowedFd<'_>, path: RelativePath<'_>) -> Result<OwnedFd, PathError> {
    let mount_crossing = MountCrossing::AnyMount;
    let found = open_with_error(root, path, O_PATH_DIRECTORY_FLAGS, mount_crossing)?;
    // O_PATH checks search permission only on the parent directories. A lookup inside the
    // directory, even of itself, checks the directory too.
    open_beneath(found.as_fd(), b".", O_PATH_DIRECTORY_FLAGS, mount_crossing)
        .map_err(|errno| map_errno("search", path.bytes(), errno, mount_crossing))?;
    Ok(found)
}

/// Like [`open_root`]. A file server that squashes root may admit only the user.
pub(crate) fn open_root_for(root: &Path, ids: &Credentials) -> Result<OwnedFd, PathError> {
    match open_root(root) {
        Err(PathError::System { source, .. })
            if source.kind() == std::io::ErrorKind::PermissionDenied =>
        {
            // Only the ids for files change, so the user's links are still refused.
            as_user(ids, || open_root(root))?
        }
        opened => opened,
    }
}

/// Like [`Path::canonicalize`], which looks up each component, for a directory.
///
/// # Errors
/// If the path cannot be resolved.
pub fn canonical(dir: &Path) -> std::io::Result<PathBuf> {
    if dir.iter().all(|name| name != "..") && open_without_links(dir).is_some() {
        return Ok(dir.components().collect());
    }
    dir.canonicalize()
}

/// `None` unless the path is absolute, and leads to a directory without any link.
pub(crate) fn open_without_links(dir: &Path) -> Option<OwnedFd> {
    if !dir.is_absolute() {
        return None;
    }
    let flags = O_PATH_DIRECTORY_FLAGS;
    openat2(CWD, dir, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS).ok()
}

/// Opens a directory that the daemon or the administrator chose.
///
/// Users may control a part of its path, as in `/home/$USER/data`. So a symbolic link is followed
/// only if it belongs to root or to the daemon's user.
pub(crate) fn open_root(root: &Path) -> Result<OwnedFd, PathError> {
    let invalid = |reason| PathError::UnsuitableDirectory {
        path: root.to_path_buf(),
        reason,
    };
    let failed = |errno: Errno| PathError::System {
        what: "open the directory",
        path: truncated(root.as_os_str().as_encoded_bytes()),
        source: errno.into(),
    };
    if !root.is_absolute() {
        return Err(invalid("the path must be absolute"));
    }
    // Most paths have no link. The walk below also finds the cause of any other error.
    if let Some(dir) = open_without_links(root) {
        return Ok(dir);
    }
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut dir = open("/", flags, Mode::empty()).map_err(failed)?;
    // The components that are left, the next one last. `/` restarts at the top.
    let mut names: Vec<OsString> = root.iter().rev().map(Into::into).collect();
    let mut links = 0;
    while let Some(name) = names.pop() {
        // Only a lookup with O_DIRECTORY triggers an automount.
        match openat(&dir, &name, flags | OFlags::DIRECTORY, Mode::empty()) {
            Ok(next) => dir = next,
            Err(Errno::NOTDIR) => {
                let link = openat(&dir, &name, flags, Mode::empty()).map_err(failed)?;
                let target = readlinkat(&link, "", Vec::new());
                let target = target.map_err(|_| failed(Errno::NOTDIR))?;
                let owner = fstat(&link).map_err(failed)?.st_uid;
                if owner != 0 && owner != geteuid().as_raw() {
                    return Err(invalid("it leads through a symbolic link of a user"));
                }
                links += 1;
                if links > LINKS_MAX {
                    return Err(failed(Errno::LOOP));
                }
                let target = Path::new(OsStr::from_bytes(target.as_bytes()));
                names.extend(target.iter().rev().map(Into::into));
            }
            Err(errno) => return Err(failed(errno)),
        }
    }
    Ok(dir)
}

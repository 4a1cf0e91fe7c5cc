//! Bind mounts of user directories, at mount points that users cannot reach.
//!
//! Each mount is created from a file descriptor, below a directory that only root can enter. Its
//! path can be passed to another daemon, which resolves it again by name: it leads to the directory
//! that was found, no matter what the user has renamed since. Devices and set-id bits are disabled.
//!
//! The other daemon must see the mounts: it must run in the same mount namespace, or in one that
//! receives mount events from it (mount_namespaces(7), "shared subtrees"). A systemd service with
//! its own mount namespace never propagates its mounts.
//!
//! Docker must get the path alone. Without `:ro` its mount keeps the flags of this one, including
//! read-only. With `:ro` Docker remounts it with that flag only, and devices and set-id bits work
//! again. The mount must exist as long as the engine may start the container.

mod detached;
mod directory;
mod files;
mod nested;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FileType, Mode, fstat, mkdirat, mknodat, unlinkat};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, UnmountFlags, move_mount, unmount};

use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::{MOUNT_NAME_BYTES_MAX, STACKED_MOUNTS_MAX};
use crate::mountinfo;
use crate::name::truncated;
use crate::resolve::ResolvedDir;
pub(crate) use detached::clone_mount;

/// Permissions of the directory of mount points: only its owner can enter.
const DIRECTORY_MODE: u32 = 0o700;

/// Options of a bind mount.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MountOptions {
    /// Allow writes through the mount.
    pub writable: bool,
    /// Map root to this user and group (idmapped mount): root has only their permissions through
    /// the mount. Not every file system supports this. `None`: no mapping.
    pub root_mapped_to: Option<(u32, u32)>,
}

/// The bind mounts below one directory.
#[derive(Debug)]
pub struct BindMounts {
    dir: OwnedFd,
    path: PathBuf,
}

impl BindMounts {
    /// Opens the directory of mount points, or creates it. Existing mounts are kept.
    ///
    /// # Errors
    /// [`PathError::UnsuitableDirectory`] if it is not a directory, or other users can enter it.
    pub fn new(dir: &Path) -> Result<BindMounts, PathError> {
        let (dir, path) = directory::open(dir)?;
        Ok(BindMounts { dir, path })
    }

    /// Mounts a directory with the mounts below it, or a file. Returns the path of the mount
    /// point.
    ///
    /// # Errors
    /// [`PathError::MountName`]; [`PathError::AlreadyMounted`]; [`PathError::System`], for
    /// instance without `CAP_SYS_ADMIN`, or if the directory was removed meanwhile. Nothing is left
    /// behind after an error.
    pub fn mount(
        &self,
        what: &ResolvedDir,
        name: &str,
        options: MountOptions,
    ) -> Result<PathBuf, PathError> {
        check_name(name)?;
        let is_recursive = options.root_mapped_to.is_none();
        let tree = clone_mount(what.as_fd(), what.display(), options, is_recursive)?;
        self.attach(&tree, name)?;
        let point = self.mount_point(name);
        let completed = if is_recursive {
            nested::detach_private(what.as_fd(), tree.as_fd(), &point)
        } else {
            nested::attach_mapped(what.as_fd(), tree.as_fd(), options)
        };
        if let Err(error) = completed {
            // If this fails too, `remove_stale` removes it later.
            let _ = self.detach(name.as_bytes());
            return Err(error);
        }
        Ok(point)
    }

    /// Creates a read-only tmpfs with the given files, and returns the path of the mount point.
    /// Only `owner` can enter it and read the files. It is complete before it becomes visible, and
    /// its memory is freed with the last mount of it.
    ///
    /// # Errors
    /// [`PathError::MountName`], [`PathError::AlreadyMounted`]; [`PathError::System`] for errors of
    /// the kernel.
    pub fn mount_files(
        &self,
        name: &str,
        files: &[(&str, &[u8])],
        owner: (u32, u32),
    ) -> Result<PathBuf, PathError> {
        check_name(name)?;
        let tree = files::create_tmpfs(name, files, owner)?;
        self.attach(&tree, name)?;
        Ok(self.mount_point(name))
    }

    /// The path of the mount with this name, whether it exists or not.
    pub fn mount_point(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Removes a mount. Processes that use it keep their access; only the path disappears. Succeeds
    /// if there is no such mount.
    ///
    /// # Errors
    /// [`PathError::MountName`]; [`PathError::System`] for errors of the kernel.
    pub fn unmount(&self, name: &str) -> Result<(), PathError> {
        check_name(name)?;
        self.detach(name.as_bytes())
    }

    /// Names of all mounts, sorted.
    ///
    /// # Errors
    /// If the mounts of this process cannot be read.
    pub fn list(&self) -> Result<Vec<String>, PathError> {
        let mounts = mountinfo::mount_points()?;
        let names = mounts.iter().filter_map(|mount| self.mount_name(mount));
        let names: BTreeSet<String> = names.filter(|name| check_name(name).is_ok()).collect();
        Ok(names.into_iter().collect())
    }

    /// Removes what a crashed daemon left: mounts that are not in `keep`, and all unused mount
    /// points. Returns the removed names.
    ///
    /// # Errors
    /// The first error; the remaining mounts are removed nevertheless.
    pub fn remove_stale(&self, keep: &BTreeSet<String>) -> Result<Vec<String>, PathError> {
        let mounted = self.list()?;
        let is_kept = |name: &str| keep.contains(name) && mounted.iter().any(|mount| mount == name);
        let mut removed = Vec::new();
        let mut first_error = None;
        for name in directory::names(&self.dir)? {
            if std::str::from_utf8(&name).is_ok_and(is_kept) {
                continue;
            }
            match self.detach(&name) {
                Ok(()) => removed.push(truncated(&name)),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        first_error.map_or(Ok(removed), Err)
    }

    /// Attaches a detached mount at a new mount point.
    fn attach(&self, tree: &OwnedFd, name: &str) -> Result<(), PathError> {
        let created = fstat(tree).and_then(|stat| match Kind::of(&stat) == Kind::File {
            true => mknodat(&self.dir, name, FileType::RegularFile, Mode::empty(), 0),
            false => mkdirat(&self.dir, name, Mode::from_raw_mode(DIRECTORY_MODE)),
        });
        match created {
            Ok(()) => {}
            Err(Errno::EXIST) => return Err(PathError::AlreadyMounted(name.to_owned())),
            Err(errno) => {
                return Err(system_error(
                    "create the mount point",
                    name.as_bytes(),
                    errno,
                ));
            }
        }
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
        move_mount(tree, "", &self.dir, name, flags).map_err(|errno| {
            // If this fails too, `remove_stale` removes it later.
            let _ = self.remove_mount_point(name.as_bytes());
            system_error("mount", name.as_bytes(), errno)
        })
    }

    /// Unmounts, and removes the empty mount point.
    fn detach(&self, name: &[u8]) -> Result<(), PathError> {
        let path = self.path.join(OsStr::from_bytes(name));
        for _ in 0..STACKED_MOUNTS_MAX {
            match unmount(&path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
                Ok(()) => {}
                Err(Errno::INVAL | Errno::NOENT) => break,
                Err(errno) => return Err(system_error("unmount", name, errno)),
            }
        }
        match self.remove_mount_point(name) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(system_error("remove the mount point", name, errno)),
        }
    }

    fn remove_mount_point(&self, name: &[u8]) -> Result<(), Errno> {
        match unlinkat(&self.dir, name, AtFlags::REMOVEDIR) {
            Err(Errno::NOTDIR) => unlinkat(&self.dir, name, AtFlags::empty()),
            result => result,
        }
    }

    fn mount_name(&self, point: &[u8]) -> Option<String> {
        let point = Path::new(OsStr::from_bytes(point));
        let name = point.strip_prefix(&self.path).ok()?.to_str()?;
        (!name.is_empty() && !name.contains('/')).then(|| name.to_owned())
    }
}

fn check_name(name: &str) -> Result<(), PathError> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._#-".contains(&byte);
    let too_long = name.len() > MOUNT_NAME_BYTES_MAX;
    // Rejecting a leading dot excludes `.` and `..`.
    if name.is_empty() || too_long || name.starts_with('.') || !name.bytes().all(is_valid) {
        return Err(PathError::MountName(truncated(name.as_bytes())));
    }
    Ok(())
}

fn system_error(what: &'static str, name: &[u8], errno: Errno) -> PathError {
    PathError::System {
        what,
        path: truncated(name),
        source: errno.into(),
    }
}

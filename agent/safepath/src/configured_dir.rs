//! A directory that an administrator has named, in which the daemon creates entries.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use crate::error::PathError;
use crate::ids::Credentials;
use crate::resolve::{open_root, open_root_for};
use crate::threads::as_user;

/// The mode of a new directory until it has its owner: the sticky bit, and no permissions.
const UNFINISHED: u32 = 0o1000;
const SET_GROUP_ID: u32 = 0o2000;
const STICKY: u32 = 0o1000;

/// An open directory, to which no link of a user has led.
pub struct ConfiguredDir {
    dir: OwnedFd,
    configured: PathBuf,
}

impl ConfiguredDir {
    /// Opens it.
    ///
    /// # Errors
    /// That of the system, or if a link of a user is in the path.
    pub fn open(path: &Path) -> io::Result<ConfiguredDir> {
        match open_root(path) {
            Err(PathError::System { source, .. })
                if source.kind() == ErrorKind::PermissionDenied =>
            {
                Err(source)
            }
            opened => Ok(ConfiguredDir {
                dir: opened.map_err(io::Error::other)?,
                configured: path.into(),
            }),
        }
    }

    /// A path that leads to it for as long as it is open.
    pub fn path(&self) -> PathBuf {
        path_of(&self.dir)
    }

    /// Creates private directories of a user below it. What exists stays as it is.
    ///
    /// # Errors
    /// Where others than root can write: if the user may not create the first one, if others could
    /// rename it, or if another user has created it.
    pub fn create_for(&self, below: &Path, ids: &Credentials) -> io::Result<()> {
        let mut private = DirBuilder::new();
        private.mode(0o700).recursive(true);
        let mut names = below.iter();
        let name = names.next().unwrap_or_default();
        let (first, parent) = (self.path().join(name), self.path().metadata()?);
        if parent.uid() == 0 && parent.mode() & 0o022 == 0 {
            create_as_root(&first, ids)?;
            // The user need not be able to enter this directory.
            let own = open_root_for(&self.configured.join(name), ids).map_err(io::Error::other)?;
            let rest = path_of(&own).join(names.as_path());
            return as_user(ids, || private.create(rest)).map_err(io::Error::other)?;
        }
        let is_open = parent.mode() & 0o022 != 0 && parent.mode() & STICKY == 0;
        if is_open || ![0, ids.uid()].contains(&parent.uid()) {
            return Err(io::Error::other(format!(
                "another user could rename it, unless {} belongs to root and has the mode 755 \
                 or 1777",
                self.configured.display()
            )));
        }
        let create = || {
            private.create(&first)?;
            if ![0, ids.uid()].contains(&first.symlink_metadata()?.uid()) {
                return Err(io::Error::other("another user has taken its name"));
            }
            private.create(self.path().join(below))
        };
        as_user(ids, create).map_err(io::Error::other)?
    }
}

fn path_of(dir: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", dir.as_raw_fd()).into()
}

/// Creates a directory for a user where only root can write. After a crash, or beside another
/// call, each call completes what has been begun.
fn create_as_root(dir: &Path, ids: &Credentials) -> io::Result<()> {
    let is_new = dir.symlink_metadata().is_err()
        && match DirBuilder::new().mode(UNFINISHED).create(dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
            created => created.map(|()| true)?,
        };
    let mode = dir.symlink_metadata()?.mode();
    if is_new || mode & 0o1777 == UNFINISHED {
        lchown(dir, Some(ids.uid()), Some(ids.gid()))?;
        fs::set_permissions(dir, Permissions::from_mode(mode & SET_GROUP_ID | 0o700))?;
    }
    Ok(())
}

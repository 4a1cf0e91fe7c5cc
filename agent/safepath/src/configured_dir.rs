//! A directory that an administrator has named, in which the daemon creates entries.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown};
use std::path::{Path, PathBuf};

use crate::error::PathError;
use crate::ids::{Credentials, as_user};
use crate::resolve::{open_root, open_root_for};

/// An open directory, to which no link of a user has led.
pub struct ConfiguredDir(OwnedFd);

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
            opened => opened.map(ConfiguredDir).map_err(io::Error::other),
        }
    }

    /// A path that leads to it for as long as it is open.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    /// Creates private directories of a user below it. What exists stays as it is.
    ///
    /// # Errors
    /// If the user may not create the first one, and others than root could replace it; or if
    /// another user has created it.
    pub fn create_for(&self, below: &Path, ids: &Credentials) -> io::Result<()> {
        let (dir, mut private) = (self.path(), DirBuilder::new());
        private.mode(0o700).recursive(true);
        let (first, parent) = (
            dir.join(below.iter().next().unwrap_or_default()),
            dir.metadata()?,
        );
        let is_of_root = parent.uid() == 0 && parent.mode() & 0o022 == 0;
        if is_of_root && first.symlink_metadata().is_err() {
            // Under another name, so that no crash leaves it with the wrong owner.
            let unfinished = dir.join(format!(".godocker-new-{}", ids.uid()));
            private.create(&unfinished)?;
            lchown(&unfinished, Some(ids.uid()), Some(ids.gid()))?;
            fs::rename(unfinished, &first)?;
        }
        if is_of_root {
            // The user need not be able to enter this directory.
            let own = ConfiguredDir(open_root_for(&first, ids).map_err(io::Error::other)?);
            let rest = own.path().join(PathBuf::from_iter(below.iter().skip(1)));
            return as_user(ids, || private.create(rest)).map_err(io::Error::other)?;
        }
        let create = || {
            private.create(&first)?;
            if ![0, ids.uid()].contains(&first.symlink_metadata()?.uid()) {
                return Err(io::Error::other("another user has taken its name"));
            }
            private.create(dir.join(below))
        };
        as_user(ids, create).map_err(io::Error::other)?
    }
}

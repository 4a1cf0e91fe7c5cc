//! Fills a directory that nobody reads before all of it is durable.
//!
//! So its entries need no temporary names, replace nothing, and can all be synced at the end.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{Mode, fstat, mkdirat, openat, symlinkat};
use rustix::io::Errno;

use super::attributes::{MODE_MASK, set_time, undo_umask};
use super::{
    CREATE_FLAGS, CopyOptions, DIRECTORY_MODE, ENTRY_BYTES, MOUNT_CROSSING, Root, Target, error_of,
};
use crate::entry::modified;
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::openat::{DirFd, READ_DIR_FLAGS, open_beneath};
use crate::tree::PendingSyncs;
use crate::tree::sync::check_close;

/// An open directory. All methods use the permissions of its user, and take single names. One that
/// exists is a [`PathError::System`].
pub struct NewFolder {
    /// Is open for reading.
    root: Root,
    /// Its path below the first one, for errors.
    path: PathBuf,
}

impl NewFolder {
    /// Opens an empty directory.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()).
    pub fn open(root: &Root, path: &Path) -> Result<NewFolder, PathError> {
        let dir = root.as_user(|| root.subtree(path)?.entries())?;
        Ok(NewFolder {
            root: Root::of(dir, root.ids.clone()),
            path: PathBuf::new(),
        })
    }

    /// Creates a directory with these permissions. Its owner gets all.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn create_folder(&self, name: &OsStr, mode: u32) -> Result<NewFolder, PathError> {
        let permissions = Mode::from(mode & MODE_MASK) | Mode::RWXU;
        self.root.as_user(|| {
            let folder = self.enter(name, |parent| mkdirat(parent, name, permissions))?;
            undo_umask(&folder.root.dir, mode, self.root.fd());
            Ok(folder)
        })
    }

    /// Opens a directory, and creates it if it is missing.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn provide_folder(&self, name: &OsStr) -> Result<NewFolder, PathError> {
        let create = |parent: BorrowedFd<'_>| match mkdirat(parent, name, DIRECTORY_MODE.into()) {
            Err(Errno::EXIST) => Ok(()),
            created => created,
        };
        self.enter(name, create)
    }

    /// Creates a symbolic link.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn create_link(&self, name: &OsStr, text: &Path) -> Result<(), PathError> {
        self.create(name, |target| {
            let failed = error_of("create the link", target.path.bytes());
            symlinkat(text, &target.dir, target.name).map_err(failed)
        })
    }

    /// Creates a file with these permissions, and adds it to `syncs`.
    ///
    /// # Errors
    /// As [`Root::copy_stream`]; those of the earlier files in `syncs`.
    pub fn create_file(
        &self,
        name: &OsStr,
        (reader, mode): (impl Read + Send, u32),
        options: &mut CopyOptions<'_>,
        syncs: &mut PendingSyncs,
    ) -> Result<(), PathError> {
        self.create(name, |target| {
            let file = write(target, reader, mode, options)?;
            syncs.add(file, Kind::File, target.path.bytes())
        })
    }

    /// The same for a file with a given time. Returns the time that it has got, because a file
    /// system may round or refuse that.
    ///
    /// # Errors
    /// As [`NewFolder::create_file`].
    pub fn copy_file(
        &self,
        name: &OsStr,
        (reader, mode, time): (impl Read + Send, u32, SystemTime),
        options: &mut CopyOptions<'_>,
        syncs: &mut PendingSyncs,
    ) -> Result<SystemTime, PathError> {
        self.create(name, |target| {
            let failed = error_of("write", target.path.bytes());
            let file = write(target, reader, mode, options)?;
            let _ = set_time(&file, time);
            // A delayed write could change the time again.
            check_close(&file).map_err(failed)?;
            let stored = modified(&fstat(&file).map_err(failed)?);
            syncs.add(file, Kind::File, target.path.bytes())?;
            Ok(stored)
        })
    }

    /// Removes a directory that was created in this one.
    ///
    /// # Errors
    /// As [`Root::remove`].
    pub fn remove(&self, folder: NewFolder) -> Result<(), PathError> {
        let NewFolder { root, path } = folder;
        drop(root);
        self.root
            .remove(path.file_name().unwrap_or_default().as_ref())
    }

    /// Gives the complete directory a time, if its file system allows that, and adds it to `syncs`.
    ///
    /// # Errors
    /// Those of the earlier files in `syncs`.
    pub fn finish(
        self,
        time: Option<SystemTime>,
        syncs: &mut PendingSyncs,
    ) -> Result<(), PathError> {
        let dir = File::from(self.root.dir);
        crate::as_user(&self.root.ids, || {
            if let Some(time) = time {
                let _ = set_time(&dir, time);
            }
            syncs.add(dir, Kind::Directory, self.path.as_os_str().as_bytes())
        })?
    }

    fn enter(
        &self,
        name: &OsStr,
        create: impl FnOnce(BorrowedFd<'_>) -> Result<(), Errno> + Send,
    ) -> Result<NewFolder, PathError> {
        let dir = self.create(name, |target| {
            let parent = target.dir.as_fd();
            create(parent)
                .and_then(|()| open_beneath(parent, target.name, READ_DIR_FLAGS, MOUNT_CROSSING))
                .map_err(error_of("create the directory", target.path.bytes()))
        })?;
        Ok(NewFolder {
            root: Root::of(dir, self.root.ids.clone()),
            path: self.path.join(name),
        })
    }

    fn create<T: Send>(
        &self,
        name: &OsStr,
        create: impl FnOnce(&Target<'_>) -> Result<T, PathError> + Send,
    ) -> Result<T, PathError> {
        let path = self.path.join(name);
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let target = Target {
            dir: DirFd::Borrowed(self.root.fd()),
            name: path.split()?.1,
            path,
            replaces: false,
        };
        self.root.as_user(|| create(&target))
    }
}

fn write(
    target: &Target<'_>,
    reader: impl Read,
    mode: u32,
    options: &mut CopyOptions<'_>,
) -> Result<File, PathError> {
    options.reserve(ENTRY_BYTES)?;
    let created = openat(
        &target.dir,
        target.name,
        CREATE_FLAGS,
        Mode::from(mode & MODE_MASK),
    );
    let file = File::from(created.map_err(error_of("write", target.path.bytes()))?);
    target.write_content(reader, &file, 0, options)?;
    undo_umask(&file, mode, target.dir.as_fd());
    Ok(file)
}

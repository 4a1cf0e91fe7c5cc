//! Creates and renames single entries, for callers that decide about each path of a copy.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::OnceLock;
use std::time::SystemTime;

use rustix::fs::{
    Access, AtFlags, Mode, StatVfsMountFlags, accessat, fstat, fstatvfs, fsync, mkdirat, openat,
    renameat, symlinkat,
};
use rustix::io::Errno;

use super::attributes::{MODE_MASK, set_time, undo_umask_of_directory};
use super::{
    CREATE_FLAGS, CopyOptions, FILE_MODE, MOUNT_CROSSING, Method, Root, Target, TemporaryName,
    create_directories, error_of,
};
use crate::entry::modified;
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::openat::{
    DirFd, MountCrossing, O_PATH_DIRECTORY_FLAGS, O_PATH_FLAGS, READ_DIR_FLAGS, locate_error,
    open_beneath, open_with_error,
};
use crate::tree::sync::close;
use crate::walk::WalkEntry;

/// A directory in which a user cannot create anything.
#[derive(Debug)]
pub struct Unwritable<'a> {
    /// Its path in the tree.
    pub path: &'a Path,
    /// The user ID of its owner.
    pub owner: u32,
    /// True if its file system is mounted read-only, so that no permission would help.
    pub is_read_only: bool,
}

impl Root {
    /// Opens a directory as a tree of its own, whose paths may lead into other file systems.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()).
    pub fn subtree(&self, path: &Path) -> Result<Root, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let failed = |errno| locate_error(self.fd(), path, errno, MOUNT_CROSSING);
        self.as_user(|| self.open_subtree(path).map_err(failed))
    }

    /// Like [`Root::subtree`]; `None` if it is missing.
    ///
    /// # Errors
    /// As [`Root::subtree`].
    pub fn find_subtree(&self, path: &Path) -> Result<Option<Root>, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| match self.open_subtree(path) {
            Ok(tree) => Ok(Some(tree)),
            Err(Errno::NOENT) => Ok(None),
            Err(errno) => Err(locate_error(self.fd(), path, errno, MOUNT_CROSSING)),
        })
    }

    /// Like [`Root::subtree`], after [`Root::create_directories`].
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn provide_subtree(
        &self,
        path: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<Root, PathError> {
        let parsed = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| match create_directories(self.fd(), parsed, options)? {
            DirFd::Owned(dir) => Ok(Root::of(dir, self.ids.clone()).across_mounts()),
            DirFd::Borrowed(_) => self.subtree(path),
        })
    }

    /// The same tree, with paths that may lead into other file systems.
    #[must_use]
    pub fn across_mounts(self) -> Root {
        Root {
            crossing: MOUNT_CROSSING,
            ..self
        }
    }

    fn open_subtree(&self, path: RelativePath<'_>) -> Result<Root, Errno> {
        let flags = O_PATH_DIRECTORY_FLAGS;
        let tree = |dir| Root::of(dir, self.ids.clone()).across_mounts();
        if self.is_on_disk() {
            match open_beneath(self.fd(), path.lookup(), flags, MountCrossing::OneMount) {
                Err(Errno::XDEV) => {}
                opened => {
                    return Ok(Root {
                        is_on_disk: OnceLock::from(true),
                        ..tree(opened?)
                    });
                }
            }
        }
        let mut dir = open_beneath(self.fd(), b".", flags, MOUNT_CROSSING)?;
        for name in path.components() {
            // Opening a directory makes NFS forget the names that another host has changed.
            let _ = open_beneath(dir.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
            dir = open_beneath(dir.as_fd(), name, flags, MOUNT_CROSSING)?;
        }
        Ok(tree(dir))
    }

    /// Writes and syncs a file in this directory, and removes it again. Returns the time that the
    /// file system has given it.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn try_writing(&self, name: &str) -> Result<SystemTime, PathError> {
        let path = RelativePath::parse(name.as_bytes())?;
        self.as_user(|| {
            let failed = error_of("write", path.bytes());
            let target = Target {
                dir: DirFd::Borrowed(self.fd()),
                name: path.split()?.1,
                path,
                replaces: true,
            };
            let create = |name: &str| openat(&target.dir, name, CREATE_FLAGS, FILE_MODE.into());
            let created = TemporaryName::create(&target, name, create);
            let (_probe, file) = created.map_err(failed)?;
            rustix::io::write(&file, name.as_bytes()).map_err(failed)?;
            fsync(&file).map_err(failed)?;
            let time = modified(&fstat(&file).map_err(failed)?);
            close(file).map_err(failed)?;
            Ok(time)
        })
    }

    /// The last existing directory above a path, if the user cannot create anything in it.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()), except that it may be missing.
    pub fn unwritable_above<'a>(
        &self,
        path: &'a Path,
    ) -> Result<Option<Unwritable<'a>>, PathError> {
        self.as_user(|| {
            for above in path.ancestors().skip(1) {
                let dir = match self.subtree(above) {
                    Err(PathError::Missing(_) | PathError::Denied(..)) => continue,
                    opened => opened?.dir,
                };
                let failed = error_of("write", above.as_os_str().as_bytes());
                return match accessat(&dir, ".", Access::WRITE_OK, AtFlags::EACCESS) {
                    Ok(()) => Ok(None),
                    Err(errno @ (Errno::ACCESS | Errno::ROFS)) => {
                        // For a bind mount, the kernel reports missing permissions first.
                        let flags = fstatvfs(&dir).map_err(failed)?.f_flag;
                        Ok(Some(Unwritable {
                            path: above,
                            owner: fstat(&dir).map_err(failed)?.st_uid,
                            is_read_only: errno == Errno::ROFS
                                || flags.contains(StatVfsMountFlags::RDONLY),
                        }))
                    }
                    Err(errno) => Err(failed(errno)),
                };
            }
            Err(PathError::Denied(".".into(), None))
        })
    }

    /// Like [`Root::copy_stream`], for the copy of a file with these permissions.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn create_file(
        &self,
        path: &Path,
        reader: impl Read + Send,
        (mode, modified): (u32, SystemTime),
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.create(path, options, |target, options| {
            target.write_file(reader, Some(mode & MODE_MASK), Some(modified), options)
        })
    }

    /// Copies a file or a symbolic link of `source`. Returns false if something has the new name,
    /// and `replaces` is false.
    ///
    /// # Errors
    /// As [`Root::copy_from`].
    pub fn copy_entry(
        &self,
        source: &Root,
        from: &Path,
        to: &Path,
        replaces: bool,
        options: &mut CopyOptions<'_>,
    ) -> Result<bool, PathError> {
        let from = RelativePath::parse(from.as_os_str().as_bytes())?;
        let copied = self.create(to, options, |target, options| {
            let path = from.bytes();
            let fd = open_with_error(source.fd(), from, O_PATH_FLAGS, MOUNT_CROSSING)?;
            let stat = fstat(&fd).map_err(error_of("open", path))?;
            let entry = WalkEntry { path, fd, stat };
            if entry.kind() == Kind::Directory {
                return Err(PathError::Directory(from.truncated()));
            }
            target.replaces = replaces;
            target.write_entry(&entry, options, Method::Copy).map(drop)
        });
        match copied {
            Err(PathError::System { source, .. })
                if !replaces && source.kind() == ErrorKind::AlreadyExists =>
            {
                Ok(false)
            }
            copied => copied.map(|()| true),
        }
    }

    /// Creates a directory that does not exist yet. Its owner gets all permissions.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn create_directory(
        &self,
        path: &Path,
        mode: u32,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.create(path, options, |target, _| {
            let failed = error_of("create the directory", target.path.bytes());
            let parent = target.dir.as_fd();
            let permissions = Mode::from(mode & MODE_MASK) | Mode::RWXU;
            mkdirat(parent, target.name, permissions).map_err(failed)?;
            undo_umask_of_directory(parent, target.name, mode);
            Ok(())
        })
    }

    /// Creates a symbolic link that does not exist yet.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn create_link(
        &self,
        path: &Path,
        text: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.create(path, options, |target, _| {
            let failed = error_of("create the link", target.path.bytes());
            symlinkat(text, &target.dir, target.name).map_err(failed)
        })
    }

    /// Renames a directory. That fails if the new name is a file, or a directory with entries.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn rename_directory(
        &self,
        from: &Path,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.subtree(from)?;
        let (parent, name) = RelativePath::parse(from.as_os_str().as_bytes())?.split()?;
        self.create(to, options, |target, options| {
            let dir = DirFd::find(self.fd(), parent, MOUNT_CROSSING)?;
            let failed = error_of("create the directory", target.path.bytes());
            renameat(&dir, name, &target.dir, target.name).map_err(failed)?;
            options.sync_directory(dir.as_fd(), parent.bytes())
        })
    }

    /// Sets the time of a directory, if its file system allows that.
    pub fn set_directory_time(&self, path: &Path, modified: SystemTime) {
        let _ = self.as_user(|| {
            let dir = File::from(self.subtree(path)?.entries()?);
            set_time(&dir, modified).map_err(PathError::Reader)
        });
    }

    fn create(
        &self,
        path: &Path,
        options: &mut CopyOptions<'_>,
        create: impl FnOnce(&mut Target<'_>, &mut CopyOptions<'_>) -> Result<(), PathError> + Send,
    ) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            options.reserve(0)?;
            let mut target = Target::create_parents(self.fd(), path, options)?;
            create(&mut target, options)?;
            options.sync_directory(target.dir.as_fd(), path.bytes())
        })
    }
}

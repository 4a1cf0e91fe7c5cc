//! Writes files atomically: to a temporary file in the same directory, which is then renamed.
//! Readers never see a partial file, and a failure leaves nothing behind.

mod temporary;

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{Mode, fstat, mkdirat};
use rustix::io::Errno;

use super::sync::{sync_directory, sync_file};
use super::{MOUNT_CROSSING, Root};
use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::COPY_BUFFER_BYTES;
use crate::name::RelativePath;
use crate::openat::{
    O_PATH_DIRECTORY_FLAGS, O_PATH_FLAGS, link_error, locate_error, map_errno, open_beneath,
    open_with_error,
};
use crate::resolve::ResolvedDir;
use temporary::{CreatedDirs, Temporary};

/// Permissions of created parent directories, before the umask.
const DIRECTORY_MODE: u32 = 0o755;

impl Root {
    /// Writes a file with the user's permissions. Replaces an existing file or symbolic link.
    /// Creates missing parent directories, and removes them again if the write fails.
    /// Returns the size in bytes. `reader` is called on another thread. The file is durable then.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); [`PathError::Directory`] if it is a
    /// directory; [`PathError::TooLarge`] above `limit` bytes; [`PathError::Reader`];
    /// [`PathError::System`], for instance if the disk or the user's disk quota is full.
    pub fn write(
        &self,
        path: &Path,
        reader: impl Read + Send,
        limit: u64,
    ) -> Result<u64, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let (parent, name) = path.split()?;
        self.as_user(move || {
            let mut created = CreatedDirs::default();
            let dir = self.create_dirs(parent, &mut created)?;
            let mut temporary = Temporary::new(&dir, path)?;
            let bytes = copy(reader, &mut temporary.file, limit, path)?;
            let failed = |errno| map_errno("write", path.bytes(), errno, MOUNT_CROSSING);
            sync_file(&temporary.file).map_err(failed)?;
            temporary.rename(name, path)?;
            sync_directory(dir.as_fd()).map_err(failed)?;
            created.keep();
            Ok(bytes)
        })
    }

    /// Finds a directory or regular file, to mount it. Creates a directory if the path is missing.
    ///
    /// # Errors
    /// As for [`resolve`](crate::resolve()); [`PathError::NotFile`].
    pub fn resolve_or_create(&self, path: &Path) -> Result<ResolvedDir, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(move || {
            let mut created = CreatedDirs::default();
            let fd = match open_with_error(self.fd(), path, O_PATH_FLAGS, MOUNT_CROSSING) {
                Err(PathError::Missing(_)) => self.create_dirs(path, &mut created)?,
                found => found?,
            };
            created.keep();
            let failed = |errno| map_errno("open", path.bytes(), errno, MOUNT_CROSSING);
            let (kind, path) = (Kind::of(&fstat(&fd).map_err(failed)?), path.truncated());
            match kind {
                Kind::Directory | Kind::File => Ok(ResolvedDir { fd, path }),
                Kind::Link => Err(link_error(path, &fd)),
                Kind::Other => Err(PathError::NotFile { path, kind }),
            }
        })
    }

    /// Opens a directory and creates missing ones on the way.
    fn create_dirs(
        &self,
        parent: RelativePath<'_>,
        created: &mut CreatedDirs,
    ) -> Result<OwnedFd, PathError> {
        let failed = |errno| {
            map_errno(
                "create the directory",
                parent.bytes(),
                errno,
                MOUNT_CROSSING,
            )
        };
        let mut dir = open_beneath(self.fd(), b".", O_PATH_DIRECTORY_FLAGS, MOUNT_CROSSING)
            .map_err(failed)?;
        for component in parent.components() {
            match mkdirat(&dir, component, Mode::from_raw_mode(DIRECTORY_MODE)) {
                Ok(()) => {
                    created.add(&dir, component).map_err(failed)?;
                    sync_directory(dir.as_fd()).map_err(failed)?;
                }
                Err(Errno::EXIST) => {}
                Err(errno) => return Err(failed(errno)),
            }
            dir = open_beneath(
                dir.as_fd(),
                component,
                O_PATH_DIRECTORY_FLAGS,
                MOUNT_CROSSING,
            )
            .map_err(|errno| locate_error(self.fd(), parent, errno, MOUNT_CROSSING))?;
        }
        Ok(dir)
    }
}

fn copy(
    mut reader: impl Read,
    file: &mut File,
    limit: u64,
    path: RelativePath<'_>,
) -> Result<u64, PathError> {
    let mut buffer = vec![0; COPY_BUFFER_BYTES];
    let mut bytes = 0_u64;
    loop {
        let read = match reader.read(&mut buffer) {
            Ok(0) => return Ok(bytes),
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(PathError::Reader(error)),
        };
        bytes = bytes.saturating_add(read as u64);
        if bytes > limit {
            let path = path.truncated();
            return Err(PathError::TooLarge { path, limit });
        }
        file.write_all(&buffer[..read])
            .map_err(|source| PathError::System {
                what: "write",
                path: path.truncated(),
                source,
            })?;
    }
}

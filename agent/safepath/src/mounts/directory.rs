//! The directory of mount points: owned by the daemon, closed to everybody else.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Dir, FileType, Mode, fstat, mkdirat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::{DIRECTORY_MODE, system_error};
use crate::error::PathError;
use crate::limits::MOUNTS_MAX;
use crate::name::truncated;
use crate::openat::{MountCrossing, O_PATH_DIRECTORY_FLAGS, READ_DIR_FLAGS, open_beneath};
use crate::resolve::open_root;

/// Opens or creates the directory. Also returns its real path, as it appears in mountinfo.
pub(super) fn open(dir: &Path) -> Result<(OwnedFd, PathBuf), PathError> {
    let error = |what| {
        let path = truncated(dir.as_os_str().as_bytes());
        move |source| PathError::System { what, path, source }
    };
    let invalid = |reason| PathError::UnsuitableDirectory {
        path: dir.to_path_buf(),
        reason,
    };
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) else {
        return Err(invalid("this path cannot hold the mount points"));
    };
    let parent = parent
        .canonicalize()
        .map_err(error("resolve the parent of"))?;
    let path = parent.join(name);
    let parent = open_root(&parent)?;
    match mkdirat(&parent, name, Mode::from_raw_mode(DIRECTORY_MODE)) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(errno) => return Err(error("create the directory")(errno.into())),
    }
    let mount_crossing = MountCrossing::AnyMount;
    let opened = open_beneath(
        parent.as_fd(),
        name.as_bytes(),
        O_PATH_DIRECTORY_FLAGS,
        mount_crossing,
    );
    let dir = match opened {
        Ok(dir) => dir,
        Err(Errno::LOOP | Errno::NOTDIR) => return Err(invalid("not a directory")),
        Err(errno) => return Err(error("open the directory")(errno.into())),
    };
    let stat = fstat(&dir).map_err(|errno| error("stat")(errno.into()))?;
    if stat.st_uid != geteuid().as_raw() {
        return Err(invalid("the directory must be owned by the daemon's user"));
    }
    if stat.st_mode & 0o7777 != DIRECTORY_MODE {
        return Err(invalid("the directory must have mode 0700"));
    }
    Ok((dir, path))
}

/// Names of all mount points, mounted or not, up to [`MOUNTS_MAX`].
pub(super) fn names(dir: &OwnedFd) -> Result<Vec<Vec<u8>>, PathError> {
    let failed = |errno| system_error("list", b"the mount points", errno);
    let entries = open_beneath(dir.as_fd(), b".", READ_DIR_FLAGS, MountCrossing::AnyMount);
    let entries = Dir::new(entries.map_err(failed)?).map_err(failed)?;
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name().to_bytes();
        if name == b"." || name == b".." {
            continue;
        }
        if names.len() == MOUNTS_MAX {
            break;
        }
        if matches!(
            entry.file_type(),
            FileType::Directory | FileType::RegularFile | FileType::Unknown
        ) {
            names.push(name.to_vec());
        }
    }
    Ok(names)
}

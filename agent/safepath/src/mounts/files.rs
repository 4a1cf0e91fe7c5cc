//! A detached tmpfs with files in it.

use std::fs::File;
use std::io::Write;
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{Gid, Mode, OFlags, Uid, fchown, openat};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_flag,
    fsconfig_set_string, fsmount, fsopen,
};

use super::{check_name, system_error};
use crate::error::PathError;
use crate::kernel::mount_setattr;
use crate::limits::MEMORY_BYTES_MAX;

/// Directory permissions: only the owner can enter and list it.
const DIRECTORY_MODE: &str = "0500";
/// File permissions: only the owner can read it.
const FILE_MODE: u32 = 0o400;

/// Creates the tmpfs with all files and makes it read-only.
pub(super) fn create_tmpfs(
    mount_name: &str,
    files: &[(&str, &[u8])],
    owner: (u32, u32),
) -> Result<OwnedFd, PathError> {
    let tree = tmpfs(files.len(), owner).map_err(|errno| create_error(mount_name, errno))?;
    for (name, bytes) in files {
        check_name(name)?;
        write(&tree, name, bytes, owner)?;
    }
    let attributes = restrictions() | MountAttrFlags::MOUNT_ATTR_RDONLY;
    match mount_setattr(tree.as_fd(), attributes, None) {
        Ok(()) => Ok(tree),
        Err(source) => Err(PathError::System {
            what: "set the attributes of the mount of",
            path: mount_name.to_owned(),
            source,
        }),
    }
}

fn restrictions() -> MountAttrFlags {
    MountAttrFlags::MOUNT_ATTR_NOSUID
        | MountAttrFlags::MOUNT_ATTR_NODEV
        | MountAttrFlags::MOUNT_ATTR_NOEXEC
}

fn tmpfs(files: usize, (uid, gid): (u32, u32)) -> Result<OwnedFd, Errno> {
    let context = fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?;
    let fd = context.as_fd();
    fsconfig_set_string(fd, "size", MEMORY_BYTES_MAX.to_string())?;
    // One for the root directory, and a spare one.
    fsconfig_set_string(fd, "nr_inodes", (files + 2).to_string())?;
    fsconfig_set_string(fd, "mode", DIRECTORY_MODE)?;
    fsconfig_set_string(fd, "uid", uid.to_string())?;
    fsconfig_set_string(fd, "gid", gid.to_string())?;
    match fsconfig_set_flag(fd, "noswap") {
        // Kernels before 6.4 do not support this option.
        Ok(()) | Err(Errno::INVAL) => {}
        Err(errno) => return Err(errno),
    }
    fsconfig_create(fd)?;
    fsmount(fd, FsMountFlags::FSMOUNT_CLOEXEC, restrictions())
}

fn write(
    tree: &OwnedFd,
    name: &str,
    bytes: &[u8],
    (uid, gid): (u32, u32),
) -> Result<(), PathError> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    let opened = openat(tree, name, flags, Mode::from_raw_mode(FILE_MODE));
    let mut file = File::from(opened.map_err(|errno| create_error(name, errno))?);
    let written = file.write_all(bytes);
    written.map_err(|source| PathError::System {
        what: "write the in-memory file",
        path: name.to_owned(),
        source,
    })?;
    let chowned = fchown(&file, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)));
    chowned.map_err(|errno| create_error(name, errno))
}

fn create_error(name: &str, errno: Errno) -> PathError {
    system_error("create the in-memory file", name.as_bytes(), errno)
}

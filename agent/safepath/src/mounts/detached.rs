//! Detached mounts: created, but not attached to a mount point yet.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::mount::{MountAttrFlags, OpenTreeFlags, open_tree};

use super::{MountOptions, system_error};
use crate::error::PathError;
use crate::kernel::{create_user_namespace, mount_setattr};

/// Clones a directory as a detached mount, and applies the options.
pub(crate) fn clone_mount(
    what: BorrowedFd<'_>,
    path: &str,
    options: MountOptions,
    is_recursive: bool,
) -> Result<OwnedFd, PathError> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    flags.set(OpenTreeFlags::AT_RECURSIVE, is_recursive);
    let tree = open_tree(what, "", flags);
    let tree = tree.map_err(|errno| system_error("clone the mount of", path.as_bytes(), errno))?;
    let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    let attributes = if options.writable {
        attributes
    } else {
        attributes | MountAttrFlags::MOUNT_ATTR_RDONLY
    };
    let userns = options
        .root_mapped_to
        .map(|(uid, gid)| create_user_namespace(uid, gid));
    let restricted = userns
        .transpose()
        .and_then(|userns| mount_setattr(tree.as_fd(), attributes, userns.as_ref()));
    match restricted {
        Ok(()) => Ok(tree),
        Err(source) => Err(PathError::System {
            what: "set the attributes of the mount of",
            path: path.to_owned(),
            source,
        }),
    }
}

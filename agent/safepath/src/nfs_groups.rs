//! Explains a denial by an NFS server that does not believe the groups of a user.

use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use rustix::fs::{NFS_SUPER_MAGIC, fstat, fstatfs};

use crate::error::PathError;
use crate::ids::Credentials;
use crate::openat::{MountCrossing, O_PATH_FLAGS, open_beneath};

/// Adds the group to [`PathError::Denied`] if the path is on NFS, and belongs to a supplementary
/// group of the user. Call it as that user.
pub(crate) fn explain(error: PathError, root: BorrowedFd<'_>, ids: &Credentials) -> PathError {
    let PathError::Denied(path, None) = error else {
        return error;
    };
    let group = group_on_nfs(root, &path);
    let doubted = group.filter(|group| *group != ids.gid() && ids.groups().contains(group));
    PathError::Denied(path, doubted)
}

/// The group of the path, or of the nearest directory above it that can be found.
fn group_on_nfs(root: BorrowedFd<'_>, path: &str) -> Option<u32> {
    let open = |path: &Path| {
        let path = path.as_os_str().as_encoded_bytes();
        open_beneath(root, path, O_PATH_FLAGS, MountCrossing::AnyMount).ok()
    };
    let nearest = Path::new(path).ancestors().find_map(open);
    let found = nearest.as_ref().map_or(root, AsFd::as_fd);
    if fstatfs(found).ok()?.f_type != NFS_SUPER_MAGIC {
        return None;
    }
    Some(fstat(found).ok()?.st_gid)
}

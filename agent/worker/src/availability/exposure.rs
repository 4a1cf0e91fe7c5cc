//! Finds the created directories that accounts without a user ID can read of each other.
//!
//! These accounts share one user ID, and jobs without an image see the files of the machine. Only a
//! closed parent keeps them apart, and an administrator can open that at any time.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use model::cluster::policy::Volume;
use nix::sys::stat::{FileStat, SFlag, lstat, stat};
use safepath::{Credentials, as_user};

/// Names a private directory of a volume that belongs to `ids` and that they can reach by its path,
/// with the remedy. Blocks.
pub(super) fn find(volume: &Volume, (uid, gid): (u32, u32)) -> Option<String> {
    let ids = Credentials::new(uid, gid, Vec::new()).ok()?;
    let fixed = Path::new(volume.fixed_path());
    let mut dirs = Vec::new();
    collect(
        fixed,
        Path::new(&volume.host_path).strip_prefix(fixed).ok()?,
        uid,
        &mut dirs,
    );
    let open = as_user(&ids, || {
        dirs.iter().find(|dir| dir.join(".").metadata().is_ok())
    });
    let open = open.ok()??;
    Some(format!(
        "all accounts without a user ID could read {} of volume {}, so their jobs are refused: an \
         administrator can give {} to root with mode 700, or that directory to the user ID of its \
         account with chown -R",
        open.display(),
        volume.name,
        open.parent()?.display(),
    ))
}

/// Adds the private directories of `uid` on the way from `dir` to any path that fits `pattern`.
fn collect(dir: &Path, pattern: &Path, uid: u32, found: &mut Vec<PathBuf>) {
    let mut rest = pattern.iter();
    let paths = match rest.next() {
        None => return,
        Some(name) if name.as_encoded_bytes().contains(&b'$') => {
            let entries = dir.read_dir().into_iter().flatten().flatten();
            entries.map(|entry| entry.path()).collect()
        }
        Some(name) => vec![dir.join(name)],
    };
    for path in paths {
        match directory_at(&path) {
            Some(it) if it.st_uid == uid && it.st_mode & 0o007 == 0 => {
                found.extend(path.canonicalize());
            }
            Some(it) if it.st_uid == 0 => collect(&path, rest.as_path(), uid, found),
            _ => {}
        }
    }
}

/// Follows only a link of root. Unlike `std::fs`, these calls start no automounter.
fn directory_at(path: &Path) -> Option<FileStat> {
    let kind = |it: &FileStat| SFlag::from_bits_truncate(it.st_mode) & SFlag::S_IFMT;
    let mut found = lstat(path).ok()?;
    if kind(&found) == SFlag::S_IFLNK && found.st_uid == 0 {
        found = stat(path).ok()?;
    }
    (kind(&found) == SFlag::S_IFDIR).then_some(found)
}

/// Asks the kernel, which also knows the parents and the access control lists.
pub(super) fn may_enter(dir: &Path, ids: &Credentials) -> io::Result<bool> {
    match as_user(ids, || dir.join(".").metadata()).map_err(io::Error::other)? {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
        found => found.map(|_| true),
    }
}

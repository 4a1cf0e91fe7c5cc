//! Finds the created directories that accounts without a user ID can read of each other.
//!
//! These accounts share one user ID, and jobs without an image see the files of the machine. Only a
//! closed parent keeps them apart, and an administrator can open that at any time. For each such
//! directory, the parent has an empty file of root, its record. So every node that sees the parent
//! knows them, and takes no other directory of that user ID for one.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::cluster::policy::Volume;
use safepath::{Credentials, as_user};

/// The name of a record is this, and the escaped path of its directory below the parent.
const RECORD_PREFIX: &str = ".godocker-private-";

/// Records the directory `below` in `parent`. Blocks.
pub(super) fn record(parent: &Path, below: &Path) -> io::Result<()> {
    let name = below
        .to_string_lossy()
        .replace('%', "%25")
        .replace('/', "%2F");
    let record = parent.join(format!("{RECORD_PREFIX}{name}"));
    match File::create_new(&record) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// The paths below `parent` that are recorded. Blocks.
pub(super) fn recorded(parent: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    // Root has created nothing where it cannot look.
    for entry in if_in_reach(parent.read_dir())?.into_iter().flatten() {
        let entry = entry?;
        if let Some(name) = entry
            .file_name()
            .to_string_lossy()
            .strip_prefix(RECORD_PREFIX)
            && entry.metadata().is_ok_and(|record| record.uid() == 0)
        {
            paths.push(name.replace("%2F", "/").replace("%25", "%").into());
        }
    }
    Ok(paths)
}

/// Names a recorded directory of `ids` that they can reach, with the remedy. Blocks.
pub(super) fn find(
    volume: &Volume,
    recorded: &[PathBuf],
    ids: &Credentials,
) -> io::Result<Option<String>> {
    let mut dirs = Vec::new();
    for below in recorded {
        let dir = topmost_of(ids.uid(), volume.fixed_path().as_ref(), below);
        dirs.extend(if_in_reach(dir)?.flatten());
    }
    // Its own mode does not count, because a job with that user ID can change it.
    let search = || -> io::Result<Option<PathBuf>> {
        for dir in dirs {
            if if_in_reach(dir.metadata())?.is_some() {
                return Ok(Some(dir));
            }
        }
        Ok(None)
    };
    let open = as_user(ids, search).map_err(io::Error::other)??;
    Ok(open.map(|open| {
        format!(
            "all accounts without a user ID could read {} of volume {}, so their jobs are refused: \
             an administrator can give {} to root with mode 700, or that directory to the user ID \
             of its account with chown -R",
            open.display(),
            volume.name,
            open.parent().unwrap_or(&open).display(),
        )
    }))
}

/// The first directory of `uid` on the way from `parent` to `below`, without the links of root.
fn topmost_of(uid: u32, parent: &Path, below: &Path) -> io::Result<Option<PathBuf>> {
    let mut dir = parent.to_owned();
    for name in below {
        dir.push(name);
        let mut found = dir.symlink_metadata()?;
        if found.is_symlink() && found.uid() == 0 {
            found = dir.metadata()?;
        }
        if found.is_dir() && found.uid() == uid {
            return dir.canonicalize().map(Some);
        }
        if found.uid() != 0 {
            break;
        }
    }
    Ok(None)
}

fn if_in_reach<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

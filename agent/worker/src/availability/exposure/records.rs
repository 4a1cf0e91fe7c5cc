//! Finds the directories that were created for accounts without a user ID. All functions block.
//!
//! For each, the parent has an empty file of root, its record. So every node that sees the parent
//! knows them, and takes no other directory of that user ID for one.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use safepath::{Credentials, as_user};

use crate::availability::mounts;

/// The name of a record is this, and the escaped path of its directory below the parent.
const RECORD_PREFIX: &str = ".godocker-private-";

/// What one user can do in a parent.
#[derive(Default)]
pub(super) struct Reach {
    pub(super) exposed: Vec<Exposed>,
    /// All paths of the parent, and of those to which links lead, as far as they are closed.
    pub(super) closed: Vec<PathBuf>,
}

/// A created directory that is in reach.
pub(super) struct Exposed {
    /// Without links.
    pub(super) dir: PathBuf,
    /// With the remedy.
    pub(super) reason: String,
}

fn record_of(parent: &Path, below: &Path) -> PathBuf {
    let name = below.to_string_lossy();
    let name = name.replace('%', "%25").replace('/', "%2F");
    parent.join(format!("{RECORD_PREFIX}{name}"))
}

/// Records the directory `below` in `parent`.
pub(in crate::availability) fn record(parent: &Path, below: &Path) -> io::Result<()> {
    match File::create_new(record_of(parent, below)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// The paths below `parent` that are recorded.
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

/// What `ids` can reach of the directories that are `recorded` in the `parent` of `volume`.
pub(super) fn reach(
    parent: &Path,
    volume: &str,
    recorded: &[PathBuf],
    ids: &Credentials,
) -> io::Result<Reach> {
    let Some(parent) = if_in_reach(parent.canonicalize())? else {
        return Ok(Reach::default());
    };
    let (mut dirs, mut missing) = (BTreeSet::new(), None);
    for below in recorded {
        match if_in_reach(topmost_of(ids.uid(), &parent, below))? {
            Some(dir) => dirs.extend(dir),
            None => missing = Some(record_of(&parent, below)),
        }
    }
    let mut renamed = BTreeSet::new();
    if missing.is_some() {
        for entry in parent.read_dir()? {
            let dir = topmost_of(ids.uid(), &parent, entry?.file_name().as_ref());
            renamed.extend(if_in_reach(dir)?.flatten().filter(|it| !dirs.contains(it)));
        }
    }
    let all = Vec::from_iter(dirs.iter().chain(&renamed));
    let above = all.iter().filter_map(|dir| dir.parent());
    let above = BTreeSet::from_iter(above.chain([&*parent]));
    let ask_kernel = || -> io::Result<_> {
        let (mut open, mut closed) = (Vec::new(), Vec::new());
        for dir in above {
            if if_in_reach(dir.join(".").metadata())?.is_none() {
                closed.push(dir);
            }
        }
        // Its own mode does not count, because a job with that user ID can change it.
        for dir in &all {
            open.extend(if_in_reach(dir.metadata())?.map(|_| *dir));
        }
        Ok((open, closed))
    };
    let (open, closed) = as_user(ids, ask_kernel).map_err(io::Error::other)??;
    let exposed = open.into_iter().map(|dir| Exposed {
        dir: dir.clone(),
        reason: describe(
            dir,
            volume,
            missing.as_deref().filter(|_| renamed.contains(dir)),
        ),
    });
    Ok(Reach {
        exposed: exposed.collect(),
        closed: mounts::all_paths_of(&closed)?,
    })
}

/// `missing` is the record of a directory that may have been renamed to `dir`.
fn describe(dir: &Path, volume: &str, missing: Option<&Path>) -> String {
    let unless = missing.map(|record| {
        let record = record.display();
        format!("; if it is not the renamed directory of an account, remove {record}")
    });
    format!(
        "all accounts without a user ID could read {} of volume {volume}, so their jobs are \
         refused: an administrator can give {} to root with mode 700, or that directory to the \
         user ID of its account with chown -R{}",
        dir.display(),
        dir.parent().unwrap_or(dir).display(),
        unless.unwrap_or_default()
    )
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

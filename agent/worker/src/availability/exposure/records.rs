//! Finds the directories that were created for accounts without a user ID. All functions block.
//!
//! For each, the parent has two empty files of root, its records. So every node that sees the
//! parent knows them, and takes no other directory of that user ID for one.

use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use safepath::{Credentials, as_user};

use crate::availability::mounts;

/// The name of a record is this, and the escaped path of its directory below the parent.
const RECORD_PREFIX: &str = ".godocker-private-";
/// A second record has this in place of the path, and then the [`Identity`] as `INODE-BIRTH`.
const IDENTITY_PREFIX: &str = "%@";
/// How many levels below an open parent are searched for a directory that was moved.
const SEARCH_DEPTH: u32 = 2;

/// The records in a parent.
#[derive(Default)]
pub(super) struct Records {
    paths: Vec<PathBuf>,
    identities: BTreeSet<Identity>,
}

/// What a directory keeps if it is renamed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    inode: u64,
    /// In nanoseconds, since inodes are reused. 0 if the file system does not tell it.
    birth: u128,
}

/// What one user can do in a parent.
#[derive(Default)]
pub(super) struct Reach {
    /// The created directories that are in reach, without links.
    pub(super) exposed: Vec<PathBuf>,
    /// All paths of the parent, and of those to which links lead, as far as they are closed.
    pub(super) closed: Vec<PathBuf>,
    /// True if a recorded directory could not be examined.
    pub(super) is_incomplete: bool,
}

impl Identity {
    fn of(dir: &Metadata) -> Identity {
        let birth = (dir.created().ok()).and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Identity {
            inode: dir.ino(),
            birth: birth.unwrap_or_default().as_nanos(),
        }
    }

    fn parse(text: &str) -> Option<Identity> {
        let (inode, birth) = text.split_once('-')?;
        Some(Identity {
            inode: inode.parse().ok()?,
            birth: birth.parse().ok()?,
        })
    }
}

/// Records the directory `below` in `parent`, which belongs to `uid`.
pub(in crate::availability) fn record(parent: &Path, below: &Path, uid: u32) -> io::Result<()> {
    let create =
        |name: String| match File::create_new(parent.join(format!("{RECORD_PREFIX}{name}"))) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        };
    create(
        below
            .to_string_lossy()
            .replace('%', "%25")
            .replace('/', "%2F"),
    )?;
    let Some(dir) = topmost_of(uid, parent, below)? else {
        return Ok(());
    };
    let Identity { inode, birth } = Identity::of(&dir.metadata()?);
    create(format!("{IDENTITY_PREFIX}{inode}-{birth}"))
}

impl Records {
    pub(super) fn read(parent: &Path) -> io::Result<Records> {
        let mut records = Records::default();
        // Root has created nothing where it cannot look.
        for entry in if_in_reach(parent.read_dir())?.into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let Some(name) = name.strip_prefix(RECORD_PREFIX) else {
                continue;
            };
            if !entry.metadata().is_ok_and(|record| record.uid() == 0) {
                continue;
            }
            match name.strip_prefix(IDENTITY_PREFIX) {
                Some(identity) => records.identities.extend(Identity::parse(identity)),
                None => (records.paths).push(name.replace("%2F", "/").replace("%25", "%").into()),
            }
        }
        Ok(records)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty() && self.identities.is_empty()
    }

    /// What `ids` can reach of these directories in `parent`.
    pub(super) fn reach(&self, parent: &Path, ids: &Credentials) -> io::Result<Reach> {
        let mut reach = Reach::default();
        let Some(parent) = if_in_reach(parent.canonicalize())? else {
            return Ok(reach);
        };
        let mut dirs = BTreeSet::new();
        for below in &self.paths {
            match if_in_reach(topmost_of(ids.uid(), &parent, below)) {
                Ok(dir) => dirs.extend(dir.flatten()),
                Err(_) => reach.is_incomplete = true,
            }
        }
        let mut above = BTreeSet::from_iter(dirs.iter().filter_map(|dir| dir.parent()));
        above.insert(&parent);
        let closed = out_of_reach(ids, above.iter().map(|dir| dir.join(".")).collect())?;
        above.retain(|dir| closed.contains(*dir));
        reach.closed = mounts::all_paths_of(&Vec::from_iter(above))?;
        if !closed.contains(&parent) && !self.identities.is_empty() {
            dirs.extend(self.search(&parent, ids.uid(), SEARCH_DEPTH));
        }
        // Its own mode does not count, because a job with that user ID can change it.
        let closed = out_of_reach(ids, dirs.clone())?;
        reach.exposed = dirs.difference(&closed).cloned().collect();
        Ok(reach)
    }

    /// The directories of `uid` with a recorded identity, in `dir` and in those of root below it.
    fn search(&self, dir: &Path, uid: u32, depth: u32) -> Vec<PathBuf> {
        let mut dirs = Vec::new();
        for entry in dir.read_dir().into_iter().flatten().flatten() {
            let is_candidate = entry.file_type().is_ok_and(|kind| !kind.is_file());
            let Some(own) = is_candidate.then(|| entry.metadata().ok()).flatten() else {
                continue;
            };
            if own.is_dir() && own.uid() == 0 && depth > 1 {
                dirs.extend(self.search(&entry.path(), uid, depth - 1));
            } else if [0, uid].contains(&own.uid())
                && let Ok(Some(found)) = topmost_of(uid, dir, entry.file_name().as_ref())
                && found.metadata().is_ok_and(|it| self.has(Identity::of(&it)))
            {
                dirs.push(found);
            }
        }
        dirs
    }

    fn has(&self, Identity { inode, birth }: Identity) -> bool {
        let mut recorded = self.identities.range(Identity { inode, birth: 0 }..);
        recorded.any(|it| it.inode == inode && (it.birth == birth || it.birth == 0 || birth == 0))
    }
}

/// Asks the kernel, which also knows the parents and the access control lists.
fn out_of_reach(ids: &Credentials, paths: BTreeSet<PathBuf>) -> io::Result<BTreeSet<PathBuf>> {
    if paths.is_empty() {
        return Ok(paths);
    }
    let ask = || {
        let mut closed = BTreeSet::new();
        for path in paths {
            if if_in_reach(path.metadata())?.is_none() {
                closed.insert(path);
            }
        }
        Ok(closed)
    };
    as_user(ids, ask).map_err(io::Error::other)?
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

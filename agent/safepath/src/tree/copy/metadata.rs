//! Lists what a copy from a volume would take, without reading any file.

use std::collections::BTreeSet;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{Stat, fstat, readlinkat};

use super::{MOUNT_CROSSING, Method, error_of};
use crate::entry::size;
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::{RelativePath, truncated};
use crate::openat::{O_PATH_FLAGS, READ_DIR_FLAGS, link_error, open_beneath, open_with_error};
use crate::tree::Root;
use crate::walk::{WalkEntry, WalkEvent, walk};

/// A file, directory or link.
pub struct Metadata<'a> {
    /// Its path below the one that was asked for.
    pub path: &'a [u8],
    /// The file type.
    pub kind: Kind,
    /// Size in bytes.
    pub size: u64,
    /// The seconds and nanoseconds of its modification.
    pub modified: (i128, i128),
    /// When it was last written, renamed or otherwise changed, in nanoseconds. No user can set it.
    pub changed_at: i64,
    /// The target of a link.
    pub target: Vec<u8>,
}

impl Root {
    /// Folds each of these paths, and all that is below it, into a value.
    ///
    /// # Errors
    /// If it cannot act as the user. Each path has the errors of [`Root::copy_from_volume`].
    pub fn fold_metadata<T: Default + Send>(
        &self,
        paths: &[String],
        add: impl Fn(&mut T, &Metadata<'_>) + Sync,
    ) -> Result<Vec<Result<T, PathError>>, PathError> {
        let fold = |path: &String| {
            let mut value = T::default();
            self.visit(Path::new(path), &mut |found| add(&mut value, &found))?;
            Ok(value)
        };
        self.as_user(|| Ok(paths.iter().map(fold).collect()))
    }

    /// The newest change of this root, and of the folders above these paths. A folder cannot take
    /// the place of another without such a change.
    ///
    /// # Errors
    /// If it cannot act as the user.
    pub fn folders_changed_at(&self, paths: &[String]) -> Result<i64, PathError> {
        let above = paths
            .iter()
            .flat_map(|it| Path::new(it).ancestors().skip(1));
        let folders = BTreeSet::from_iter(above);
        let changed_at = |folder: &&Path| {
            let folder = RelativePath::parse(folder.as_os_str().as_bytes()).ok()?;
            let fd = open_with_error(self.fd(), folder, O_PATH_FLAGS, MOUNT_CROSSING).ok()?;
            Some(change_time(&fstat(fd).ok()?))
        };
        self.as_user(|| Ok(folders.iter().filter_map(changed_at).max().unwrap_or(0)))
    }

    fn visit(&self, top: &Path, visitor: &mut dyn FnMut(Metadata<'_>)) -> Result<(), PathError> {
        let from = RelativePath::parse(top.as_os_str().as_bytes())?;
        let fd = open_with_error(self.fd(), from, O_PATH_FLAGS, MOUNT_CROSSING)?;
        let stat = fstat(&fd).map_err(error_of("open", from.bytes()))?;
        let path = b"";
        let top = WalkEntry { path, fd, stat };
        if top.kind() == Kind::Link {
            return Err(link_error(from.truncated(), &top.fd));
        }
        visitor(metadata(&top)?);
        if top.kind() != Kind::Directory {
            return Ok(());
        }
        let entries = open_beneath(top.fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
        let entries = entries.map_err(error_of("list", from.bytes()))?;
        let walked = walk(entries, &mut |event| match event {
            _ if Method::CopyComplete.leaves_out(event) => Ok(()),
            WalkEvent::Entry(entry) => metadata(entry).map(&mut *visitor),
            WalkEvent::Skipped(path, reason) => Err(PathError::System {
                what: "examine",
                path: truncated(path),
                source: std::io::Error::other(reason),
            }),
        });
        walked.map(drop)
    }
}

fn metadata<'a>(entry: &WalkEntry<'a>) -> Result<Metadata<'a>, PathError> {
    let mut target = Vec::new();
    if entry.kind() == Kind::Link {
        let read = readlinkat(&entry.fd, "", Vec::new());
        target = read.map_err(error_of("read", entry.path))?.into_bytes();
    }
    Ok(Metadata {
        changed_at: change_time(&entry.stat),
        path: entry.path,
        kind: entry.kind(),
        size: size(&entry.stat),
        modified: (entry.stat.st_mtime.into(), entry.stat.st_mtime_nsec.into()),
        target,
    })
}

fn change_time(stat: &Stat) -> i64 {
    let nanos = i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec);
    nanos.try_into().unwrap_or(i64::MAX)
}

//! Lists what a copy from a volume would take, without reading any file.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{Stat, fstat, fstatfs, readlinkat};

use super::{MOUNT_CROSSING, Method, error_of};
use crate::entry::size;
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::{RelativePath, truncated};
use crate::openat::{O_PATH_FLAGS, READ_DIR_FLAGS, link_error, open_beneath, open_with_error};
use crate::tree::Root;
use crate::walk::{WalkEntry, WalkEvent, walk};

/// FUSE, CIFS, SMB 2, FAT and exFAT may number a file anew whenever they look it up.
const UNNUMBERED_FILE_SYSTEMS: [u32; 5] =
    [0x6573_5546, 0xff53_4d42, 0xfe53_4d42, 0x4d44, 0x2011_bab0];

/// For each device, whether the numbers of its files last.
#[derive(Default)]
struct Numbering(BTreeMap<u64, bool>);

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
    /// Its inode number, if its file system keeps those.
    pub inode: Option<u64>,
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
        self.as_user(|| {
            let mut numbering = Numbering::default();
            let fold = |path: &String| {
                let mut value = T::default();
                self.visit(Path::new(path), &mut |entry| {
                    add(&mut value, &metadata(entry, &mut numbering)?);
                    Ok(())
                })?;
                Ok(value)
            };
            Ok(paths.iter().map(fold).collect())
        })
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

    fn visit(
        &self,
        top: &Path,
        visitor: &mut dyn FnMut(&WalkEntry<'_>) -> Result<(), PathError>,
    ) -> Result<(), PathError> {
        let from = RelativePath::parse(top.as_os_str().as_bytes())?;
        let fd = open_with_error(self.fd(), from, O_PATH_FLAGS, MOUNT_CROSSING)?;
        let stat = fstat(&fd).map_err(error_of("open", from.bytes()))?;
        let path = b"";
        let top = WalkEntry { path, fd, stat };
        if top.kind() == Kind::Link {
            return Err(link_error(from.truncated(), &top.fd));
        }
        visitor(&top)?;
        if top.kind() != Kind::Directory {
            return Ok(());
        }
        let entries = open_beneath(top.fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
        let entries = entries.map_err(error_of("list", from.bytes()))?;
        let walked = walk(entries, &mut |event| match event {
            _ if Method::CopyComplete.leaves_out(event) => Ok(()),
            WalkEvent::Entry(entry) => visitor(entry),
            WalkEvent::Skipped(path, reason) => Err(PathError::System {
                what: "examine",
                path: truncated(path),
                source: std::io::Error::other(reason),
            }),
        });
        walked.map(drop)
    }
}

impl Numbering {
    fn inode(&mut self, entry: &WalkEntry<'_>) -> Option<u64> {
        let is_lasting = self.0.entry(entry.stat.st_dev).or_insert_with(|| {
            let kind = fstatfs(&entry.fd).map(|found| u32::try_from(found.f_type));
            matches!(kind, Ok(Ok(kind)) if !UNNUMBERED_FILE_SYSTEMS.contains(&kind))
        });
        is_lasting.then_some(entry.stat.st_ino)
    }
}

fn metadata<'a>(
    entry: &WalkEntry<'a>,
    numbering: &mut Numbering,
) -> Result<Metadata<'a>, PathError> {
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
        inode: numbering.inode(entry),
        target,
    })
}

fn change_time(stat: &Stat) -> i64 {
    let nanos = i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec);
    nanos.try_into().unwrap_or(i64::MAX)
}

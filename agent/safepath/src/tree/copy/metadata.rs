//! Describes what a copy from a volume would take.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{Stat, fstat, fstatfs, readlinkat};
use rustix::io::Errno;

use super::{MOUNT_CROSSING, Method, error_of};
use crate::entry::size;
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::{RelativePath, truncated};
use crate::openat::{
    O_PATH_FLAGS, READ_DIR_FLAGS, link_error, open_beneath, open_with_error, reopen,
};
use crate::tree::Root;
use crate::tree::read::READ_FLAGS;
use crate::walk::{WalkEntry, WalkEvent, walk};

/// FUSE, CIFS, SMB 2, FAT and exFAT may report the time of modification as the ctime, and number a
/// file anew whenever they look it up.
const FILE_SYSTEMS_WITHOUT_STAMPS: [u32; 5] =
    [0x6573_5546, 0xff53_4d42, 0xfe53_4d42, 0x4d44, 0x2011_bab0];

/// Looks at the paths of a volume as its user.
pub struct Survey<'a> {
    root: &'a Root,
    /// For each device so far, whether its ctimes and inodes tell each change of a file.
    devices: BTreeMap<u64, bool>,
}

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
    /// The number of its file system on this node.
    pub device: u64,
    /// Its number in that file system.
    pub inode: u64,
    /// False if it may change although `changed_at` and `inode` stay, or the other way round.
    pub has_stamps: bool,
    /// The target of a link.
    pub target: Vec<u8>,
    fd: BorrowedFd<'a>,
}

impl Root {
    /// Runs `work` as the user.
    ///
    /// # Errors
    /// If it cannot act as the user.
    pub fn survey<T: Send>(
        &self,
        work: impl FnOnce(&mut Survey<'_>) -> T + Send,
    ) -> Result<T, PathError> {
        self.as_user(|| {
            Ok(work(&mut Survey {
                root: self,
                devices: BTreeMap::new(),
            }))
        })
    }
}

impl Survey<'_> {
    /// The ID of the user.
    pub fn uid(&self) -> u32 {
        self.root.ids.uid()
    }

    /// True if the root, and all that was visited, has [`Metadata::has_stamps`].
    pub fn has_stamps(&self) -> bool {
        has_stamps(self.root.fd()) && self.devices.values().all(|has_stamps| *has_stamps)
    }

    /// The newest change of the root, and of the folders above these paths. A folder cannot take
    /// the place of another without such a change.
    pub fn folders_changed_at(&self, paths: &[String]) -> i64 {
        let above = paths
            .iter()
            .flat_map(|it| Path::new(it).ancestors().skip(1));
        let changed_at = |folder: &Path| {
            let folder = RelativePath::parse(folder.as_os_str().as_bytes()).ok()?;
            let fd = open_with_error(self.root.fd(), folder, O_PATH_FLAGS, MOUNT_CROSSING).ok()?;
            Some(change_time(&fstat(fd).ok()?))
        };
        let folders = BTreeSet::from_iter(above).into_iter();
        folders.filter_map(changed_at).max().unwrap_or(0)
    }

    /// Calls `visitor` for a path, and for all that is below it.
    ///
    /// # Errors
    /// Those of `visitor`, and of [`Root::copy_from_volume`].
    pub fn visit(
        &mut self,
        top: &str,
        mut visitor: impl FnMut(&Metadata<'_>) -> Result<(), PathError>,
    ) -> Result<(), PathError> {
        let from = RelativePath::parse(top.as_bytes())?;
        let fd = open_with_error(self.root.fd(), from, O_PATH_FLAGS, MOUNT_CROSSING)?;
        let stat = fstat(&fd).map_err(error_of("open", from.bytes()))?;
        let path = b"";
        let top = WalkEntry { path, fd, stat };
        if top.kind() == Kind::Link {
            return Err(link_error(from.truncated(), &top.fd));
        }
        visitor(&self.metadata(&top)?)?;
        if top.kind() != Kind::Directory {
            return Ok(());
        }
        let entries = open_beneath(top.fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
        let entries = entries.map_err(error_of("list", from.bytes()))?;
        let walked = walk(entries, &mut |event| match event {
            _ if Method::CopyComplete.leaves_out(event) => Ok(()),
            WalkEvent::Entry(entry) => visitor(&self.metadata(entry)?),
            WalkEvent::Skipped(path, reason) => Err(PathError::System {
                what: "examine",
                path: truncated(path),
                source: std::io::Error::other(reason),
            }),
        });
        walked.map(drop)
    }

    fn metadata<'a>(&mut self, entry: &'a WalkEntry<'_>) -> Result<Metadata<'a>, PathError> {
        let fd = entry.fd.as_fd();
        let mut target = Vec::new();
        if entry.kind() == Kind::Link {
            let read = readlinkat(fd, "", Vec::new());
            target = read.map_err(error_of("read", entry.path))?.into_bytes();
        }
        let device = entry.stat.st_dev;
        Ok(Metadata {
            changed_at: change_time(&entry.stat),
            path: entry.path,
            kind: entry.kind(),
            size: size(&entry.stat),
            modified: (entry.stat.st_mtime.into(), entry.stat.st_mtime_nsec.into()),
            device,
            inode: entry.stat.st_ino,
            has_stamps: *self.devices.entry(device).or_insert_with(|| has_stamps(fd)),
            target,
            fd,
        })
    }
}

impl Metadata<'_> {
    /// The first [`Metadata::size`] bytes of a regular file; `None` if the user may not read it.
    ///
    /// # Errors
    /// [`PathError::System`].
    pub fn read(&self) -> Result<Option<Vec<u8>>, PathError> {
        let file = match reopen(self.fd, READ_FLAGS) {
            Err(Errno::ACCESS | Errno::PERM) => return Ok(None),
            opened => opened.map_err(error_of("open", self.path))?,
        };
        let mut bytes = Vec::with_capacity(self.size.try_into().unwrap_or(0));
        let read = file.take(self.size).read_to_end(&mut bytes);
        read.map_err(|source| PathError::System {
            what: "read",
            path: truncated(self.path),
            source,
        })?;
        Ok(Some(bytes))
    }
}

fn has_stamps(fd: BorrowedFd<'_>) -> bool {
    let kind = fstatfs(fd).map(|found| u32::try_from(found.f_type));
    matches!(kind, Ok(Ok(kind)) if !FILE_SYSTEMS_WITHOUT_STAMPS.contains(&kind))
}

fn change_time(stat: &Stat) -> i64 {
    let nanos = i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec);
    nanos.try_into().unwrap_or(i64::MAX)
}

//! Describes what a copy from a volume would take.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, Stat, Statx, StatxFlags, fstat, fstatfs, readlinkat, statx};
use rustix::io::Errno;

use super::{MOUNT_CROSSING, Method, error_of};
use crate::entry::size;
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::{RelativePath, truncated};
use crate::openat::{
    DirFd, O_PATH_FLAGS, READ_DIR_FLAGS, link_error, open_beneath, open_with_error, reopen,
};
use crate::tree::Root;
use crate::tree::read::READ_FLAGS;
use crate::walk::{WalkEntry, WalkEvent, walk};

/// FUSE, CIFS, SMB 2, FAT and exFAT may report the time of modification as the ctime, and number a
/// file anew whenever they look it up.
const FILE_SYSTEMS_WITHOUT_STAMPS: [u32; 5] =
    [0x6573_5546, 0xff53_4d42, 0xfe53_4d42, 0x4d44, 0x2011_bab0];

const NFS: u32 = 0x6969;

/// Looks at the paths of a volume as its user.
pub struct Survey<'a> {
    root: &'a Root,
    /// The type of the file system of each device so far.
    devices: BTreeMap<u64, Option<u32>>,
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
    /// True if its owner may run or enter it.
    pub is_executable: bool,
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
        let mut all = self
            .devices
            .values()
            .copied()
            .chain([file_system(self.root.fd())]);
        all.all(has_stamps)
    }

    /// The newest change of the root, and of the folders above these paths. A folder cannot take
    /// the place of another without such a change. Call it before [`Survey::visit`], since
    /// it also renews what a client of NFS remembers of these folders.
    pub fn folders_changed_at<'p>(&self, paths: impl Iterator<Item = &'p str>) -> i64 {
        refresh_folders(self.root, paths.map(Path::new))
    }

    /// The inode of the folder that has a path, if that lasts.
    pub fn inode_above(&mut self, path: &str) -> Option<u64> {
        let folder = Path::new(path).parent().unwrap_or(Path::new(""));
        let fd = open_folder(self.root, folder)?;
        let stat = fstat(&fd).ok()?;
        has_stamps(self.file_system(&stat, fd.as_fd())).then_some(stat.st_ino)
    }

    fn file_system(&mut self, stat: &Stat, fd: BorrowedFd<'_>) -> Option<u32> {
        *self
            .devices
            .entry(stat.st_dev)
            .or_insert_with(|| file_system(fd))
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
        walk(entries, &mut |event| match event {
            _ if Method::CopyComplete.leaves_out(event) => Ok(()),
            WalkEvent::Entry(entry) => visitor(&self.metadata(entry)?),
            WalkEvent::Skipped(path, reason) => Err(PathError::System {
                what: "examine",
                path: truncated(path),
                source: std::io::Error::other(reason),
            }),
        })
    }

    fn metadata<'a>(&mut self, entry: &'a WalkEntry<'_>) -> Result<Metadata<'a>, PathError> {
        let fd = entry.fd.as_fd();
        let mut target = Vec::new();
        if entry.kind() == Kind::Link {
            let read = readlinkat(fd, "", Vec::new());
            target = read.map_err(error_of("read", entry.path))?.into_bytes();
        }
        let kind = self.file_system(&entry.stat, fd);
        let stat = match kind {
            Some(NFS) => current_stat(fd).map_err(error_of("examine", entry.path))?,
            _ => entry.stat,
        };
        Ok(Metadata {
            changed_at: change_time(&stat),
            path: entry.path,
            kind: entry.kind(),
            size: size(&stat),
            modified: (stat.st_mtime.into(), stat.st_mtime_nsec.into()),
            is_executable: stat.st_mode & 0o100 != 0,
            device: stat.st_dev,
            inode: stat.st_ino,
            has_stamps: has_stamps(kind),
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

/// Makes a client of NFS notice the names that have changed above these paths, which may otherwise
/// take a minute. Returns the newest change of those folders. Call it as the user.
pub(super) fn refresh_folders<'p>(root: &Root, paths: impl Iterator<Item = &'p Path>) -> i64 {
    let folders = BTreeSet::from_iter(paths.flat_map(|path| path.ancestors().skip(1)));
    let changed_at = |folder| {
        let changed = ask_server(open_folder(root, folder)?.as_fd())
            .ok()?
            .stx_ctime;
        Some(nanoseconds(changed.tv_sec, changed.tv_nsec.into()))
    };
    folders
        .into_iter()
        .filter_map(changed_at)
        .max()
        .unwrap_or(0)
}

fn open_folder<'a>(root: &'a Root, folder: &Path) -> Option<DirFd<'a>> {
    let folder = RelativePath::parse(folder.as_os_str().as_bytes()).ok()?;
    if folder.bytes().is_empty() {
        return Some(DirFd::Borrowed(root.fd()));
    }
    let opened = open_beneath(root.fd(), folder.bytes(), O_PATH_FLAGS, MOUNT_CROSSING);
    opened.ok().map(DirFd::Owned)
}

/// Asks the file server, if there is one.
fn ask_server(fd: BorrowedFd<'_>) -> Result<Statx, Errno> {
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC;
    statx(fd, "", flags, StatxFlags::BASIC_STATS)
}

fn current_stat(fd: BorrowedFd<'_>) -> Result<Stat, Errno> {
    ask_server(fd)?;
    fstat(fd)
}

fn file_system(fd: BorrowedFd<'_>) -> Option<u32> {
    fstatfs(fd).ok()?.f_type.try_into().ok()
}

fn has_stamps(file_system: Option<u32>) -> bool {
    file_system.is_some_and(|kind| !FILE_SYSTEMS_WITHOUT_STAMPS.contains(&kind))
}

fn change_time(stat: &Stat) -> i64 {
    nanoseconds(stat.st_ctime, stat.st_ctime_nsec)
}

fn nanoseconds(seconds: i64, rest: u64) -> i64 {
    let nanos = i128::from(seconds) * 1_000_000_000 + i128::from(rest);
    nanos.try_into().unwrap_or(i64::MAX)
}

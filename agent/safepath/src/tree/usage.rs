//! Disk usage of a tree.

use std::cell::RefCell;
use std::collections::HashSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use rustix::fs::{FileType, Mode, OFlags, Stat, fstat};

use super::read::READ_FLAGS;
use super::{MOUNT_CROSSING, Root};
use crate::entry::size;
use crate::error::PathError;
use crate::exclusive_walk;
use crate::kernel::file_attributes;
use crate::kind::Kind;
use crate::limits::LINKED_BYTES_MIN;
use crate::openat::{map_errno, reopen};
use crate::walk::{WalkEvent, walk_counting};

/// Unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// Less space beyond the end of a file is not worth a question to its file system.
const RESERVE_BYTES_MIN: u64 = 64 << 10;
/// The most that XFS reserves for one file.
const RESERVE_BYTES_MAX: u64 = 8 << 30;
/// `FS_XFLAG_PREALLOC`, `_EXTSIZE` and `_COWEXTSIZE`: a program has asked for the space.
const REQUESTED_FLAGS: u32 = 0x2 | 0x800 | 0x1_0000;

/// Disk usage of a tree.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Usage {
    /// Bytes on disk, including directories. A large file counts once, wherever its other hard
    /// links are. The size of a small one is divided among them.
    pub bytes: u64,
    /// Number of directory entries that are not directories.
    pub files: u64,
    /// Number of directories, without the top.
    pub directories: u64,
    /// False if entries were skipped, because they are too deep or on another file system.
    pub complete: bool,
    /// True if a directory was modified meanwhile: renamed files may be missing, or counted twice.
    pub modified: bool,
}

impl Usage {
    /// `counted` has the inodes of the large files with several links.
    fn add(&mut self, stat: &Stat, mut bytes: u64, counted: &mut HashSet<u64>) {
        if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
            self.directories += 1;
        } else {
            self.files += 1;
            #[allow(clippy::useless_conversion, reason = "narrower on ARM")]
            let links = u64::from(stat.st_nlink).max(1);
            if links == 1 || size(stat) < LINKED_BYTES_MIN {
                bytes /= links;
            } else if !counted.insert(stat.st_ino) {
                bytes = 0;
            }
        }
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

impl Root {
    /// Measures the tree with the daemon's permissions. Other file systems are not included.
    ///
    /// # Errors
    /// If the directory cannot be opened, or there are too many entries.
    pub fn usage(&self) -> Result<Usage, PathError> {
        let top = self.entries()?;
        let failed = |errno| map_errno("open", b".", errno, MOUNT_CROSSING);
        let device = fstat(&top).map_err(failed)?.st_dev;
        let sum = RefCell::new((Usage::default(), HashSet::new()));
        let add = |stat: &Stat, bytes| {
            let (usage, counted) = &mut *sum.borrow_mut();
            usage.add(stat, bytes, counted);
        };
        let count = |stat: &Stat| {
            let is_plain = stat.st_dev == device && !may_have_reserve(stat);
            if is_plain {
                add(stat, allocated_bytes(stat));
            }
            is_plain
        };
        let mut complete = true;
        let modified = walk_counting(top, &count, &mut |event| {
            match event {
                WalkEvent::Skipped(..) => complete = false,
                WalkEvent::Entry(found) => {
                    add(&found.stat, used_bytes(found.fd.as_fd(), &found.stat));
                }
            }
            Ok(())
        })?;
        Ok(Usage {
            complete,
            modified,
            ..sum.into_inner().0
        })
    }

    /// Measures a tree that nobody changes meanwhile, however deep it is.
    ///
    /// # Errors
    /// As [`Root::usage`], and if the tree is changed or contains another file system.
    pub fn usage_at_any_depth(&self) -> Result<Usage, PathError> {
        let mut usage = Usage {
            complete: true,
            ..Usage::default()
        };
        let mut counted = HashSet::new();
        exclusive_walk::visit(self.entries()?, &mut |_, stat| {
            usage.add(stat, allocated_bytes(stat), &mut counted);
            Ok(())
        })?;
        Ok(usage)
    }
}

/// The disk usage of one file, as [`Root::usage`] counts it. Follows links, also those in `/proc`.
///
/// # Errors
/// If it cannot be opened.
pub fn file_usage(path: &Path) -> io::Result<u64> {
    let file = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    Ok(used_bytes(file.as_fd(), &fstat(&file)?))
}

/// Leaves out what XFS has reserved by itself beyond the end of a growing file. That can be more
/// than the file has, and XFS takes it back when the disk fills up.
fn used_bytes(file: BorrowedFd<'_>, stat: &Stat) -> u64 {
    let allocated = allocated_bytes(stat);
    if !may_have_reserve(stat) {
        return allocated;
    }
    let opened = reopen(file, READ_FLAGS).map_err(io::Error::from);
    match opened.and_then(|file| file_attributes(file.as_fd())) {
        Ok(xfs) if xfs.extents > 0 && xfs.flags & REQUESTED_FLAGS == 0 => {
            // Extended attributes have blocks too.
            let reserve_max = size(stat).saturating_mul(2).min(RESERVE_BYTES_MAX);
            size(stat).max(allocated.saturating_sub(reserve_max))
        }
        Ok(_) | Err(_) => allocated,
    }
}

fn may_have_reserve(stat: &Stat) -> bool {
    let beyond_end = allocated_bytes(stat).saturating_sub(size(stat));
    Kind::of(stat) == Kind::File && beyond_end >= RESERVE_BYTES_MIN
}

pub(super) fn allocated_bytes(stat: &Stat) -> u64 {
    let blocks = u64::try_from(stat.st_blocks).unwrap_or(0);
    blocks.saturating_mul(BLOCK_BYTES)
}

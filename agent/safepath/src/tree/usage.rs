//! Disk usage of a tree.

use std::collections::HashSet;

use rustix::fs::{FileType, Stat};

use super::Root;
use crate::entry::size;
use crate::error::PathError;
use crate::exclusive_walk;
use crate::limits::LINKED_BYTES_MIN;
use crate::walk::{WalkEvent, walk};

/// Unit of `st_blocks`.
pub(super) const BLOCK_BYTES: u64 = 512;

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
    fn add(&mut self, stat: &Stat, counted: &mut HashSet<u64>) {
        let blocks = u64::try_from(stat.st_blocks).unwrap_or(0);
        let mut bytes = blocks.saturating_mul(BLOCK_BYTES);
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
        let mut usage = Usage {
            complete: true,
            ..Usage::default()
        };
        let mut counted = HashSet::new();
        let modified = walk(self.entries()?, &mut |event| {
            match event {
                WalkEvent::Skipped(..) => usage.complete = false,
                WalkEvent::Entry(found) => usage.add(&found.stat, &mut counted),
            }
            Ok(())
        })?;
        Ok(Usage { modified, ..usage })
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
            usage.add(stat, &mut counted);
            Ok(())
        })?;
        Ok(usage)
    }
}

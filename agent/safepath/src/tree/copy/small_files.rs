//! Collects the small files of an archive, so that their syncs overlap.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::SystemTime;

use super::{CopyOptions, ENTRY_BYTES, Target};
use crate::error::PathError;
use crate::name::RelativePath;
use crate::openat::DirFd;
use crate::overlap::{BATCH_FILES_MAX, overlap};

/// A larger file is not held in memory.
pub(super) const SMALL_FILE_BYTES_MAX: u64 = 64 << 10;

/// A complete file of an archive.
pub(super) struct SmallFile {
    pub(super) path: Vec<u8>,
    pub(super) content: Vec<u8>,
    pub(super) mode: u32,
    pub(super) modified: Option<SystemTime>,
    pub(super) replaces: bool,
}

/// Files of one directory that are not written yet.
#[derive(Default)]
pub(super) struct SmallFiles(Vec<SmallFile>);

impl SmallFiles {
    /// True if a file with this path can be written at the same time as these.
    pub(super) fn has_room_for(&self, path: &[u8]) -> bool {
        let is_sibling = |file: &SmallFile| file.path != path && parent(&file.path) == parent(path);
        self.0.len() < BATCH_FILES_MAX && self.0.iter().all(is_sibling)
    }

    pub(super) fn add(
        &mut self,
        file: SmallFile,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        options.reserve(ENTRY_BYTES + file.content.len() as u64)?;
        self.0.push(file);
        Ok(())
    }

    /// Writes them durably. Each gets its name after its own sync.
    pub(super) fn write(
        &mut self,
        root: BorrowedFd<'_>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let files = std::mem::take(&mut self.0);
        let Some(first) = files.first() else {
            return Ok(());
        };
        let parent = Target::create_parents(root, RelativePath::parse(&first.path)?, options)?.dir;
        let temporary_name = options.temporary_name;
        let makes_holes = options.makes_holes;
        let results = overlap(&files, |thread, file| {
            let path = RelativePath::parse(&file.path)?;
            let target = Target {
                dir: DirFd::Borrowed(parent.as_fd()),
                name: path.split()?.1,
                path,
                replaces: file.replaces,
            };
            let options = &mut CopyOptions {
                temporary_name: &format!("{temporary_name}-{thread}"),
                is_durable: true,
                makes_holes,
                opens_to_group: false,
                reserve: &mut |_| Ok(()),
            };
            target.write_file(&file.content[..], Some(file.mode), file.modified, options)
        });
        // After an error, the other files have their names all the same.
        let synced = options.sync_directory(parent.as_fd(), &first.path);
        results.into_iter().collect::<Result<(), _>>().and(synced)
    }
}

fn parent(path: &[u8]) -> &[u8] {
    &path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)]
}

//! Removes the contents of a directory at any depth, even while other processes modify it.
//!
//! Every entry is removed relative to the descriptor of its directory, never by a path, and a
//! directory is only entered below its parent. Directories deeper than [`REMOVE_LEVELS_MAX`] levels
//! are first moved up to the top, so depth costs neither stack nor file descriptors. Passes are
//! repeated until the directory is empty; if another process keeps adding files, the removal fails
//! after a limited number of passes.
//!
//! If a user moves an open directory out of the tree at the right moment, its contents are removed
//! nevertheless.

use std::ffi::CString;
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::fs::{AtFlags, Dir, RenameFlags, renameat_with, unlinkat};
use rustix::io::Errno;

use crate::error::PathError;
use crate::limits::{
    REMOVE_IDLE_PASSES_MAX, REMOVE_LEVELS_MAX, REMOVE_PASSES_MAX, TEMPORARY_NAMES_MAX,
};
use crate::name::truncated;
use crate::openat::{MountCrossing, READ_DIR_FLAGS, map_errno, open_beneath};

/// Result of one pass.
#[derive(Default)]
struct Pass {
    /// Entries found in the top directory.
    found: u64,
    /// Directories moved to the top.
    moved_up: u64,
    /// The first error.
    first_error: Option<PathError>,
}

impl Pass {
    fn record_error(&mut self, name: &[u8], errno: Errno) {
        // These errors mean that another process was faster: the next pass sees the current state.
        let concurrent = matches!(
            errno,
            Errno::NOTEMPTY | Errno::EXIST | Errno::NOTDIR | Errno::LOOP | Errno::ISDIR
        );
        if !concurrent && self.first_error.is_none() {
            self.first_error = Some(map_errno("remove", name, errno, MountCrossing::OneMount));
        }
    }
}

/// Removes everything in a directory with the permissions of the calling thread. `path` is used in
/// error messages.
///
/// # Errors
/// The first error, after everything else was removed; [`PathError::ConcurrentModification`].
pub(crate) fn remove_contents(top: BorrowedFd<'_>, path: &[u8]) -> Result<(), PathError> {
    let mut name_counter = 0;
    let mut idle_passes = 0;
    let mut first_error = None;
    for _ in 0..REMOVE_PASSES_MAX {
        let pass = remove_entries(top, &mut name_counter)
            .map_err(|errno| map_errno("remove", path, errno, MountCrossing::OneMount))?;
        if pass.found == 0 {
            return Ok(());
        }
        first_error = pass.first_error;
        if pass.moved_up == 0 {
            idle_passes += 1;
        }
        if idle_passes == REMOVE_IDLE_PASSES_MAX {
            break;
        }
    }
    Err(first_error.unwrap_or_else(|| PathError::ConcurrentModification(truncated(path))))
}

/// One pass of [`remove_contents`], which usually suffices. That reports what remains.
pub(crate) fn remove_once(top: BorrowedFd<'_>) {
    let _ = remove_entries(top, &mut 0);
}

struct Level {
    entries: Dir,
    /// Its name in the parent directory; `None` at the top.
    name: Option<CString>,
}

/// Runs one pass over the tree. `name_counter` is the counter for the names of moved directories.
fn remove_entries(top: BorrowedFd<'_>, name_counter: &mut u64) -> Result<Pass, Errno> {
    let mut pass = Pass::default();
    let entries = Dir::new(open_beneath(
        top,
        b".",
        READ_DIR_FLAGS,
        MountCrossing::OneMount,
    )?)?;
    let mut levels = vec![Level {
        entries,
        name: None,
    }];
    while let Some(level) = levels.last_mut() {
        match level.entries.read() {
            Some(Ok(entry)) => {
                let name = entry.file_name();
                if name != c"." && name != c".." {
                    pass.found += u64::from(level.name.is_none());
                    remove_entry(top, name.to_owned(), &mut levels, &mut pass, name_counter);
                }
            }
            Some(Err(_)) | None => {
                let finished = levels.pop().and_then(|level| level.name);
                if let (Some(name), Some(parent)) = (finished, levels.last()) {
                    let removed = parent.entries.fd();
                    let removed = removed.and_then(|dir| unlinkat(dir, &name, AtFlags::REMOVEDIR));
                    match removed {
                        Ok(()) | Err(Errno::NOENT) => {}
                        Err(errno) => pass.record_error(name.to_bytes(), errno),
                    }
                }
            }
        }
    }
    Ok(pass)
}

/// Removes an entry, or descends into it, or moves it to the top if it is too deep.
fn remove_entry(
    top: BorrowedFd<'_>,
    name: CString,
    levels: &mut Vec<Level>,
    pass: &mut Pass,
    name_counter: &mut u64,
) {
    let depth = levels.len();
    let Some(level) = levels.last() else { return };
    let result = level
        .entries
        .fd()
        .and_then(|dir| match unlinkat(dir, &name, AtFlags::empty()) {
            Err(Errno::ISDIR) if depth < REMOVE_LEVELS_MAX => {
                let subdir: OwnedFd = open_beneath(
                    dir,
                    name.to_bytes(),
                    READ_DIR_FLAGS,
                    MountCrossing::OneMount,
                )?;
                Dir::new(subdir).map(Some)
            }
            Err(Errno::ISDIR) => {
                move_up(dir, &name, top, name_counter)?;
                pass.moved_up += 1;
                Ok(None)
            }
            result => result.map(|()| None),
        });
    match result {
        Ok(Some(entries)) => levels.push(Level {
            entries,
            name: Some(name),
        }),
        Ok(None) | Err(Errno::NOENT) => {}
        Err(errno) => pass.record_error(name.to_bytes(), errno),
    }
}

/// Moves a directory to the top under an unused name.
fn move_up(
    dir: BorrowedFd<'_>,
    name: &CString,
    top: BorrowedFd<'_>,
    name_counter: &mut u64,
) -> Result<(), Errno> {
    for _ in 0..TEMPORARY_NAMES_MAX {
        *name_counter += 1;
        let new = format!(".removing-{name_counter}");
        match renameat_with(dir, name, top, &new, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => {}
            // NFS lacks the flag. A directory replaces only an empty one, which is to be removed.
            Err(Errno::INVAL) => match rustix::fs::renameat(dir, name, top, &new) {
                Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOTDIR) => {}
                result => return result,
            },
            result => return result,
        }
    }
    Err(Errno::EXIST)
}

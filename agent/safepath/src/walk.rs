//! Walks a directory tree iteratively, without leaving it, even while its owner modifies it.
//!
//! Each entry is opened with `O_PATH` below its directory, and examined and entered through that
//! descriptor, so a concurrent rename cannot exchange it. Memory depends on the depth, not on the
//! number of entries.

use std::os::fd::{AsFd, OwnedFd};

use nix::time::{ClockId, clock_gettime};
use rustix::fs::{AtFlags, Dir, DirEntry, FileType, Stat, fstat, statat};
use rustix::io::Errno;

use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::{PAGE_MAX, PATH_BYTES_MAX, SORTED_NAMES_MAX, WALK_DEPTH_MAX, WALK_ENTRIES_MAX};
use crate::name::truncated;
use crate::openat::{MountCrossing, O_PATH_FLAGS, READ_DIR_FLAGS, open_beneath};
use crate::skipped::{SkipReason, skip_reason};

/// An event of a tree walk.
#[derive(Clone, Copy)]
pub(crate) enum WalkEvent<'a> {
    /// An entry. If it is a directory, its entries follow.
    Entry(&'a WalkEntry<'a>),
    /// An entry that cannot be opened or read.
    Skipped(&'a [u8], SkipReason),
}

/// An entry of a tree walk.
pub(crate) struct WalkEntry<'a> {
    /// The path relative to the start of the walk.
    pub(crate) path: &'a [u8],
    /// Open with `O_PATH`.
    pub(crate) fd: OwnedFd,
    /// Its metadata.
    pub(crate) stat: Stat,
}

impl WalkEntry<'_> {
    pub(crate) fn kind(&self) -> Kind {
        Kind::of(&self.stat)
    }
}

struct Level {
    entries: Dir,
    /// Length of the path of this directory.
    path_bytes: usize,
    /// Entries that were read and not visited, the next one last.
    unvisited: Vec<Result<DirEntry, Errno>>,
}

impl Level {
    /// The next entry. Each `sorted` of them are in the order of their names.
    fn next(&mut self, sorted: usize) -> Option<Result<DirEntry, Errno>> {
        if self.unvisited.is_empty() {
            self.unvisited.extend(self.entries.by_ref().take(sorted));
            self.unvisited.sort_by(|one, other| match (one, other) {
                (Ok(one), Ok(other)) => other.file_name().cmp(one.file_name()),
                _ => one.is_ok().cmp(&other.is_ok()),
            });
        }
        self.unvisited.pop()
    }
}

/// Calls `visitor` for every entry below the directory `top`.
///
/// # Errors
/// The first error of `visitor`, which stops the walk, or [`PathError::TooMany`].
pub(crate) fn walk(
    top: OwnedFd,
    visitor: &mut dyn FnMut(WalkEvent<'_>) -> Result<(), PathError>,
) -> Result<(), PathError> {
    walk_sorting(top, |_| 1, None, visitor)
}

/// Like [`walk`], in the order of the names, except in very large directories.
pub(crate) fn walk_in_order(
    top: OwnedFd,
    visitor: &mut dyn FnMut(WalkEvent<'_>) -> Result<(), PathError>,
) -> Result<(), PathError> {
    let sorted_at = |depth: usize| (SORTED_NAMES_MAX / depth.pow(2)).max(PAGE_MAX);
    walk_sorting(top, sorted_at, None, visitor)
}

/// Like [`walk`], but a file or a link is opened and visited only if `count` returns false for its
/// metadata. Returns true if a directory was modified before its entries were read: renamed ones
/// may then be missing, or visited twice.
pub(crate) fn walk_counting(
    top: OwnedFd,
    count: &dyn Fn(&Stat) -> bool,
    visitor: &mut dyn FnMut(WalkEvent<'_>) -> Result<(), PathError>,
) -> Result<bool, PathError> {
    let mut counting = Counting {
        count,
        started: ctime_now(),
        is_modified: false,
    };
    walk_sorting(top, |_| 1, Some(&mut counting), visitor)?;
    Ok(counting.is_modified)
}

/// What [`walk_counting`] adds to a walk.
struct Counting<'a> {
    count: &'a dyn Fn(&Stat) -> bool,
    started: (i64, u64),
    is_modified: bool,
}

impl Counting<'_> {
    /// True if the entry needs no visit.
    fn count(&self, dir: &Dir, entry: &DirEntry) -> bool {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
        let examine = || statat(dir.fd()?, entry.file_name(), flags);
        matches!(entry.file_type(), FileType::RegularFile | FileType::Symlink)
            && examine().is_ok_and(|stat| Kind::of(&stat) != Kind::Directory && (self.count)(&stat))
    }
}

fn walk_sorting(
    top: OwnedFd,
    sorted_at: fn(usize) -> usize,
    mut counting: Option<&mut Counting<'_>>,
    visitor: &mut dyn FnMut(WalkEvent<'_>) -> Result<(), PathError>,
) -> Result<(), PathError> {
    let mut path = Vec::new();
    let mut levels = Vec::new();
    let mut count = 0;
    enter(top, &path, &mut levels, visitor)?;
    while let Some((level, parents)) = levels.split_last_mut() {
        path.truncate(level.path_bytes);
        match level.next(sorted_at(parents.len() + 1)) {
            None => {
                if let Some(counting) = &mut counting {
                    counting.is_modified |= is_modified(&level.entries, counting.started);
                }
                levels.pop();
            }
            Some(Err(errno)) => {
                visitor(WalkEvent::Skipped(&path, skip_reason(errno)))?;
                levels.pop();
            }
            Some(Ok(entry)) => {
                let name = entry.file_name().to_bytes();
                if name == b"." || name == b".." {
                    continue;
                }
                count += 1;
                if count > WALK_ENTRIES_MAX {
                    return Err(PathError::TooMany {
                        path: truncated(&path),
                        what: "entries",
                        limit: WALK_ENTRIES_MAX,
                    });
                }
                if (counting.iter()).any(|counting| counting.count(&level.entries, &entry)) {
                    continue;
                }
                if !path.is_empty() {
                    path.push(b'/');
                }
                path.extend_from_slice(name);
                visit_entry(name, &path, &mut levels, visitor)?;
            }
        }
    }
    Ok(())
}

/// Seconds and nanoseconds of the clock that the kernel uses for ctimes.
fn ctime_now() -> (i64, u64) {
    // Without a clock, every directory counts as modified.
    clock_gettime(ClockId::CLOCK_REALTIME_COARSE).map_or((0, 0), |now| {
        (now.tv_sec(), u64::try_from(now.tv_nsec()).unwrap_or(0))
    })
}

/// True if entries may have been renamed or removed. Users cannot set a ctime.
fn is_modified(dir: &Dir, since: (i64, u64)) -> bool {
    let stat = dir.fd().and_then(fstat);
    stat.map_or(true, |stat| (stat.st_ctime, stat.st_ctime_nsec) >= since)
}

/// Visits an entry of the innermost directory, and descends into it if it is a directory.
fn visit_entry(
    name: &[u8],
    path: &[u8],
    levels: &mut Vec<Level>,
    visitor: &mut dyn FnMut(WalkEvent<'_>) -> Result<(), PathError>,
) -> Result<(), PathError> {
    let Some(level) = levels.last() else {
        return Ok(());
    };
    let found = level.entries.fd().and_then(|dir| {
        let fd = open_beneath(dir, name, O_PATH_FLAGS, MountCrossing::OneMount)?;
        let stat = fstat(&fd)?;
        Ok(WalkEntry { path, fd, stat })
    });
    let found = match found {
        Ok(found) => found,
        Err(Errno::NOENT) => return Ok(()),
        Err(errno) => return visitor(WalkEvent::Skipped(path, skip_reason(errno))),
    };
    visitor(WalkEvent::Entry(&found))?;
    if found.kind() != Kind::Directory {
        return Ok(());
    }
    if levels.len() >= WALK_DEPTH_MAX || path.len() > PATH_BYTES_MAX {
        return visitor(WalkEvent::Skipped(path, SkipReason::TooDeep));
    }
    match open_beneath(
        found.fd.as_fd(),
        b".",
        READ_DIR_FLAGS,
        MountCrossing::OneMount,
    ) {
        Ok(subdir) => enter(subdir, path, levels, visitor),
        Err(errno) => visitor(WalkEvent::Skipped(path, skip_reason(errno))),
    }
}

fn enter(
    dir: OwnedFd,
    path: &[u8],
    levels: &mut Vec<Level>,
    visitor: &mut dyn FnMut(WalkEvent<'_>) -> Result<(), PathError>,
) -> Result<(), PathError> {
    match Dir::new(dir) {
        Ok(entries) => {
            let path_bytes = path.len();
            levels.push(Level {
                entries,
                path_bytes,
                unvisited: Vec::new(),
            });
            Ok(())
        }
        Err(errno) => visitor(WalkEvent::Skipped(path, skip_reason(errno))),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::path::Path;

    use super::*;

    fn walk_dir(dir: &Path, visitor: &mut dyn FnMut(&[u8])) -> bool {
        let top = File::open(dir).unwrap().into();
        let walked = walk_counting(top, &|_| false, &mut |event| {
            if let WalkEvent::Entry(found) = event {
                visitor(found.path);
            }
            Ok(())
        });
        walked.unwrap()
    }

    #[test]
    fn rename_during_the_walk_is_detected() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        assert!(!walk_dir(&source, &mut |_| {}), "nobody has modified it");

        let dir = tempfile::tempdir().unwrap();
        for name in ["a", "b"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        fs::write(dir.path().join("a/file"), "").unwrap();
        // Moves the file out of each directory that is about to be read.
        let mut visits = 0;
        let modified = walk_dir(dir.path(), &mut |path| {
            let (from, to) = match path {
                b"a" => ("a/file", "b/file"),
                b"b" => ("b/file", "a/file"),
                _ => {
                    visits += 1;
                    return;
                }
            };
            let _ = fs::rename(dir.path().join(from), dir.path().join(to));
        });
        assert!(modified);
        assert_eq!(visits, 0, "the file was hidden from the walk");
    }
}

//! Visits every entry of a tree that no user can access meanwhile, at any depth.
//!
//! Only one directory is open at a time: subdirectories are remembered by name, and `..` leads back
//! up. This requires that nobody renames directories, which is verified on the way up. For a tree
//! that its owner may change meanwhile, use [`walk`](crate::walk).

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{Dir, FileType, Mode, Stat, fstat, openat};
use rustix::io::Errno;

use crate::error::PathError;
use crate::limits::WALK_ENTRIES_MAX;
use crate::name::truncated;
use crate::openat::{MountCrossing, O_PATH_FLAGS, READ_DIR_FLAGS, map_errno, open_beneath};

/// Callback for an entry, which is open with `O_PATH`.
pub(crate) type Visit<'a> = dyn FnMut(BorrowedFd<'_>, &Stat) -> Result<(), Errno> + 'a;

/// A directory on the path from the top to the current one.
struct Level {
    /// Device and inode.
    id: (u64, u64),
    /// Start of its subdirectories in the list of pending names.
    names: usize,
}

/// Stack of directory names to visit, each terminated by a NUL byte.
#[derive(Default)]
struct Names(Vec<u8>);

impl Names {
    fn push(&mut self, name: &[u8]) {
        self.0.extend_from_slice(name);
        self.0.push(0);
    }

    /// Removes the last name after position `begin`.
    fn pop(&mut self, begin: usize) -> Option<Vec<u8>> {
        self.0[begin..].last()?;
        self.0.pop();
        let before = self.0[begin..].iter().rposition(|byte| *byte == 0);
        Some(self.0.split_off(before.map_or(begin, |at| begin + at + 1)))
    }
}

/// Visits every entry below the directory `top`, but not the directory itself.
///
/// # Errors
/// The first error stops the traversal. [`PathError::ConcurrentModification`] if a directory was
/// renamed meanwhile, [`PathError::TooMany`] above [`WALK_ENTRIES_MAX`] entries.
pub(crate) fn visit(top: OwnedFd, visitor: &mut Visit<'_>) -> Result<(), PathError> {
    let (mut dir, mut count) = (top, 0);
    let (mut names, mut levels) = (Names::default(), Vec::new());
    let failed = |name: &[u8], errno| map_errno("visit", name, errno, MountCrossing::OneMount);
    loop {
        levels.push(Level {
            id: id(&dir).map_err(|errno| failed(b".", errno))?,
            names: names.0.len(),
        });
        visit_entries(&dir, &mut names, &mut count, visitor)?;
        // Descends into the next pending directory, going up as far as necessary.
        dir = loop {
            let Some(level) = levels.last() else {
                return Ok(());
            };
            if let Some(name) = names.pop(level.names) {
                let next =
                    open_beneath(dir.as_fd(), &name, READ_DIR_FLAGS, MountCrossing::OneMount);
                break next.map_err(|errno| failed(&name, errno))?;
            }
            levels.pop();
            let Some(above) = levels.last() else {
                return Ok(());
            };
            dir = openat(&dir, "..", READ_DIR_FLAGS, Mode::empty())
                .map_err(|errno| failed(b"..", errno))?;
            if id(&dir).map_err(|errno| failed(b"..", errno))? != above.id {
                return Err(PathError::ConcurrentModification(truncated(b".")));
            }
        };
    }
}

/// Visits the entries of one directory, and adds its subdirectories to `names`.
fn visit_entries(
    dir: &OwnedFd,
    names: &mut Names,
    count: &mut u64,
    visitor: &mut Visit<'_>,
) -> Result<(), PathError> {
    let failed = |name: &[u8], errno| map_errno("visit", name, errno, MountCrossing::OneMount);
    for entry in Dir::read_from(dir).map_err(|errno| failed(b".", errno))? {
        let entry = entry.map_err(|errno| failed(b".", errno))?;
        let name = entry.file_name().to_bytes();
        if name == b"." || name == b".." {
            continue;
        }
        *count += 1;
        if *count > WALK_ENTRIES_MAX {
            return Err(PathError::TooMany {
                path: truncated(name),
                what: "entries",
                limit: WALK_ENTRIES_MAX,
            });
        }
        let fd = open_beneath(dir.as_fd(), name, O_PATH_FLAGS, MountCrossing::OneMount);
        let fd = fd.map_err(|errno| failed(name, errno))?;
        let stat = fstat(&fd).map_err(|errno| failed(name, errno))?;
        visitor(fd.as_fd(), &stat).map_err(|errno| failed(name, errno))?;
        if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
            names.push(name);
        }
    }
    Ok(())
}

fn id(dir: &OwnedFd) -> Result<(u64, u64), Errno> {
    let stat = fstat(dir)?;
    Ok((stat.st_dev, stat.st_ino))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_popped_per_level() {
        let mut names = Names::default();
        names.push(b"a");
        names.push(b"bc");
        let begin = names.0.len();
        assert_eq!(names.pop(begin), None);
        names.push(b"def");
        assert_eq!(names.pop(begin).as_deref(), Some(&b"def"[..]));
        assert_eq!(names.pop(begin), None);
        assert_eq!(names.pop(0).as_deref(), Some(&b"bc"[..]));
        assert_eq!(names.pop(0).as_deref(), Some(&b"a"[..]));
        assert_eq!(names.pop(0), None);
    }
}

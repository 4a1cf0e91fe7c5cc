//! Lists a directory in pages.
//!
//! Pages are sorted by the bytes of the names and continue after a name. So they are consistent
//! even if the directory changes in between, and memory is limited to one page.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use rustix::fs::{AtFlags, Dir, readlinkat, statat};
use rustix::io::Errno;

use super::{MOUNT_CROSSING, Root};
use crate::entry::Entry;
use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::{PAGE_MAX, SCAN_MAX};
use crate::name::RelativePath;
use crate::openat::{O_PATH_FLAGS, READ_DIR_FLAGS, map_errno, open_beneath, open_with_error};

/// One page of a directory listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// The entries, sorted by the bytes of their names.
    pub entries: Vec<Entry>,
    /// True if there are more entries. Continue after the last name.
    pub more: bool,
}

impl Root {
    /// The metadata of a path, without its name and target.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()).
    pub fn metadata(&self, path: &Path) -> Result<Entry, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            let fd = open_with_error(self.fd(), path, O_PATH_FLAGS, self.crossing)?;
            let failed = |errno| map_errno("open", path.bytes(), errno, MOUNT_CROSSING);
            let stat = rustix::fs::fstat(&fd).map_err(failed)?;
            let mut target = None;
            if Kind::of(&stat) == Kind::Link {
                let text = readlinkat(&fd, "", Vec::new()).ok();
                target = text.map(|text| OsString::from_vec(text.into_bytes()));
            }
            Ok(Entry::new(OsString::new(), &stat, target))
        })
    }

    /// True if the path is known not to exist.
    pub fn lacks(&self, path: &Path) -> bool {
        let found = self.as_user(|| {
            let path = RelativePath::parse(path.as_os_str().as_bytes())?;
            Ok(open_beneath(self.fd(), path.lookup(), O_PATH_FLAGS, self.crossing).map(drop))
        });
        matches!(found, Ok(Err(Errno::NOENT)))
    }

    /// Fails unless the user may open a directory to list it.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()).
    pub fn check_directory(&self, path: &Path) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| open_with_error(self.fd(), path, READ_DIR_FLAGS, self.crossing).map(drop))
    }

    /// Lists entries whose names are greater than `after`, with the user's permissions: at most
    /// `limit`, and at most [`PAGE_MAX`]. Symbolic links are listed, not followed.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); [`PathError::TooMany`] above
    /// [`SCAN_MAX`] entries.
    pub fn list(
        &self,
        path: &Path,
        after: Option<&OsStr>,
        limit: usize,
    ) -> Result<Page, PathError> {
        self.list_many(path, after, limit.min(PAGE_MAX))
    }

    /// Like [`Root::list`], for a caller that limits the memory itself.
    ///
    /// # Errors
    /// As [`Root::list`].
    pub fn list_many(
        &self,
        path: &Path,
        after: Option<&OsStr>,
        limit: usize,
    ) -> Result<Page, PathError> {
        self.as_user(|| Ok(self.open_page(path, after, limit)?.0))
    }

    /// Like [`Root::list_many`], with the permission bits of the directory itself.
    ///
    /// # Errors
    /// As [`Root::list`].
    pub fn list_with_mode(
        &self,
        path: &Path,
        after: Option<&OsStr>,
        limit: usize,
    ) -> Result<(Page, u32), PathError> {
        self.as_user(|| {
            let (page, dir) = self.open_page(path, after, limit)?;
            let path = path.as_os_str().as_bytes();
            let failed = |errno| map_errno("list", path, errno, MOUNT_CROSSING);
            Ok((page, dir.stat().map_err(failed)?.st_mode & 0o777))
        })
    }

    fn open_page(
        &self,
        path: &Path,
        after: Option<&OsStr>,
        limit: usize,
    ) -> Result<(Page, Dir), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        let dir = open_with_error(self.fd(), path, READ_DIR_FLAGS, self.crossing)?;
        let mut dir = Dir::new(dir)
            .map_err(|errno| map_errno("list", path.bytes(), errno, MOUNT_CROSSING))?;
        let after = after.map(OsStr::as_bytes);
        let page = read_page(&mut dir, path, after, limit.clamp(1, SCAN_MAX))?;
        Ok((page, dir))
    }
}

fn read_page(
    dir: &mut Dir,
    path: RelativePath<'_>,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Page, PathError> {
    let failed = |errno| map_errno("list", path.bytes(), errno, MOUNT_CROSSING);
    // Keeps one name more than the limit, to detect a next page.
    let mut names: BTreeSet<Vec<u8>> = BTreeSet::new();
    let mut scanned = 0;
    while let Some(entry) = dir.read() {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name().to_bytes();
        scanned += 1;
        if scanned > SCAN_MAX {
            return Err(PathError::TooMany {
                path: path.truncated(),
                what: "entries",
                limit: SCAN_MAX as u64,
            });
        }
        if name == b"." || name == b".." || after.is_some_and(|after| name <= after) {
            continue;
        }
        if names.len() <= limit || names.last().is_some_and(|last| name < last.as_slice()) {
            names.insert(name.to_vec());
        }
        if names.len() > limit + 1 {
            names.pop_last();
        }
    }
    let more = names.len() > limit;
    let dir = dir.fd().map_err(failed)?;
    let mut entries = Vec::with_capacity(names.len().min(limit));
    for name in names.into_iter().take(limit) {
        entries.extend(read_entry(dir.as_fd(), name).map_err(failed)?);
    }
    Ok(Page { entries, more })
}

/// Reads the metadata of an entry. `None` if it no longer exists.
fn read_entry(dir: BorrowedFd<'_>, name: Vec<u8>) -> Result<Option<Entry>, Errno> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
    let stat = match statat(dir, &name, flags) {
        Ok(stat) => stat,
        Err(Errno::NOENT) => return Ok(None),
        Err(errno) => return Err(errno),
    };
    let target = match Kind::of(&stat) {
        Kind::Link => match readlinkat(dir, &name, Vec::new()) {
            Ok(target) => Some(OsString::from_vec(target.into_bytes())),
            Err(Errno::NOENT | Errno::INVAL) => return Ok(None),
            Err(errno) => return Err(errno),
        },
        Kind::File | Kind::Directory | Kind::Other => None,
    };
    let name = OsString::from_vec(name);
    Ok(Some(Entry::new(name, &stat, target)))
}

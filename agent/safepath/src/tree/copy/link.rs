//! Copies whose large files are hard links, and the stubs that hide their number of links.
//!
//! A stub has the name and the metadata of a file, and takes no space. Above that file in an
//! [`Overlay::of_stubs`](crate::Overlay::of_stubs), it has its content too. Anywhere else it reads
//! as zeros.

use std::fs::File;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, Stat, XattrFlags};
use rustix::fs::{fchmod, fgetxattr, fsetxattr, fstat, ftruncate, futimens, linkat, openat};
use rustix::io::Errno;

use super::attributes::{MODE_MASK, times};
use super::{CopiedDir, CopyOptions, Method, READ_FLAGS, Root, Target, copy_contents, error_of};
use crate::entry::size;
use crate::error::PathError;
use crate::ids::Credentials;
use crate::kind::Kind;
use crate::limits::LINKED_BYTES_MIN;
use crate::openat::reopen;
use crate::walk::{WalkEntry, WalkEvent, walk};

/// Tells an overlay that the content of a file is in a lower layer.
const METACOPY: &str = "trusted.overlay.metacopy";
/// Marks a complete tree of stubs. A copy that has lost the attributes of the stubs lacks it too.
const COMPLETE: &str = "trusted.godocker.stubs";

impl Root {
    /// Like [`Root::copy_from`], but makes hard links to large files where it can. Nobody may write
    /// into the files of either tree afterwards; they can be replaced.
    ///
    /// # Errors
    /// As [`Root::copy_from`].
    pub fn link_from(
        &self,
        source: &Root,
        from: &Path,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.copy_by(Method::Link(&self.ids), source, from, to, options)
    }

    /// True if a file has another name, here or elsewhere. Uses the daemon's permissions.
    ///
    /// # Errors
    /// As [`Root::usage`].
    pub fn has_hard_links(&self) -> Result<bool, PathError> {
        let mut has_links = false;
        walk(self.entries()?, &mut |event| {
            if let WalkEvent::Entry(entry) = event {
                has_links |= needs_stub(entry);
            }
            Ok(())
        })?;
        Ok(has_links)
    }

    /// Fills this empty tree with the directories of `source`, and a stub for each of its files
    /// that has another name. Needs root.
    ///
    /// # Errors
    /// As [`Root::copy_from`].
    pub fn create_stubs(&self, source: &Root) -> Result<(), PathError> {
        let failed = error_of("write", b".");
        let mut options = CopyOptions {
            temporary_name: "",
            is_durable: false,
            makes_holes: true,
            opens_to_group: false,
            reserve: &mut |_| Ok(()),
        };
        let fd = source.entries()?;
        let stat = fstat(&fd).map_err(failed)?;
        let from = WalkEntry {
            path: b".",
            fd,
            stat,
        };
        let top = CopiedDir {
            dir: self.entries()?,
            source: None,
        };
        self.as_user(|| copy_contents(&from, top, &mut options, Method::Stub))?;
        walk(self.entries()?, &mut |event| match event {
            WalkEvent::Entry(entry) if entry.kind() == Kind::File => {
                let stub = reopen(entry.fd.as_fd(), READ_FLAGS).map_err(failed)?;
                fsetxattr(stub, METACOPY, b"", XattrFlags::empty()).map_err(failed)
            }
            WalkEvent::Entry(_) => Ok(()),
            WalkEvent::Skipped(..) => Err(failed(Errno::IO)),
        })?;
        fsetxattr(self.entries()?, COMPLETE, b"", XattrFlags::empty()).map_err(failed)
    }

    /// True if [`Root::create_stubs`] has filled this directory.
    pub fn has_stubs(dir: &Path) -> bool {
        File::open(dir).is_ok_and(|dir| fgetxattr(dir, COMPLETE, &mut [0_u8; 0][..]).is_ok())
    }
}

impl Target<'_> {
    /// Returns false if the file must be copied instead.
    pub(super) fn link(&self, entry: &WalkEntry<'_>, user: &Credentials) -> bool {
        if entry.kind() != Kind::File || !is_as_its_copy(&entry.stat, user) {
            return false;
        }
        // The user must be allowed to read it, as for a copy.
        let Ok(file) = reopen(entry.fd.as_fd(), READ_FLAGS) else {
            return false;
        };
        let path = format!("/proc/thread-self/fd/{}", file.as_raw_fd());
        linkat(CWD, path, &self.dir, self.name, AtFlags::SYMLINK_FOLLOW).is_ok()
    }

    /// Needs no temporary name, which a file of the tree could have: nobody reads it yet.
    pub(super) fn write_stub(&self, source: &Stat) -> Result<(), PathError> {
        let failed = error_of("write", self.path.bytes());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let stub = openat(&self.dir, self.name, flags, Mode::empty()).map_err(failed)?;
        ftruncate(&stub, size(source)).map_err(failed)?;
        fchmod(&stub, Mode::from(source.st_mode & MODE_MASK)).map_err(failed)?;
        futimens(&stub, &times(source)).map_err(failed)
    }
}

pub(super) fn needs_stub(entry: &WalkEntry<'_>) -> bool {
    entry.kind() == Kind::File && entry.stat.st_nlink > 1
}

/// True for a large file that has the owner and the permissions that its copy would have.
fn is_as_its_copy(stat: &Stat, user: &Credentials) -> bool {
    size(stat) >= LINKED_BYTES_MIN
        && stat.st_uid == user.uid()
        && stat.st_gid == user.gid()
        && stat.st_mode & 0o7777 & !MODE_MASK == 0
}

//! Makes files durable, each with its own sync.
//!
//! `syncfs` is no substitute on a volume. It reports the errors of other writers, misses an error
//! that another call has reported, and does not reach the servers of SMB and FUSE.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Mutex, PoisonError};

use rustix::fs::{OFlags, fsync};
use rustix::io::{Errno, fcntl_dupfd_cloexec};

use super::{MOUNT_CROSSING, Root};
use crate::error::PathError;
use crate::kind::Kind;
use crate::openat::{READ_DIR_FLAGS, map_errno, open_beneath, reopen};
use crate::overlap::{BATCH_FILES_MAX, overlap};
use crate::skipped::SkipReason;
use crate::walk::{WalkEvent, walk};

/// With more entries, one sync of the node's own disk is faster, although it waits for other
/// writers.
const SINGLE_SYNCS_MAX: usize = 64;

/// Files and directories that stay open until they are synced together.
#[derive(Default)]
#[must_use = "nothing is durable before `finish`"]
pub struct PendingSyncs {
    open: Vec<Unsynced>,
}

struct Unsynced {
    /// Not opened with `O_PATH`. The thread that syncs it takes it, since a close may wait too.
    file: Mutex<Option<File>>,
    kind: Kind,
    path: Vec<u8>,
}

impl PendingSyncs {
    /// Makes all that was added durable. A file server needs a thread of the user for that.
    ///
    /// # Errors
    /// If the disk or the server has not taken something.
    pub fn finish(mut self) -> Result<(), PathError> {
        self.sync()
    }

    /// Takes over what another thread has collected.
    ///
    /// # Errors
    /// As [`PendingSyncs::finish`], because a full batch is synced at once.
    pub fn append(&mut self, mut other: PendingSyncs) -> Result<(), PathError> {
        self.open.append(&mut other.open);
        self.sync_full_batch()
    }

    pub(super) fn add(&mut self, file: File, kind: Kind, path: &[u8]) -> Result<(), PathError> {
        self.open.push(Unsynced {
            file: Mutex::new(Some(file)),
            kind,
            path: path.into(),
        });
        self.sync_full_batch()
    }

    fn sync_full_batch(&mut self) -> Result<(), PathError> {
        if self.open.len() < BATCH_FILES_MAX {
            return Ok(());
        }
        self.sync()
    }

    fn sync(&mut self) -> Result<(), PathError> {
        let results = overlap(&std::mem::take(&mut self.open), |_, unsynced| {
            let synced = unsynced.sync_and_close();
            synced.map_err(|errno| map_errno("write", &unsynced.path, errno, MOUNT_CROSSING))
        });
        results.into_iter().collect()
    }
}

impl Unsynced {
    fn sync_and_close(&self) -> Result<(), Errno> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let file = file.take().ok_or(Errno::BADF)?;
        match fsync(&file) {
            // As in `sync_directory`.
            Err(Errno::ACCESS | Errno::INVAL) if self.kind == Kind::Directory => Ok(()),
            synced => synced.and_then(|()| close(file.into())),
        }
    }
}

impl Root {
    /// Makes all below a directory on the node's own disk durable, with the daemon's permissions.
    /// Returns false if the caller must sync the file system instead.
    ///
    /// # Errors
    /// If the disk has not taken something.
    pub fn sync_singly(&self) -> Result<bool, PathError> {
        let mut files = vec![self.entries()?];
        let walked = walk(self.entries()?, &mut |event| {
            let opened = match event {
                WalkEvent::Entry(found) if matches!(found.kind(), Kind::Link | Kind::Other) => {
                    return Ok(());
                }
                WalkEvent::Entry(found) if files.len() < SINGLE_SYNCS_MAX => {
                    open_for_sync(found.fd.as_fd()).ok()
                }
                WalkEvent::Entry(_) | WalkEvent::Skipped(..) => None,
            };
            files.push(opened.ok_or(PathError::Denied(String::new(), None))?.into());
            Ok(())
        });
        if walked.is_err() {
            return Ok(false);
        }
        let synced = files.iter().rev().try_for_each(fsync).map(|()| true);
        synced.map_err(|errno| map_errno("sync", b".", errno, MOUNT_CROSSING))
    }

    /// Makes all below a directory on any file system durable, with the daemon's permissions.
    /// Leaves out what the daemon may not open, and so cannot deliver either.
    ///
    /// # Errors
    /// If the disk or the server has not taken something.
    pub fn sync_each(&self) -> Result<(), PathError> {
        let mut syncs = PendingSyncs::default();
        syncs.add(self.entries()?.into(), Kind::Directory, b".")?;
        walk(self.entries()?, &mut |event| match event {
            WalkEvent::Entry(found) if matches!(found.kind(), Kind::File | Kind::Directory) => {
                match open_for_sync(found.fd.as_fd()) {
                    Ok(file) => syncs.add(file, found.kind(), found.path),
                    Err(Errno::ACCESS) => Ok(()),
                    Err(errno) => Err(map_errno("sync", found.path, errno, MOUNT_CROSSING)),
                }
            }
            WalkEvent::Skipped(path, SkipReason::Unreadable) => {
                Err(map_errno("sync", path, Errno::IO, MOUNT_CROSSING))
            }
            WalkEvent::Entry(_) | WalkEvent::Skipped(..) => Ok(()),
        })?;
        syncs.finish()
    }
}

/// Makes the content of a file durable. Some servers report an error only when it is closed.
pub(super) fn sync_file(file: &File) -> Result<(), Errno> {
    fsync(file)?;
    check_close(file)
}

/// Network file systems report errors of writes when any descriptor of a file is closed.
pub(super) fn check_close(file: &File) -> Result<(), Errno> {
    close(fcntl_dupfd_cloexec(file, 0)?)
}

pub(super) fn close(file: OwnedFd) -> Result<(), Errno> {
    nix::unistd::close(file).map_err(|errno| Errno::from_raw_os_error(errno as i32))
}

/// Makes the names in a directory durable, unless the user may write to it but not read it.
pub(super) fn sync_directory(dir: BorrowedFd<'_>) -> Result<(), Errno> {
    match open_beneath(dir, b".", READ_DIR_FLAGS, MOUNT_CROSSING).and_then(fsync) {
        // Some network file systems cannot sync directories.
        Err(Errno::ACCESS | Errno::INVAL) => Ok(()),
        synced => synced,
    }
}

/// The user could block a plain open with a lease.
fn open_for_sync(found: BorrowedFd<'_>) -> Result<File, Errno> {
    reopen(found, OFlags::RDONLY | OFlags::NONBLOCK)
}

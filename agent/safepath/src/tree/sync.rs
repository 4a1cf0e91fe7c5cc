//! Writes a tree to its disk.

use std::os::fd::AsFd;

use rustix::fs::{OFlags, fsync};

use super::{MOUNT_CROSSING, Root};
use crate::error::PathError;
use crate::kind::Kind;
use crate::openat::{map_errno, reopen};
use crate::walk::{WalkEvent, walk};

/// With more entries, one sync of the file system is faster, although it waits for other writers.
const SINGLE_SYNCS_MAX: usize = 64;

impl Root {
    /// Makes all below the directory durable, with the daemon's permissions. Returns false if the
    /// caller must sync the file system instead.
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
                // The user could block a plain open with a lease.
                WalkEvent::Entry(found) if files.len() < SINGLE_SYNCS_MAX => {
                    reopen(found.fd.as_fd(), OFlags::RDONLY | OFlags::NONBLOCK).ok()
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
}

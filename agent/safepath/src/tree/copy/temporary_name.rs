//! The name that a file or a link has until it is complete.

use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{AtFlags, unlinkat};
use rustix::io::Errno;

use super::Target;

/// An entry that is removed with this value, unless it has got its final name.
pub(super) struct TemporaryName<'a> {
    dir: BorrowedFd<'a>,
    name: &'a str,
}

impl<'a> TemporaryName<'a> {
    /// Lets `create` make the entry, in place of one that an earlier try has left.
    pub(super) fn create<T>(
        target: &'a Target<'_>,
        name: &'a str,
        create: impl Fn(&str) -> Result<T, Errno>,
    ) -> Result<(TemporaryName<'a>, T), Errno> {
        let dir = target.dir.as_fd();
        let temporary = TemporaryName { dir, name };
        let created = match create(name) {
            Err(Errno::EXIST) => {
                temporary.remove();
                create(name)
            }
            created => created,
        };
        Ok((temporary, created?))
    }

    pub(super) fn rename(self, target: &Target<'_>) -> Result<(), Errno> {
        target.take_name(self.name)?;
        std::mem::forget(self);
        Ok(())
    }

    fn remove(&self) {
        // If it cannot be removed, creating it fails.
        let _ = unlinkat(self.dir, self.name, AtFlags::empty());
    }
}

impl Drop for TemporaryName<'_> {
    fn drop(&mut self) {
        self.remove();
    }
}

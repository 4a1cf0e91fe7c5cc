//! Temporary files for what a node sends to the heads.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// A file without a name, which takes bytes until the disk is short of space.
pub(super) struct Spool {
    pub(super) file: File,
    min_free: u64,
}

impl Spool {
    pub(super) fn create(dir: &Path, min_free: u64) -> io::Result<Spool> {
        create_private(dir)?;
        Ok(Spool {
            file: tempfile::tempfile_in(dir)?,
            min_free,
        })
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        check_space(&self.file, self.min_free)?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Uses a descriptor, because the thread of a user cannot reach the cache by its path.
pub(super) fn check_space(file: &File, min_free: u64) -> io::Result<()> {
    let disk = nix::sys::statvfs::fstatvfs(file)?;
    if disk.blocks_available().saturating_mul(disk.fragment_size()) < min_free {
        return Err(io::Error::other("it does not fit on the disk of the node"));
    }
    Ok(())
}

pub(super) fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

//! Measures the space on file systems, for the reports to the heads. All functions block.

use std::path::Path;

use nix::sys::statvfs::statvfs;
use transport::message::DiskSpace;

use super::attempt_dirs::AttemptDirs;

/// The space on the file system of a directory. `None` if it is unknown.
pub(crate) fn disk_space(dir: &Path) -> Option<DiskSpace> {
    // The dot makes an automounter mount it. A file server may deny root the dot.
    let stat = statvfs(&dir.join(".")).or_else(|_| statvfs(dir)).ok()?;
    let space = DiskSpace {
        size_bytes: stat.blocks().saturating_mul(stat.fragment_size()),
        available_bytes: stat.blocks_available().saturating_mul(stat.fragment_size()),
    };
    (space.size_bytes > 0).then_some(space)
}

impl AttemptDirs {
    /// The space on the node's own disk or on the shared storage, whichever has less available.
    pub(crate) fn disk_space(&self) -> Option<DiskSpace> {
        // A node that has run no job may lack the directory.
        let own = self.attempts.ancestors().find_map(disk_space);
        let both = own.into_iter().chain(disk_space(self.new_dirs()));
        both.min_by_key(|space| space.available_bytes)
    }
}

//! Entries that an operation on a whole tree skipped, and why.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

pub use packer::SkipReason;
use rustix::io::Errno;

use crate::limits::SKIPPED_ENTRIES_MAX;
use crate::name::escape;

pub(crate) fn skip_reason(errno: Errno) -> SkipReason {
    match errno {
        Errno::ACCESS | Errno::PERM => SkipReason::Denied,
        Errno::XDEV => SkipReason::OtherFileSystem,
        Errno::LOOP | Errno::NOTDIR | Errno::NOENT => SkipReason::Changed,
        _ => SkipReason::Unreadable,
    }
}

/// An entry that was skipped or is incomplete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SkippedEntry {
    /// Its path as raw bytes.
    pub path: OsString,
    /// The reason.
    pub reason: SkipReason,
}

impl SkippedEntry {
    /// The path in readable form; see [`escape`].
    pub fn display(&self) -> String {
        escape(self.path.as_bytes())
    }
}

/// All skipped entries: the first [`SKIPPED_ENTRIES_MAX`] by name, the others only counted.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SkippedEntries {
    /// The first entries.
    pub listed: Vec<SkippedEntry>,
    /// Number of all skipped entries, listed or not.
    pub count: u64,
}

impl SkippedEntries {
    pub(crate) fn add(&mut self, path: &[u8], reason: SkipReason) {
        self.count += 1;
        if self.listed.len() < SKIPPED_ENTRIES_MAX {
            let path = OsString::from_vec(path.to_vec());
            self.listed.push(SkippedEntry { path, reason });
        }
    }

    /// The list as text for users, one line per entry: path, colon, reason.
    pub(crate) fn text(&self) -> String {
        let line = |entry: &SkippedEntry| format!("{}: {}", entry.display(), entry.reason);
        packer::left_out_text(&Vec::from_iter(self.listed.iter().map(line)), self.count)
    }
}

//! A summary of the names, sizes and times in a tree of files, which heads and nodes compute alike.

use serde::{Deserialize, Serialize};

use super::digest::Digest;

/// What each entry counts besides its content.
const ENTRY_BYTES: u64 = 4 << 10;

/// Equal for two copies of a tree, in whatever order their entries were added.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TreeSummary {
    /// The sum of the digests of its entries.
    pub checksum: u128,
    /// The space that a copy needs at most.
    pub bytes: u64,
}

/// What counts of an entry.
#[derive(Clone, Copy)]
pub enum TreeEntry<'a> {
    /// A regular file.
    File {
        /// Its size.
        size: u64,
        /// When it was modified, in milliseconds since 1970.
        modified_ms: u64,
    },
    /// A directory.
    Directory,
    /// A symbolic link with this target.
    Link(&'a [u8]),
}

impl TreeSummary {
    /// Adds an entry by its path below the top. `sha256` is that of the caller's platform.
    pub fn add(&mut self, path: &[u8], entry: TreeEntry<'_>, sha256: impl Fn(&[u8]) -> Digest) {
        let mut text = [path, b"\0"].concat();
        match entry {
            TreeEntry::File { size, modified_ms } => {
                text.push(b'f');
                text.extend(size.to_le_bytes());
                text.extend(modified_ms.to_le_bytes());
                self.bytes = self.bytes.saturating_add(size);
            }
            TreeEntry::Directory => text.push(b'd'),
            TreeEntry::Link(target) => {
                text.push(b'l');
                text.extend(target);
            }
        }
        let digest = sha256(&text).0.first_chunk().copied().unwrap_or_default();
        self.checksum = self.checksum.wrapping_add(u128::from_le_bytes(digest));
        self.bytes = self.bytes.saturating_add(ENTRY_BYTES);
    }
}

//! What a node says of a path on a volume, so that a study notices a change without reading it.

use alloc::string::String;
use serde::{Deserialize, Serialize};

/// A file, or a folder with all that is below it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fingerprint {
    /// It does not exist.
    Missing,
    /// It exists.
    Found {
        /// The first half is of all names, of the size and the time of each file, and of the
        /// targets of links. The second is of the inodes of the files, or zero if none lasts.
        digest: [u8; 16],
        /// The newest change of a file or folder in any way, in nanoseconds of its own clock.
        changed_at: i64,
        /// The same for the folders above it, or a later time.
        folders_changed_at: i64,
        /// True for a folder that is not empty.
        has_entries: bool,
        /// A link in the folder that may lead out of it.
        outward_link: Option<String>,
    },
    /// It cannot be examined, for this reason.
    Unreadable(String),
}

/// Stands for the digests of all paths that one task reads on volumes, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InputsDigest([u8; 16]);

impl InputsDigest {
    /// With the digest of one more path.
    #[must_use]
    pub fn then(self, digest: [u8; 16]) -> InputsDigest {
        let earlier = u128::from_be_bytes(self.0).wrapping_mul(31);
        InputsDigest(
            earlier
                .wrapping_add(u128::from_be_bytes(digest))
                .to_be_bytes(),
        )
    }
}

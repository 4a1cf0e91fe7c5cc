//! What a node says of a path on a volume, so that a study notices each change (ADR 73).

use alloc::string::String;
use alloc::vec::Vec;

pub use primitives::fingerprint::{Detail, digest};
use serde::{Deserialize, Serialize};

/// A path on a volume that a head asks about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AskedPath {
    /// Within its volume.
    pub path: String,
    /// True if tasks write it. Its content is then not read.
    pub is_output: bool,
}

/// The answer of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fingerprints {
    /// One for each path.
    pub paths: Vec<Fingerprint>,
    /// False if one of their file systems may not record each write and each new name of a file.
    pub has_stamps: bool,
}

/// A file, or a folder with all that is below it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fingerprint {
    /// It does not exist.
    Missing,
    /// It exists.
    Found {
        /// See [`digest`].
        digest: [u8; 16],
        /// The newest change of a file or folder in any way, in nanoseconds of its own clock.
        changed_at: i64,
        /// The same for the folders above it, or a later time.
        folders_changed_at: i64,
        /// For an output: a hash of the path and the inode of the folder that has it.
        folder: Option<u64>,
        /// True for a folder that is not empty.
        has_entries: bool,
        /// A link in the folder that may lead out of it.
        outward_link: Option<String>,
    },
    /// It cannot be examined, for this reason.
    Unreadable(String),
}

/// Marks an output by the `folder` of its fingerprint. Other volumes can have the same inode.
pub fn mark_of_folder(volume: &str, folder: u64) -> u64 {
    mix(volume, folder)
}

/// Marks the output at `VOLUME/PATH` by the names, sizes and times of its files.
pub fn mark_of_times(path: &str, digest: [u8; 16]) -> u64 {
    mix(path.trim_end_matches('/'), Detail::Times.shorten(digest))
}

fn mix(text: &str, number: u64) -> u64 {
    let with_byte = |all: u64, byte| all.wrapping_mul(31).wrapping_add(u64::from(byte));
    text.bytes().fold(number, with_byte)
}

/// Stands for the digests of all paths that one task reads on volumes, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InputsDigest([u8; 16]);

/// What a task would record if it ran now.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpectedInputs {
    digest: InputsDigest,
    detail: Detail,
}

impl InputsDigest {
    /// With the digest of one more path. No [`Detail`] affects the bits of those before it.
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

impl ExpectedInputs {
    /// With one more path, of which all nodes see this much alike.
    #[must_use]
    pub fn then(self, digest: [u8; 16], detail: Detail) -> ExpectedInputs {
        ExpectedInputs {
            digest: self.digest.then(digest),
            detail: self.detail.min(detail),
        }
    }

    /// True if a task has recorded these inputs.
    pub fn matches(self, recorded: InputsDigest) -> bool {
        self.detail.is_equal(self.digest.0, recorded.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_details_that_all_paths_have_are_compared() {
        let first = digest(u64::MAX, u64::MAX, Some(u64::MAX));
        let recorded = InputsDigest::default().then(first);
        let recorded = recorded.then(digest(1, 2, Some(4)));
        let matches = |second, detail| {
            let expected = ExpectedInputs::default().then(first, Detail::Stamps);
            expected.then(second, detail).matches(recorded)
        };
        assert!(matches(digest(1, 2, Some(4)), Detail::Stamps));
        assert!(!matches(digest(1, 2, Some(8)), Detail::Stamps));
        assert!(matches(digest(1, 2, None), Detail::Times));
        assert!(!matches(digest(1, 9, None), Detail::Times));
        assert!(matches(digest(1, 9, None), Detail::Content));
        assert!(!matches(digest(9, 2, None), Detail::Content));
    }
}

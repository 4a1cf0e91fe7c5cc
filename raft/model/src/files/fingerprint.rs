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
        /// Of all names, of the size and the time of each file, and of the targets of links.
        digest: [u8; 16],
        /// The newest change of a file or folder in any way, in nanoseconds of its own clock.
        changed_at: i64,
        /// A link in the folder that may lead out of it.
        outward_link: Option<String>,
    },
    /// It cannot be examined, for this reason.
    Unreadable(String),
}

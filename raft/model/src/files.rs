//! The files of jobs: inputs and outputs, mounts, results, and the space that they use.

pub mod census;
pub mod checkpoint;
pub(crate) mod digest;
pub mod disk_usage;
pub mod fingerprint;
pub mod image_pin;
pub mod kept;
pub mod lineage;
pub mod mount;
pub mod need;
pub mod published;
pub mod record;
pub mod repetition;
pub mod results;
pub mod share;
pub mod staging;
pub mod stored_image;
pub mod tree_summary;
pub mod upload;
mod volume_nesting;
pub(crate) mod volume_nodes;
pub mod volume_view;

use alloc::string::String;

use primitives::FileKind;
use serde::{Deserialize, Serialize};

/// An entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileEntry {
    /// The name.
    pub name: String,
    /// The file type.
    pub kind: FileKind,
    /// Size in bytes.
    pub size: u64,
    /// Modification time, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Permission bits.
    pub mode: u32,
    /// Target of a symbolic link.
    pub target: Option<String>,
}

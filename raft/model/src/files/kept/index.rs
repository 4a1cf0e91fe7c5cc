//! The format of a kept copy. Its manifest names three lists of blobs: the bytes of all files one
//! after the other, pages of [`Entry`] in the order of tree and path, and pages of [`TaskEntry`].

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::files::upload::Blob;
use crate::jobs::FinishedJob;
use crate::jobs::task::FinishedTask;

/// The size of each blob of [`Manifest::data`] but the last.
pub const DATA_BLOB_BYTES: usize = 4 << 20;

/// The root of a copy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The record of the job, for the time after the history has dropped it.
    pub job: FinishedJob,
    /// The bytes of the files.
    pub data: Vec<Blob>,
    /// Each page of entries, with the tree and the path of its first one.
    pub entries: Vec<(u64, String, Blob)>,
    /// Each page of tasks, with the index of its first one.
    pub tasks: Vec<(u32, Blob)>,
}

/// What is kept of a task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TaskEntry {
    /// Its index.
    pub index: u32,
    /// Its record, if the job is an array.
    pub record: Option<FinishedTask>,
    /// The number of its last attempt, whose files these are.
    pub attempt: u32,
    /// The paths that were read to their end, with their trees. An absent path has an empty tree.
    pub trees: Vec<(String, u64)>,
}

/// A file, a directory or a link.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The number of its tree.
    pub tree: u64,
    /// As in a [record](crate::files::record::Record::path).
    pub path: String,
    /// What is there.
    pub kind: EntryKind,
    /// See [`Details::is_uploaded`](crate::files::record::Details::is_uploaded).
    pub is_uploaded: bool,
}

/// See [`Entry::kind`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EntryKind {
    /// A regular file.
    File(StoredFile),
    /// A directory. Its contents follow.
    Directory,
    /// A symbolic link with this target.
    Link(String),
    /// Its node could not read it, for this reason.
    Unreadable(String),
}

/// A file in [`Manifest::data`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredFile {
    /// The offset of its first byte.
    pub start: u64,
    /// Its size.
    pub size: u64,
    /// When it was modified, in milliseconds since 1970.
    pub modified_ms: u64,
    /// True if its owner may execute it.
    pub is_executable: bool,
    /// Its permissions, unless everybody may read it.
    pub mode: Option<u32>,
}

//! The format of a kept copy. Its manifest names three lists of blobs: the bytes of all files one
//! after the other, pages of [`Entry`] in the order of tree and path, and pages of [`TaskEntry`].

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::KeptCopy;
use crate::files::record::Attributes;
use crate::files::upload::{Blob, Digest};
use crate::jobs::FinishedJob;
use crate::jobs::task::FinishedTask;
use crate::users::UserName;

/// The size of each blob of [`Manifest::data`] but the last.
pub const DATA_BLOB_BYTES: usize = 4 << 20;

/// The object that marks a copy in a bucket as complete, for readers without the newest state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyRoot {
    /// The owner of the job.
    pub owner: UserName,
    /// The paths that were requested.
    pub paths: Vec<String>,
    /// The copy.
    pub copy: KeptCopy,
}

/// The list of the blobs of a copy.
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
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TaskEntry {
    /// Its index.
    pub index: u32,
    /// Its record, if the job is an array.
    pub record: Option<FinishedTask>,
    /// The number of its last attempt, whose files these are.
    pub attempt: u32,
    /// The paths that were read to their end, with their trees. An absent path has an empty tree.
    pub trees: Vec<(String, u64)>,
    /// A tree that names what else the working directory has had, without deeper levels.
    #[serde(default, with = "versioned::Since::<4>")]
    pub outline: Option<u64>,
    /// The paths below which its node may have more than its trees; `None` if that is not known.
    #[serde(default, with = "versioned::Since::<4>")]
    pub partial: Option<Vec<String>>,
    /// Its sample, if the sheet is an upload.
    #[serde(default, with = "versioned::Since::<4>")]
    pub sample: Option<String>,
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
    /// What lists and archives show of it.
    #[serde(default, with = "versioned::Since::<4>")]
    pub attributes: Option<Attributes>,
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
    /// Only its name is stored.
    NotKept(#[serde(with = "versioned::VariantSince::<4>")] Omission),
}

/// What a copy has left on the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Omission {
    /// The script of the job, which its record has.
    Script,
    /// Something that the job has got and not changed.
    Input,
    /// The same, and further inputs after it in its folder, which are too many to be named.
    FirstInput,
    /// Any inputs in this folder.
    InputsBelow,
    /// Something outside the kept paths.
    Other,
    /// Whatever this folder has besides the kept paths.
    OthersBelow,
    /// An input that the node no longer has either.
    Evicted,
}

impl Omission {
    /// True if the job has not written it.
    pub fn is_input(self) -> bool {
        !matches!(self, Omission::Other | Omission::OthersBelow)
    }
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
    /// The digest of its bytes in its first blob, unless they fill that.
    #[serde(default, with = "versioned::Since::<4>")]
    pub first_digest: Option<Digest>,
    /// The same for its last blob, if that is another.
    #[serde(default, with = "versioned::Since::<4>")]
    pub last_digest: Option<Digest>,
}

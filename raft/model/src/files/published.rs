//! Published results: those that a task keeps on a volume, as plain files (ADR 67).
//!
//! People can change a volume. So each folder has a list of its files, and the record of the
//! attempt has the digest of that list.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::digest::{Blob, Digest};
use super::record::{Origin, WHOLE_DIRECTORY};
use crate::id::JobId;

/// The bytes of a file that have one digest, so that any range can be verified.
pub const BLOCK_BYTES: usize = 4 << 20;
/// Bytes of [`Publication::label`].
pub const LABEL_BYTES_MAX: usize = 255;

/// What a job keeps on a volume.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeepOn {
    /// The name of the volume.
    pub volume: String,
    /// The path in it below which each job gets a folder; may be empty.
    pub folder: String,
    /// The paths in the working directory.
    pub paths: Vec<String>,
}

/// What a node reports about the folder of one attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Publication {
    /// Its name in the folder of the job. Empty for a single job, which has that folder itself.
    pub label: String,
    /// Its encoded [`PublishedEntry`]s, in the order of their paths.
    pub list: Blob,
    /// What it has.
    pub amount: Amount,
}

/// How much one or several tasks have published.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Amount {
    /// The number of files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// A bit for each of [`KeepOn::paths`] that has a file.
    pub written_paths: u64,
    /// The links whose targets are not kept.
    pub loose_links: u64,
}

/// Where the results of one attempt are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PublishedFolder {
    /// The name of the volume.
    pub volume: String,
    /// The path of the folder in it.
    pub path: String,
    /// See [`Publication::list`].
    pub list: Blob,
}

/// A path in the list of a folder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PublishedEntry {
    /// Its path in the directory of the attempt. The folder stands for `work`.
    pub path: Vec<u8>,
    /// What is there.
    pub kind: PublishedKind,
    /// Its permissions, as the job has left them.
    pub mode: u32,
    /// When it was modified, as the volume has stored that.
    pub modified_ms: u64,
}

/// See [`PublishedEntry::kind`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PublishedKind {
    /// A regular file.
    File(PublishedFile),
    /// A directory.
    Directory,
    /// A symbolic link with this target.
    Link(Vec<u8>),
    /// Something that the task has got and not changed. The folder does not have it.
    Input,
    /// A pipe, a socket or a device. The folder does not have it either.
    Special,
}

/// See [`PublishedKind::File`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PublishedFile {
    /// Its size.
    pub size: u64,
    /// The digest of its content.
    pub digest: Digest,
    /// Those of its blocks, if it has more than one.
    pub blocks: Vec<Digest>,
    /// True if it has the content of an input, which guests do not get.
    pub is_uploaded: bool,
    /// Set for a result of an earlier job that this one passes on.
    pub origin: Option<Origin>,
}

impl KeepOn {
    /// The volume and the folder, as users write them.
    pub fn destination(&self) -> String {
        join(&self.volume, &self.folder)
    }

    /// True if a path of the working directory is, or is in, one of its paths.
    pub fn covers(&self, path: &str) -> bool {
        self.paths.iter().any(|top| {
            let rest = path.strip_prefix(top.as_str());
            top == WHOLE_DIRECTORY
                || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }

    /// Where an attempt of this job has published.
    pub fn folder_of(&self, job: JobId, publication: &Publication) -> PublishedFolder {
        PublishedFolder {
            volume: self.volume.clone(),
            path: join(&self.folder, &task_folder(job, &publication.label)),
            list: publication.list,
        }
    }

    /// Its paths at which no file was published.
    pub fn empty_paths(&self, amount: Amount) -> impl Iterator<Item = &String> {
        (0..u64::BITS)
            .zip(&self.paths)
            .filter(move |(bit, _)| amount.written_paths >> bit & 1 == 0)
            .map(|(_, path)| path)
    }
}

impl Amount {
    /// Adds that of another task.
    pub fn add(&mut self, other: Amount) {
        self.files = self.files.saturating_add(other.files);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.written_paths |= other.written_paths;
        self.loose_links = self.loose_links.saturating_add(other.loose_links);
    }
}

/// The folder of a task below [`KeepOn::folder`].
pub fn task_folder(job: JobId, label: &str) -> String {
    join(&format!("{job}"), label)
}

fn join(parent: &str, child: &str) -> String {
    if parent.is_empty() || child.is_empty() {
        [parent, child].concat()
    } else {
        [parent, child].join("/")
    }
}

//! Streams with the logs or files of many tasks, or with files of a volume.
//!
//! Each [`FileRecord`] is one line of JSON, followed by `length` bytes.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::jobs::Job;

/// Query parameters of `DELETE /jobs/{id}/tasks/files`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TaskRemovalQuery {
    /// Path below the directory of each attempt. `work` is emptied.
    pub path: String,
    /// Only these indices, for example `1-5,9`.
    pub tasks: Option<String>,
    /// The `next_cursor` of the previous response.
    pub cursor: Option<u32>,
    /// Free only the node, and leave what is kept readable, also for guests. Default: false.
    pub node_only: Option<bool>,
    /// Proceed even if a copy, an unfinished job or a correction needs it. Default: false.
    pub lose_results: Option<bool>,
}

/// What one request has removed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TaskRemoval {
    /// The tasks from which the path was removed.
    pub removed: u64,
    /// The tasks that did not have it.
    pub absent: u64,
    /// For each task in which it stays: the task, the cause and the remedy.
    pub failures: Vec<String>,
    /// Set if further tasks remain.
    pub next_cursor: Option<u32>,
}

/// Query parameters of `GET /jobs/{id}/tasks/files`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TaskFilesQuery {
    /// Only these indices, for example `1-5,9`.
    pub tasks: Option<String>,
    /// Only these states, as in `GET /jobs/{id}/tasks`.
    pub state: Option<String>,
    /// Attempt number. Default: the current or last attempt of each task.
    pub attempt: Option<u32>,
    /// File or directory below the directory of each attempt. Default: all of it.
    pub path: Option<String>,
    /// In place of `path`: `stdout`, `stderr` or `stdout,stderr`. Empty logs have no record.
    pub logs: Option<String>,
    /// Only this many lines at the end of each log, within its last 64 MiB.
    pub tail: Option<u64>,
    /// Take each task from the newest repair of the job in which it has succeeded, if any.
    pub repaired: Option<bool>,
    /// Leave out the script of the job, and the files that it has got and not changed.
    pub only_written: Option<bool>,
    /// Send one record for each file, without its bytes.
    pub only_names: Option<bool>,
    /// To resume: the index of the task to begin with.
    pub from_task: Option<u32>,
    /// To resume: the path in that task to begin with. Its parent directories are sent again.
    pub from_path: Option<String>,
    /// To resume: the offset in that file.
    pub from_offset: Option<u64>,
    /// Send the `checksum` of each section in place of its bytes, except for tiny files. With more
    /// than 0, that begins after the first file and the further ones that fit into this many bytes.
    pub checksums_after: Option<u64>,
}

/// Query parameters of the routes below `/volumes/{name}/files`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct VolumeFilesQuery {
    /// Path in the volume. Default: its top.
    pub path: Option<String>,
    /// The project whose jobs would see these files. Default: the first with access.
    pub project: Option<String>,
    /// The node to use, for volumes that differ between nodes. Default: the first that has it.
    pub node: Option<String>,
    /// For lists: `next_cursor` of the previous page.
    pub cursor: Option<String>,
    /// To resume a download: the path to begin with.
    pub from_path: Option<String>,
    /// To resume a download: the offset in that file.
    pub from_offset: Option<u64>,
    /// For a download: as in `GET /jobs/{id}/tasks/files`.
    pub checksums_after: Option<u64>,
}

/// One item of a stream. Absent fields are empty, zero or false.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FileRecord {
    /// What the record describes.
    pub kind: FileRecordKind,
    /// For `task`: its index, unless the job is no array.
    pub task: Option<u32>,
    /// For `task`: its `GO_ENTRY`.
    pub entry: Option<String>,
    /// For `task` in a study: the name of its folder. Others begin with their index.
    pub name: Option<String>,
    /// For `task`: the number of the attempt that is read, if there is one.
    pub attempt: Option<u32>,
    /// For `task`: the task, if it has finished and did not succeed.
    pub job: Option<Box<Job>>,
    /// For `task`: the repair whose task is read.
    pub repair: Option<u64>,
    /// For a task that has inherited its result: the one that has run, such as `42_7`.
    pub inherited_from: Option<String>,
    /// For `task`, with files: the ID of the image of the attempt.
    pub image_digest: Option<String>,
    /// For `task`, with files: true if no other row of the sheet has its `entry`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub entry_is_unique: bool,
    /// For `task`, with files: a digest of its row, if no other row is equal.
    pub row_digest: Option<String>,
    /// For `task`, with files: true if it has started and not finished.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unfinished: bool,
    /// The path below the directory of the attempt or volume.
    #[serde(default, skip_serializing_if = "is_default")]
    pub path: String,
    /// For `file`: the offset of the bytes that follow.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offset: u64,
    /// For `file`: the number of bytes that follow.
    #[serde(default, skip_serializing_if = "is_default")]
    pub length: usize,
    /// For `file`, with `checksums_after`: set if the bytes at `offset` are not sent.
    pub checksum: Option<SectionChecksum>,
    /// For `file`: its size. It is complete when a record reaches that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub size_bytes: u64,
    /// For `file` and `directory`: when it was modified, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "is_default")]
    pub modified_ms: u64,
    /// For `file`: true if its owner may execute it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub executable: bool,
    /// For the first record of a `file`: its permissions, unless everybody may read it.
    pub mode: Option<u32>,
    /// For the first record of a `file`: true if the task has got it with an upload or from an
    /// earlier job, and has not changed it. For `unavailable`: true if only such files are missing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub input: bool,
    /// For the first record of a `file` that the task has passed on: the job or task that has
    /// written it.
    pub written_by: Option<String>,
    /// For `unavailable`: true for a pipe, a socket or a device, which has no content to miss.
    #[serde(default, skip_serializing_if = "is_default")]
    pub special: bool,
    /// For `link`: its target.
    pub target: Option<String>,
    /// For `unavailable`, `removed` and `purged`: the reason.
    pub message: Option<String>,
}

/// Stands for a section of a file, which the client may already have.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SectionChecksum {
    /// The number of its bytes.
    pub length: usize,
    /// Their SHA-256, in hexadecimal.
    pub sha256: String,
}

impl FileRecord {
    /// For `file`: the number of bytes that follow, or that its checksum stands for.
    pub fn section_length(&self) -> usize {
        self.checksum
            .as_ref()
            .map_or(self.length, |checksum| checksum.length)
    }

    /// For `file`: the offset of the next section.
    pub fn section_end(&self) -> u64 {
        self.offset.saturating_add(self.section_length() as u64)
    }
}

/// See [`FileRecord::kind`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileRecordKind {
    /// Begins a task, to which the following records belong. Tasks are in the order of indices.
    Task,
    /// A section of a file. Files are in depth-first order, by the bytes of their names.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
    /// The requested path does not exist.
    Absent,
    /// The path, or without one the rest of the task, cannot be read.
    Unavailable,
    /// The node no longer has the files of the task.
    Removed,
    /// The history no longer has the task.
    Purged,
    /// The last record. A stream without it was interrupted.
    #[default]
    End,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

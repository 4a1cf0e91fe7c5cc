//! The files in job directories.
//!
//! File names are encoded as one line of text: bytes that are not UTF-8, control characters and
//! backslashes are written as `\xNN`. Paths in requests use the same encoding.

pub mod checkpoint;
pub mod kept;
pub mod record;
pub mod results;
pub mod share;
pub mod sheet;
pub mod staging;
pub mod storage;
pub mod stored_image;
pub mod upload;
pub mod volume;

pub use primitives::FileKind;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// A page of directory entries, ordered by name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FilePage {
    /// Attempt that the directory belongs to, for example `12_0#1`.
    pub attempt: String,
    /// Node that stores the directory.
    pub node: String,
    /// Directory entries.
    pub items: Vec<File>,
    /// Pass this value as `cursor` to get the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
    /// For a kept job without its node: what else the directory has had, each with the cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
}

/// A directory entry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct File {
    /// File name.
    pub name: String,
    /// File type.
    pub kind: FileKind,
    /// Size in bytes.
    pub size_bytes: u64,
    /// Time of the last modification of the content.
    pub modified_at: String,
    /// Permission bits in octal, for example `0640`.
    pub mode: String,
    /// Target of a symbolic link. Links are not followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
}

/// Response of `PUT /jobs/{id}/files/content`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FileWriteResponse {
    /// Attempt whose directory the file was written to, for example `12_0#1`.
    pub attempt: String,
    /// Path below the directory of the attempt.
    pub path: String,
    /// Size of the file in bytes.
    pub bytes: u64,
}

/// Query parameters of `GET /jobs/{id}/files`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct FileListQuery {
    /// Path of the directory to list. Default: the directory of the attempt.
    pub path: Option<String>,
    /// Attempt number. Default: the current or last attempt.
    pub attempt: Option<u32>,
    /// Position to continue from: `next_cursor` of the previous page.
    pub cursor: Option<String>,
    /// Maximum number of entries, from 1 to 1,000. Default: 1,000.
    pub limit: Option<u32>,
}

/// Query parameters of `/jobs/{id}/files/content`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct FileQuery {
    /// Path below the directory of the attempt.
    pub path: String,
    /// Attempt number. Default: the current or last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
}

/// Query parameters of `GET /jobs/{id}/files/archive`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ArchiveQuery {
    /// Directory or file to archive. Default: the whole directory of the attempt.
    pub path: Option<String>,
    /// Attempt number. Default: the current or last attempt.
    pub attempt: Option<u32>,
    /// Archive format: `tar`, `tar.gz` or `zip`. Default: `tar.gz`.
    pub format: Option<String>,
}

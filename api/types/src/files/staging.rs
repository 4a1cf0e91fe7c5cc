//! Inputs and outputs of jobs. In all their fields but `content`, `{task}` stands for the index of
//! the task, `{job}` for the ID of the job, and `{{` for `{`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A file or directory that is put into the working directory before the job starts.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Input {
    /// `https://HOST/PATH`, `s3+https://HOST/BUCKET/KEY?secret=NAME&region=REGION`, the same with
    /// `http`, `s3://BUCKET/KEY?secret=NAME`, or `VOLUME/PATH`. A key that ends in `/` is a
    /// directory. Required unless there is `content` or `empty_directory`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// Path in the working directory. Default: the last component of the source.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// Text of the file, instead of a source. At most 1 MiB in all inputs together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// Create a directory, instead of fetching a source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty_directory: bool,
    /// A task omits it if its row is empty in a column that `source` names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// The task fails if `source` is a directory in a volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_file: bool,
}

/// A file or directory that is copied to a volume or a server when the job ends.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Output {
    /// Path in the working directory.
    pub path: String,
    /// `VOLUME/PATH`, or a URL as for inputs. After `VOLUME` alone or a trailing `/`, the last
    /// component of `path` follows, unless there is a `pattern`.
    pub destination: String,
    /// Copies only what matches below the directory `path`, for example `*/*.bam`, to the same
    /// paths below the destination. The wildcards are `*`, `?` and `[…]`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pattern: String,
    /// The job succeeds even if the output is missing, or if nothing matches.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

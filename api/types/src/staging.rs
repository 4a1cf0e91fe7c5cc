//! Inputs and outputs of jobs. In all their fields, `{task}` stands for the index of the task and
//! `{job}` for the ID of the job.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A file or directory that is put into the working directory before the job starts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Input {
    /// `https://HOST/PATH`, `s3+https://HOST/BUCKET/KEY?secret=NAME&region=REGION`, the same with
    /// `http`, or `VOLUME/PATH`.
    pub source: String,
    /// Path in the working directory. Default: the last component of the source.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
}

/// A file or directory that is copied to a volume when the job ends.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Output {
    /// Path in the working directory.
    pub path: String,
    /// `VOLUME/PATH`. After `VOLUME` alone or a trailing `/`, the last component of `path` follows.
    pub destination: String,
}

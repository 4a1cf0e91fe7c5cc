//! Init steps of jobs, their results, and mounts of the working directory.

use std::collections::BTreeMap;

pub use primitives::limits::INIT_STEPS_MAX;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A container that runs before the program of a job, in the same attempt. Of the fields here, it
/// inherits only the image from the job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Step)]
pub struct InitStep {
    /// Container image. Default: that of the job.
    pub image: Option<String>,
    /// Program and arguments, executed without a shell. Default: the image's default command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub argv: Vec<String>,
    /// Replaces the entrypoint of the image.
    pub entrypoint: Option<Vec<String>>,
    /// Environment variables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Directory in which the step starts, like `workdir` of the job.
    pub workdir: Option<String>,
    /// File to read the standard input from, like `stdin` of the job.
    pub stdin: Option<String>,
    /// File that gets a copy of the standard output, like `stdout` of the job.
    pub stdout: Option<String>,
    /// File that gets a copy of the standard error, like `stderr` of the job.
    pub stderr: Option<String>,
    /// Continue with the next step if this one exits with a code other than 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_error: bool,
}

/// A directory or file of the job's working directory that also appears at another path.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WorkMount {
    /// Path in the working directory. It is created as a directory unless an input has made it.
    pub path: String,
    /// Absolute path in the container. It must not overlap with another mount or a volume.
    pub target: String,
}

/// An init step that has ended.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = StepResult)]
pub struct InitStepResult {
    /// Start time, by the node's clock.
    pub started_at: String,
    /// End time, by the node's clock.
    pub finished_at: String,
    /// Exit code; 127 if the program does not exist. Absent if the node has not observed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Size of the attempt's standard output at the end of the step, in bytes.
    pub stdout_end: u64,
    /// Size of the attempt's standard error at the end of the step, in bytes.
    pub stderr_end: u64,
}

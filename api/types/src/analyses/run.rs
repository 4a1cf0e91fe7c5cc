//! Runs of analyses. A run has the ID of its first job.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{Access, Form, SampleTable};
use crate::files::kept::KeptJob;
use crate::jobs::JobState;

/// The folder of the working directory that has the files of a run.
const FILES_FOLDER: &str = "form-files";
/// The hexadecimal digits of [`UploadedFile::digest`].
pub const DIGEST_DIGITS: usize = 16;
/// The `field` of the error about a table that needs [`RunRequest::confirmed`].
pub const CONFIRMED_FIELD: &str = "confirmed";

/// Request body of `POST /analyses/{author}/{name}/runs` and of `POST /runs/{id}/corrections`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RunRequest {
    /// The `version` of the analysis or of the run's form that the user has seen.
    pub version: String,
    /// The title of a new run. Default: that of the analysis.
    pub title: Option<String>,
    /// The project of a new run: one of those to which the analysis is offered.
    pub project: Option<String>,
    /// The values of the fields. A file is named as in the table.
    #[serde(default)]
    pub values: BTreeMap<String, String>,
    /// All samples.
    #[serde(default)]
    pub table: SampleTable,
    /// The files that were uploaded for this request. A correction also has those of the run.
    #[serde(default)]
    pub files: Vec<UploadedFile>,
    /// The files that the user has given, and that `POST /samples:arrange` has left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(write_only)]
    pub left_out: Vec<String>,
    /// The samples that `POST /samples:arrange` has proposed. All others count as declared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(write_only)]
    pub proposed: Vec<String>,
    /// The user has confirmed the table. Without this, a doubtful table is refused with an error
    /// that lists the doubts and has this `field`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(write_only)]
    pub confirmed: bool,
    /// In a correction: more memory for the steps that have failed.
    pub memory_bytes: Option<u64>,
    /// In a correction: a longer time limit for these.
    pub time_limit_seconds: Option<u64>,
    /// Checks the request, and submits nothing. Files then need neither `upload` nor `digest`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A file that an upload has at `form-files/DIGEST/NAME`, where `NAME` is the end of its name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadedFile {
    /// What values and cells call it.
    pub name: String,
    /// ID from `POST /uploads`.
    #[serde(default)]
    pub upload: String,
    /// The first 16 hexadecimal digits of the SHA-256 of the joined SHA-256 digests of its parts of
    /// 4 MiB. A correction runs a sample again if that has changed.
    #[serde(default)]
    pub digest: String,
}

/// Response of the requests that start or correct a run.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RunResponse {
    /// The ID of the run. Not in the dry run of a new one.
    pub id: Option<u64>,
    /// For each step that runs: its name, and what runs.
    pub summary: Vec<String>,
    /// Clients must show these.
    pub warnings: Vec<String>,
}

/// Response of `GET /runs/{id}/form`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RunForm {
    /// The form as it was when the run was started.
    pub form: Form,
    /// What its jobs reach.
    pub access: Access,
    /// What was last filled in.
    pub request: RunRequest,
    /// The names of the uploaded files that its samples and fields have.
    pub earlier_files: Vec<String>,
}

/// Query parameters of `GET /runs/{id}`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RunQuery {
    /// The number of samples to skip.
    pub offset: Option<u32>,
    /// Maximum number of samples, up to 1,000. Default: 100.
    pub limit: Option<u32>,
}

/// A run with its corrections.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Run {
    /// The ID of its first job.
    pub id: u64,
    /// Its title. `PUT /jobs/{id}/title` with its ID changes it.
    pub title: String,
    /// The user who has started it.
    pub owner: String,
    /// The author of its analysis.
    pub author: String,
    /// The name of its analysis.
    pub analysis: String,
    /// The version of that analysis.
    pub version: String,
    /// When it was started.
    pub submitted_at: String,
    /// The state of all steps together.
    pub state: ResultState,
    /// Its steps.
    pub steps: Vec<RunStep>,
    /// The number of its samples.
    pub sample_count: u64,
    /// Those that have failed in a step, and were neither cancelled nor blocked by another failure.
    pub failed_count: u64,
    /// True if a task has no result because it was cancelled.
    pub is_cancelled: bool,
    /// One page of them: the failed ones first, and then in the order of the table.
    pub samples: Vec<RunSample>,
    /// Its report.
    pub report: RunReport,
    /// Why the report may not be what the user expects. Clients must show these.
    pub warnings: Vec<String>,
}

/// The state of some jobs together with their repairs.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ResultState {
    /// A task has not finished.
    Running,
    /// All tasks have succeeded.
    Succeeded,
    /// All have finished, and not all have succeeded.
    Failed,
}

/// A step of a run.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunStep {
    /// Its name.
    pub name: String,
    /// The job that has its current results.
    pub job: u64,
    /// The number of its tasks.
    pub tasks: u64,
    /// Those that have succeeded.
    pub succeeded: u64,
    /// Those that have not finished.
    pub unfinished: u64,
    /// Absent if it runs for each sample. Otherwise its first task without success, or its first.
    pub task: Option<RunTask>,
}

/// A sample of a run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunSample {
    /// Its name.
    pub name: String,
    /// Its task in each step that runs for each sample.
    pub tasks: Vec<RunTask>,
}

/// A task of a run.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunTask {
    /// Such as `12_3`.
    pub id: String,
    /// Its state.
    pub state: JobState,
    /// True if it could not run because an earlier step has failed.
    pub is_blocked: bool,
    /// Why it has failed. For the first unfinished task of a page, why it is pending.
    pub cause: Option<String>,
    /// The last line that it has printed, if it has failed and its node responds.
    pub last_line: Option<String>,
}

/// The report of a run.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunReport {
    /// The job that writes it.
    pub job: u64,
    /// Its path in the working directory of that job.
    pub path: String,
    /// True once that job has succeeded, unless it has not written that path.
    pub is_ready: bool,
    /// How much of it is kept.
    pub kept: Option<KeptJob>,
}

/// The path of a file of a run in the working directory.
pub fn place_of(digest: &str, path: &str) -> String {
    format!("{FILES_FOLDER}/{digest}/{}", base_name(path))
}

/// What a request calls the uploaded file of a field. A sample can have another file of its name.
pub fn field_file(field: &str, path: &str) -> String {
    format!("({field})/{}", base_name(path))
}

/// The field for which [`field_file`] has made a name.
pub fn field_of(name: &str) -> Option<&str> {
    let (field, _) = name.strip_prefix('(')?.split_once(")/")?;
    Some(field)
}

/// The last part of a path, also of one that was written on Windows.
pub fn base_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

/// Splits `VOLUME:PATH`. A drive of Windows is no volume.
pub fn volume_path(name: &str) -> Option<(&str, &str)> {
    let (volume, path) = name.split_once(':')?;
    let is_name = volume
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let is_relative = !path.is_empty() && !path.starts_with(['/', '\\']);
    (is_name && !volume.is_empty() && is_relative).then_some((volume, path))
}

//! The plan that repeats or corrects a job with its consumers, and the state of a job's results.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::request::JobRequest;
use crate::files::sheet::SheetFormat;

/// The field of an error if a rerun can only be a copy of the job, which needs no plan.
pub const NO_PLAN: &str = "plan";

/// Request body of `POST /jobs/{id}/reruns`. Without a selection, the whole job runs again.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RerunRequest {
    /// Makes a correction: a new job that runs the tasks that are added, edited, failed, outdated
    /// or without their result, and inherits the others. Excludes the other selections.
    pub changed: bool,
    /// Selects these tasks, such as `1-5,9`.
    pub tasks: Option<String>,
    /// Selects the finished tasks that neither succeeded nor were cancelled.
    pub failed: bool,
    /// Selects the cancelled tasks.
    pub cancelled: bool,
    /// Selects the tasks that have failed also in all repairs, or whose output is unavailable.
    pub missing: bool,
    /// The selected tasks take over their checkpoints, and go on from them. Excludes `changed`.
    pub resume: bool,
    /// Keeps the finished tasks of an array although its request or inputs have changed. Also
    /// leaves all that the request does not name as it is, where that would be refused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accept: bool,
    /// Also plans the caller's jobs that take its results, and theirs.
    pub with_consumers: bool,
    /// The consumers that stay out, with the jobs that take their results. Also a later run of
    /// the job, whose results must not count.
    pub without: Vec<u64>,
    /// The fields of a job request that change, as a JSON merge patch. A corrected sheet is
    /// `entries`, or `columns` with `rows`, or `entries_upload` with `array` and any `columns`.
    #[schema(value_type = Option<Object>)]
    pub changes: Option<serde_json::Map<String, serde_json::Value>>,
    /// In place of `changes` and without `changed`: the whole request for the selected tasks.
    pub request: Option<Box<JobRequest>>,
    /// As the parameter of `POST /jobs`.
    pub sheet: Option<String>,
    /// How that file was read. A correction is refused if this lacks what the job has needed.
    pub sheet_format: Option<SheetFormat>,
    /// As the parameter of `POST /jobs`.
    pub script: Option<String>,
    /// As the parameter of `POST /jobs`.
    pub folder: Option<String>,
    /// The SHA-256 that local scripts have now, by their names: `script`, and those of
    /// `GET /jobs/{id}/scripts`.
    pub scripts: Option<BTreeMap<String, String>>,
    /// When a file has last changed in the `folders` and `sheets` of `GET /jobs/{id}/scripts`, in
    /// milliseconds since 1970.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub folders: BTreeMap<String, u64>,
    /// Checks and returns the plan, and submits nothing.
    pub dry_run: bool,
}

/// Response of `GET /jobs/{id}/scripts`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StudyScripts {
    /// The scripts and batch files, as they were named at submission.
    pub names: BTreeSet<String>,
    /// The parameters `folder` of these jobs.
    #[serde(default)]
    pub folders: BTreeSet<String>,
    /// The sheets, as they were named at submission.
    #[serde(default)]
    pub sheets: BTreeSet<String>,
}

/// Response of `POST /jobs/{id}/reruns`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RerunPlan {
    /// The new jobs, each after those whose results it takes. All must succeed.
    pub jobs: Vec<PlannedJob>,
    /// The job with the results of the last step, which may be an earlier one. Not in a dry run.
    pub last: Option<u64>,
    /// The same for each step, in their order. Empty in a dry run.
    pub steps: Vec<u64>,
    /// What the plan has decided, for users.
    pub notes: Vec<String>,
    /// Where the results may differ from those of a fresh run. Clients must show these.
    pub warnings: Vec<String>,
    /// True if the idempotency key was used before. The jobs are then those of that request.
    pub replayed: bool,
}

/// A job of a plan.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PlannedJob {
    /// Its ID. Not in a dry run.
    pub id: Option<u64>,
    /// Its name.
    pub name: String,
    /// The job whose request it repeats.
    pub repeats: u64,
    /// True if it runs tasks of the last job before it that is no part, with another request.
    pub is_part: bool,
    /// The number of the tasks that run.
    pub running: u64,
    /// The number of the tasks that have earlier results.
    pub inherited: u64,
    /// What runs and why, for users.
    pub summary: String,
    /// As in the response of `POST /jobs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_memory: bool,
}

/// Query parameters of `GET /jobs/{id}/provenance`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ProvenanceQuery {
    /// Only these tasks, such as `1-5,9`.
    pub tasks: Option<String>,
}

/// Response of `GET /jobs/{id}/provenance`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Provenance {
    /// Why its results are outdated, or may be. Clients show these wherever they deliver results.
    pub warnings: Vec<String>,
    /// True if they are known to be outdated. Clients then deliver them only on request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_outdated: bool,
    /// What its tasks have read. The other tasks have read just what its `results_of` names.
    pub reads: Vec<TaskReads>,
    /// For a single job or task: the later repair that has its result, such as `45_7`.
    pub newer: Option<String>,
    /// Why a rerun would not read or compute the same.
    pub inexact: Option<String>,
}

/// Tasks that have read the same repairs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TaskReads {
    /// Their indices, such as `1-5,9`. A job that is no array has `0`.
    pub tasks: String,
    /// One text for each input, such as `2:out, repaired by job 5`.
    pub results_of: Vec<String>,
}

/// The tasks of a job together with those of its repairs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ResultCounts {
    /// All tasks.
    pub tasks: u64,
    /// Those that have succeeded in any of these jobs.
    pub succeeded: u64,
    /// Those of them whose result is that of a repair.
    pub repaired: u64,
    /// Those of them whose result is inherited.
    pub inherited: u64,
    /// Those that have not finished in one of these jobs.
    pub unfinished: u64,
    /// The last of these jobs that has not finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished_job: Option<u64>,
}

//! Studies: named batches, whose tasks run again only if what they get has changed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::jobs::request::JobRequest;

/// Request body of `POST /studies/{name}/runs`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StudyRequest {
    /// All steps that the study has now. Each takes results only from those before it.
    pub steps: Vec<StudyStep>,
    /// What to do with the plan. Default: `run`.
    #[serde(default)]
    pub mode: StudyMode,
    /// Steps whose finished tasks stay, although their script, uploads, variables, packages or
    /// image have changed.
    #[serde(default)]
    pub accept: Vec<String>,
    /// Steps whose tasks all run again.
    #[serde(default)]
    pub force: Vec<String>,
    /// Steps whose finished tasks stay although the files of their inputs or outputs seem changed,
    /// because these were only moved or restored.
    #[serde(default)]
    pub accept_inputs: Vec<String>,
    /// Jobs of the caller that have just pulled `images` of the plan. The study takes their
    /// versions of these from now on.
    #[serde(default)]
    pub images_of: Vec<u64>,
    /// Submits nothing if the plan repeats more than this of finished work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeated_seconds_max: Option<u64>,
}

/// Request body of `POST /studies/{name}/adoption`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Adoption {
    /// All steps of the new study.
    pub steps: Vec<StudyStep>,
    /// By the name of a step, the job whose results it takes over.
    pub jobs: BTreeMap<String, u64>,
}

/// What to do with the plan of a study.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StudyMode {
    /// Submit it.
    #[default]
    Run,
    /// Only return it.
    DryRun,
    /// Like `dry_run`, but a step with `always` can be current.
    Status,
}

/// A job of a study.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StudyStep {
    /// The job. It needs a `name`, by which the step is recognised.
    pub request: JobRequest,
    /// The columns whose values name a row and its folder. Default: the one with the sample.
    #[serde(default)]
    pub named_by: Vec<String>,
    /// Its rows have indices, as outside a study: in the names of folders, and in `GO_TASK_ID`.
    #[serde(default)]
    pub indexed: bool,
    /// True if its sheet has only the samples of a pilot.
    #[serde(default)]
    pub is_partial: bool,
    /// `VOLUME/PATH` of what it reads besides its inputs. A step with a mounted volume, a URL, a
    /// network or no image needs this, or `always`. It may be empty.
    pub watch: Option<Vec<String>>,
    /// Runs it each time.
    #[serde(default)]
    pub always: bool,
    /// For each file of its `uploads`, a digest of its content. Default: their IDs count, which
    /// also change with the time of a file.
    pub files: Option<BTreeMap<String, String>>,
    /// For each row, the paths that only its task gets, each with a digest of its content.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_files: Vec<BTreeMap<String, String>>,
    /// The upload with these, which only a run needs. It is a tar archive. Its first member has a
    /// header of one block, and big-endian numbers of eight bytes: how many paths a row has, and
    /// then for each row and path the offsets at which its members begin and end.
    pub row_upload: Option<String>,
}

/// What a run of a study does.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StudyPlan {
    /// The name of the study.
    pub name: String,
    /// Its newest version now; 0 if it has none.
    pub version: u32,
    /// True if this request has made that version.
    pub is_new_version: bool,
    /// Its steps, in their order.
    pub steps: Vec<PlannedStep>,
    /// The computing time that its tasks have taken before, as far as they had succeeded. It is
    /// estimated from some of them.
    pub repeated_seconds: u64,
    /// True if nothing was submitted because of `repeated_seconds_max`.
    pub needs_confirmation: bool,
    /// The images of its steps that come from a registry.
    pub images: Vec<String>,
    /// The steps that it had before, and no longer has.
    pub removed_steps: Vec<String>,
    /// What may go wrong with its jobs.
    pub warnings: Vec<String>,
}

/// What a run of a study does with a step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct PlannedStep {
    /// Its name.
    pub name: String,
    /// The job with its results, unless that is yet to be submitted.
    pub job: Option<u64>,
    /// Its state before this run.
    pub state: StepState,
    /// The number of its tasks.
    pub tasks: u64,
    /// The number of those that must run.
    pub to_run: u64,
    /// Why they must, for the first 10,000.
    pub reasons: Vec<TaskReason>,
    /// Inputs of these tasks that do not exist. With any, the study cannot run.
    pub missing_inputs: Vec<String>,
    /// What else there is to know of the tasks that do not run.
    pub notes: Vec<String>,
    /// The steps whose results it takes, or for which it waits.
    pub takes: Vec<String>,
}

/// The state of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    /// Its results are those of a fresh run.
    Current,
    /// They will be, if its unfinished tasks succeed.
    Running,
    /// Some tasks would get something else now.
    Outdated,
    /// Some tasks have not succeeded.
    Failed,
    /// Results or inputs that are needed do not exist.
    Missing,
}

/// Tasks that run for one reason.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TaskReason {
    /// The reason, for people.
    pub reason: String,
    /// The number of these tasks.
    pub count: u64,
    /// Their names, if the step is an array.
    pub tasks: Vec<String>,
}

/// Query parameters of `GET /studies/{name}`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct StudyQuery {
    /// One of its last 20 versions. Default: the newest.
    pub version: Option<u32>,
}

/// Query parameters of `GET /jobs/{id}/steps`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct StepsQuery {
    /// The consumers that stay out, separated by commas.
    pub without: Option<String>,
}

/// Response of `GET /jobs/{id}/steps`: the jobs that a study can adopt.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RecordedSteps {
    /// Each comes after those whose results it takes.
    pub items: Vec<RecordedStep>,
}

/// A job as a step of a study.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RecordedStep {
    /// The job.
    pub job: u64,
    /// Its request, with a name of its own. It names the other steps.
    pub request: JobRequest,
    /// True if it reads what a study cannot see, so that it needs `watch` or `always`.
    pub needs_watch: bool,
    /// The file of its script, as it was named at submission.
    pub script: Option<String>,
    /// The same for its sheet.
    pub sheet: Option<String>,
    /// How that file was read.
    pub sheet_format: Option<crate::files::sheet::SheetFormat>,
    /// The parameter `folder` of its submission.
    pub folder: Option<String>,
}

/// A version of a study.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Study {
    /// Its name.
    pub name: String,
    /// The number of the version, from 1.
    pub version: u32,
    /// When it was submitted (RFC 3339).
    pub changed_at: String,
    /// True while one of its jobs has not finished.
    pub is_running: bool,
    /// Its steps, in their order.
    pub steps: Vec<StepJob>,
}

/// The job of a step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StepJob {
    /// The name of the step.
    pub name: String,
    /// The job that has its results.
    pub job: u64,
}

/// Response of `GET /studies`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StudyList {
    /// The studies of the caller, by name.
    pub items: Vec<Study>,
}

impl StepState {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            StepState::Current => "current",
            StepState::Running => "running",
            StepState::Outdated => "outdated",
            StepState::Failed => "failed",
            StepState::Missing => "missing",
        }
    }
}

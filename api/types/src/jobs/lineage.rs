//! How jobs relate through their results.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Query parameters of `POST /jobs`. Unlike the request, they hold for no copy of the job.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SubmitQuery {
    /// The job that this one runs again. Ignored unless it is the caller's own.
    pub rerun_of: Option<u64>,
    /// The tasks that succeed replace those with the same indices in the results of `rerun_of`.
    pub repair: Option<bool>,
    /// Run only with the image ID with which `rerun_of` has run, wherever its tag points now.
    pub exact: Option<bool>,
    /// The tasks take over the checkpoints of `rerun_of`, and go on from them.
    pub resume: Option<bool>,
    /// The name of the file with the rows or entries. Default: that of `rerun_of`.
    pub sheet: Option<String>,
    /// How that file was read: a `SheetFormat` in JSON. Default: that of `rerun_of`, if the rows
    /// are equal.
    pub sheet_format: Option<String>,
    /// The name of the file with the script. Default: that of `rerun_of`.
    pub script: Option<String>,
    /// The SHA-256 of that file, in hexadecimal digits. A plan then tells whether it was edited.
    pub script_sha256: Option<String>,
    /// Any text that is equal for uploads of the same local paths. A correction of the files then
    /// reaches this job too. Default: that of `rerun_of`, if the uploads are equal.
    pub folder: Option<String>,
}

/// The jobs before and after a job, and the files that identify its study.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Lineage {
    /// The first job of the reruns to which it belongs.
    pub rerun_of: Option<u64>,
    /// The job in whose results its tasks replace the earlier ones.
    pub repairs: Option<u64>,
    /// The later repairs of the same results, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repaired_by: Vec<u64>,
    /// The job that it has corrected.
    pub corrects: Option<u64>,
    /// The job that has corrected it. Its own results are outdated.
    pub corrected_by: Option<u64>,
    /// The jobs whose results some of its tasks have, without having run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherits_from: Vec<u64>,
    /// For such a task: the one that has run, such as `42_7`.
    pub inherited_task: Option<String>,
    /// Its tasks together with those of its repairs, if it has repairs or inherits.
    pub counts: Option<super::rerun::ResultCounts>,
    /// The last 1,000 jobs that take these results, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consumers: Vec<u64>,
    /// The name of the file with its rows or entries.
    pub sheet: Option<String>,
    /// How that file was read.
    pub sheet_format: Option<crate::files::sheet::SheetFormat>,
    /// The name of the file with its script.
    pub script: Option<String>,
    /// The study of which it is a step.
    pub study: Option<String>,
    /// Set if its owner has changed files of finished tasks: the first job ID after that.
    pub edited_before: Option<u64>,
    /// The digest or else the ID of the image that all its attempts run.
    pub pinned_image: Option<String>,
    /// True if that is a copy of the tag which a node had from before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub image_is_earlier_copy: bool,
    /// The nodes that cannot get that image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes_without_image: Vec<String>,
    /// What is kept of it.
    pub kept: Option<crate::files::kept::KeptJob>,
    /// What its attempts have left for later ones.
    pub checkpoints: Option<crate::files::checkpoint::Checkpoints>,
    /// For its owner: the users with whom it is shared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guests: Vec<String>,
    /// True if the caller sees it only as a guest: without its request, and without its inputs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_guest: bool,
}

/// Response of `GET /jobs/{id}/image`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct JobImage {
    /// The IDs of the images with which its tasks have run; at most 8.
    pub ids: Vec<String>,
    /// The nodes on which its tag now names none of these images; `heads` for a stored image.
    pub moved_on: Vec<String>,
}

//! What a job stores of its task. Users can also set these annotations with the REST API, so
//! readers accept any value.

use model::jobs::spec::JobSpec;

/// The tag of all tasks. Unlike annotations, tags have an index.
pub(super) const JOB_TAG: &str = "tes";
/// The task as JSON, without its name, its tags and the content of its inputs.
pub(super) const TASK: &str = "tes/task";
/// The name, which unlike that of a job can be any text.
pub(super) const NAME: &str = "tes/name";
/// The tags as JSON.
pub(super) const TAGS: &str = "tes/tags";
/// A warning about backend parameters.
pub(super) const WARNING: &str = "tes/warning";
/// Present if the last executor has `ignore_error`.
pub(super) const IGNORES_ERROR: &str = "tes/ignores_error";
/// Present if the task is never reported as `QUEUED`.
pub(super) const HIDES_QUEUED: &str = "tes/hides_queued";

/// True if the job is a task of TES.
pub(super) fn is_task(spec: &JobSpec) -> bool {
    spec.array.is_none() && spec.annotations.contains_key(TASK)
}

/// Parses an annotation; `None` if it is absent or invalid.
pub(super) fn parse<T: serde::de::DeserializeOwned>(spec: &JobSpec, key: &str) -> Option<T> {
    serde_json::from_str(spec.annotations.get(key)?).ok()
}

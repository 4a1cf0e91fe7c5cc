//! Converts job arrays.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use api_types::jobs::request::JobRequest;
use api_types::jobs::{JobState, TaskGroup};
use api_types::problem::FieldError;
use model::jobs::array::ArraySpec;
use model::jobs::index_set::IndexSet;

/// Hint for invalid task indices.
pub(crate) const INDICES_HINT: &str = "use for example 0-99, 1-10:2 or 1,4,7";

/// Takes the array out of a request; `None` for a plain job.
pub(super) fn spec(request: &mut JobRequest) -> Result<Option<ArraySpec>, FieldError> {
    let last_entry = request.entries.len().checked_sub(1);
    let Some(text) = request
        .array
        .take()
        .or(last_entry.map(|last| format!("0-{last}")))
    else {
        let fields = [
            ("only_tasks", request.only_tasks.is_some()),
            ("max_running", request.max_running.is_some()),
            ("max_failures", request.max_failures.is_some()),
        ];
        return match fields.into_iter().find(|(_, is_set)| *is_set) {
            Some((field, _)) => Err(error(field, "requires an array", "omit it")),
            None => Ok(None),
        };
    };
    let (text, limit) = match text.split_once('%') {
        Some((text, limit)) => {
            let invalid = |_| {
                error(
                    "array",
                    "`%` must be followed by a number from 1",
                    "use for example 0-99%10",
                )
            };
            (text, Some(limit.parse().map_err(invalid)?))
        }
        None => (text.as_str(), None),
    };
    let indices: IndexSet = text
        .parse()
        .map_err(|message: String| error("array", &message, INDICES_HINT))?;
    let only = request
        .only_tasks
        .as_ref()
        .map(|only| indices.select(&only.parse()?));
    if request.max_failures == Some(0) {
        return Err(error(
            "max_failures",
            "must be at least 1",
            "use 1 to stop at the first failure",
        ));
    }
    Ok(Some(ArraySpec {
        only: only
            .transpose()
            .map_err(|message| error("only_tasks", &message, INDICES_HINT))?,
        indices,
        max_running: request.max_running.map_or(limit, NonZeroU32::new),
        max_failures: request.max_failures.and_then(NonZeroU32::new),
        entries: std::mem::take(&mut request.entries),
    }))
}

fn error(field: &str, message: &str, hint: &str) -> FieldError {
    FieldError {
        field: field.into(),
        message: message.into(),
        hint: hint.into(),
    }
}

/// The fields of a request that submit the same array again.
pub(super) fn request(array: &ArraySpec) -> JobRequest {
    JobRequest {
        array: Some(array.indices.to_string()),
        only_tasks: array.only.as_ref().map(IndexSet::to_string),
        entries: array.entries.clone(),
        max_running: array.max_running.map(NonZeroU32::get),
        max_failures: array.max_failures.map(NonZeroU32::get),
        ..JobRequest::default()
    }
}

/// Lists the tasks of an array by state. `groups` are all except those that have succeeded.
pub(super) fn groups(spec: &ArraySpec, mut groups: BTreeMap<JobState, IndexSet>) -> Vec<TaskGroup> {
    let succeeded = groups
        .values()
        .fold(spec.tasks().clone(), |rest, tasks| rest.difference(tasks));
    groups.insert(JobState::Succeeded, succeeded);
    let groups = groups.into_iter().filter(|(_, tasks)| !tasks.is_empty());
    groups
        .map(|(state, tasks)| TaskGroup {
            state,
            count: tasks.len(),
            indices: Some(tasks.to_string()),
        })
        .collect()
}

/// Like [`groups`], without the indices.
pub(super) fn counts(spec: &ArraySpec, mut counts: BTreeMap<JobState, u64>) -> Vec<TaskGroup> {
    let succeeded = spec.tasks().len().saturating_sub(counts.values().sum());
    counts.insert(JobState::Succeeded, succeeded);
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    counts
        .map(|(state, count)| TaskGroup {
            state,
            count,
            indices: None,
        })
        .collect()
}

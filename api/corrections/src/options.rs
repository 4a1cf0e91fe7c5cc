//! Changes and compares the requests of jobs.

use std::collections::BTreeSet;

use api_types::jobs::request::JobRequest;
use serde_json::{Map, Value, json};
use study::Recipe;

use super::StudyJob;

/// A JSON merge patch (RFC 7386) for a job request.
pub type Changes = Map<String, Value>;

/// Applies changes.
///
/// # Errors
/// Why the result is no request.
pub fn patched(request: &JobRequest, changes: &Changes) -> Result<JobRequest, String> {
    if changes.is_empty() {
        return Ok(request.clone());
    }
    let mut merged = json!(request);
    notation::rerun::changes::apply(&mut merged, changes.clone().into());
    serde_json::from_value(merged).map_err(|error| error.to_string())
}

/// What differs between two requests, of all that decides what a task computes from its inputs.
pub(super) fn differences(old: &JobRequest, new: &JobRequest) -> Vec<String> {
    if std::ptr::eq(old, new) {
        return Vec::new();
    }
    Recipe::as_written(old).differences(&Recipe::as_written(new))
}

/// The same for two jobs with their rows.
pub(super) fn changes_between(old: &StudyJob, new: &StudyJob) -> BTreeSet<String> {
    let mut subjects = BTreeSet::from_iter(differences(&old.options, &new.options));
    if !old.sheet.is_copy_of(&new.sheet) {
        subjects.insert("the rows".into());
    }
    subjects
}

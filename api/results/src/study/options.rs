//! Changes and compares the requests of jobs.

use std::collections::BTreeSet;

use api_types::jobs::request::JobRequest;
use serde_json::{Map, Value, json};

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

/// How [`differences`] names the environment variables.
const VARIABLES: &str = "variables";
/// How [`changes_between`] names the results that a job takes.
pub(super) const INPUTS: &str = "inputs";

/// What differs between two requests, of all that decides what a task computes from its inputs.
pub(super) fn differences(old: &JobRequest, new: &JobRequest) -> Vec<&'static str> {
    let is_same_program = old.script == new.script
        && old.args == new.args
        && old.argv == new.argv
        && old.entrypoint == new.entrypoint
        && old.init_steps == new.init_steps;
    let has_same_paths = old.inputs == new.inputs
        && old.outputs == new.outputs
        && old.keep_on == new.keep_on
        && old.volumes == new.volumes
        && old.mounts == new.mounts
        && old.workdir == new.workdir
        && old.pass_on_results == new.pass_on_results
        && old.stdin == new.stdin
        && old.stdout == new.stdout
        && old.stderr == new.stderr;
    let subjects = [
        ("script", is_same_program),
        ("files", old.uploads == new.uploads),
        ("packages", old.environment == new.environment),
        ("image", old.image == new.image),
        (VARIABLES, old.env == new.env),
        (
            "options",
            has_same_paths && old.secrets == new.secrets && old.nodes == new.nodes,
        ),
    ];
    let differing = subjects.into_iter().filter(|(_, is_equal)| !is_equal);
    differing.map(|(subject, _)| subject).collect()
}

/// What differs between two jobs, of all that decides their results.
pub(super) fn changes_between(old: &StudyJob, new: &StudyJob) -> BTreeSet<String> {
    let mut subjects = differences(&old.options, &new.options);
    // Each variable is a subject of its own here.
    subjects.retain(|subject| *subject != VARIABLES);
    if !old.sheet.is_copy_of(&new.sheet) {
        subjects.push("rows");
    }
    if old.options.results_of != new.options.results_of {
        subjects.push(INPUTS);
    }
    let mut subjects = BTreeSet::from_iter(subjects.into_iter().map(str::to_owned));
    let before = &old.options.env;
    let after = &new.options.env;
    for name in before.keys().chain(after.keys()) {
        if before.get(name) != after.get(name) {
            subjects.insert(format!("variable {name}"));
        }
    }
    subjects
}

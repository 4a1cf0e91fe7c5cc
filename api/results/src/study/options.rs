//! Changes and compares the requests of jobs.

use api_types::jobs::request::JobRequest;
use serde_json::{Map, Value, json};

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
pub(super) const VARIABLES: &str = "variables";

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

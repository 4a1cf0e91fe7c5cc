//! The lines of `show` about the mounts and init steps of a job.

use api_types::jobs::Job;
use api_types::jobs::request::JobRequest;
use api_types::jobs::step::{Step, StepResult};

use super::{Field, command};
use crate::output::format;

/// One line for each mount, and one for each step with its result in the last attempt.
pub(super) fn fields(job: &Job) -> [Field; 2] {
    let lines = |lines: Vec<String>| (!lines.is_empty()).then(|| lines.join("\n"));
    let mounts = job.spec.iter().flat_map(|spec| &spec.mounts);
    let mounts = mounts.map(|it| format::sanitize(&format!("{} at {}", it.path, it.target)));
    let result = |index: usize| job.attempts.last()?.steps.get(index);
    let steps = job.spec.iter().flat_map(|spec| &spec.init_steps);
    let steps = (steps.enumerate()).map(|(index, step)| line(index + 1, step, result(index)));
    [
        ("mounts", lines(mounts.collect())),
        ("steps", lines(steps.collect())),
    ]
}

/// For example `2. make check (in gcc:14): exit code 1, ignored`.
fn line(number: usize, step: &Step, result: Option<&StepResult>) -> String {
    let command = command(&JobRequest {
        argv: step.argv.clone(),
        entrypoint: step.entrypoint.clone(),
        ..JobRequest::default()
    });
    let image = step.image.as_deref().map(format::sanitize);
    let image = image.map(|image| format!(" (in {image})"));
    let result = match result.map(|result| result.exit_code) {
        None => String::new(),
        Some(None) => ": ended".into(),
        Some(Some(code)) if code != 0 && step.ignore_error => {
            format!(": exit code {code}, ignored")
        }
        Some(Some(code)) => format!(": exit code {code}"),
    };
    format!("{number}. {command}{}{result}", image.unwrap_or_default())
}

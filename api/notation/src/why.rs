//! Words for the explanation of a pending job.

use api_types::scheduling::why::Suggestion;

use crate::format::{self, span};

/// Shown if a program orders the jobs.
pub const FALLBACK: &str =
    "a program orders the jobs; position and start are those of its fallback, multifactor";

/// Says which change would start a job sooner. `job` is `None` if it was not submitted.
pub fn advice(suggestion: &Suggestion, job: Option<u64>) -> String {
    let options = options(suggestion);
    let change = match &suggestion.without_constraint {
        Some(label) => {
            let quoted = shlex::try_quote(label).unwrap_or_default();
            format!("without --constraint {quoted}")
        }
        None => format!("with {options}"),
    };
    let when = if suggestion.starts_now {
        "now"
    } else {
        "sooner"
    };
    let how = match (job, suggestion.can_update) {
        (Some(job), true) => format!(": goctl update {job} {options}"),
        (Some(_), false) => "; that requires a new job".into(),
        (None, _) => String::new(),
    };
    format::sanitize(&format!("{change} it would start {when}{how}"))
}

/// The options that make the suggested change.
pub fn options(new: &Suggestion) -> String {
    let model = new.gpu_model.as_ref().map(|model| format!(":{model}"));
    let memory = |bytes| format!("--mem {}", format::exact_size(bytes));
    let options = [
        new.time_limit_seconds
            .map(|it| format!("--time {}", span(it))),
        new.cpu.map(|cpu| format!("--cpu {}", format::cpus(cpu))),
        new.memory_bytes.map(memory),
        new.gpus
            .map(|gpus| format!("--gpus {gpus}{}", model.unwrap_or_default())),
        new.nodes.map(|nodes| format!("--nodes {nodes}")),
        new.exclusive.map(|_| "--no-exclusive".into()),
        new.nice.map(|nice| format!("--nice {nice}")),
    ];
    options.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// What a diagnosis without suspects says.
pub const NO_SUSPECT: &str = "nothing that the cluster knows; it does not see changes in volumes";

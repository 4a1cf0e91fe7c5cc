//! `why` and `submit --check`: explain why a job is pending, or would be.

use api_types::job::JobState;
use api_types::why::{Explanation, StartEstimate, Suggestion};

use super::outcome;
use crate::args::why::Why;
use crate::client::Request;
use crate::error::CliError;
use crate::output::{View, fields, format};
use crate::resolve;
use crate::session::Session;

/// Shown if a program orders the jobs.
const FALLBACK: &str =
    "a program orders the jobs; position and start are those of its fallback, multifactor";

/// `goctl why`.
///
/// # Errors
/// Returns an error if the job does not exist.
pub async fn why(session: &Session, args: &Why) -> Result<(), CliError> {
    let client = session.client()?;
    let id = resolve::one(client, &args.job).await?;
    let request = Request::get(format!("/jobs/{id}/why"));
    let explanation: Explanation = client.request_json(&request).await?;
    if !explanation.pending {
        let job = resolve::job(client, id).await?;
        let reason = job.reason.as_deref().map(format::sanitize);
        let reason = reason.map(|it| format!(": {it}")).unwrap_or_default();
        let line = format!("{}{reason}\n", outcome::describe(&job));
        return session.output.print_one(&explanation, |_| line);
    }
    let title = match explanation.task.filter(|_| id.task.is_none()) {
        Some(index) => format!("job {id} has pending tasks; the next is {id}_{index}"),
        None => format!("job {id} is {}", explanation.state.as_str()),
    };
    session.output.print_one(&explanation, |view| {
        format!("{title}\n{}", details(&explanation, Some(id.job), view))
    })
}

/// Prints the explanation of a job that was not submitted.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn print_check(session: &Session, explanation: &Explanation) -> Result<(), CliError> {
    let result = match (explanation.state, explanation.blockers.is_empty()) {
        (JobState::DependencyFailed, _) => "would not run: its dependency has failed",
        (_, true) => "would start now",
        (_, false) => "would be pending",
    };
    let subject = match explanation.task {
        Some(_) if explanation.pending => "the first task of the job",
        Some(_) | None => "the job",
    };
    session.output.print_one(explanation, |view| {
        let details = details(explanation, None, view);
        format!("{subject} {result}; nothing was submitted\n{details}")
    })
}

/// `job` is `None` for a job that was not submitted.
fn details(explanation: &Explanation, job: Option<u64>, view: &View) -> String {
    let lines = |lines: Vec<String>| {
        let lines: Vec<_> = lines.iter().map(|line| format::sanitize(line)).collect();
        (!lines.is_empty()).then(|| lines.join("\n"))
    };
    let blockers = explanation.blockers.iter();
    let blockers = blockers.map(|it| format!("{:?}: {}", it.reason_code, it.reason));
    let nodes = explanation.nodes.iter();
    let nodes = nodes.map(|nodes| format!("{}: {}", nodes.count, nodes.message));
    let none = job.map(|_| "none; the job is about to start".to_owned());
    let start = explanation.start.as_ref();
    let start = start.map(|start| estimate(start, &explanation.time, view));
    let unknown = explanation.start_unknown.as_deref().map(format::sanitize);
    let suggestion = explanation.suggestion.as_ref();
    fields::format_fields(&[
        ("blockers", lines(blockers.collect()).or(none)),
        ("nodes", lines(nodes.collect())),
        (
            "position",
            explanation.position.map(|it| format!("{it} in the queue")),
        ),
        (
            "start",
            start.or(unknown.map(|it| format!("unknown: {it}"))),
        ),
        ("sooner", suggestion.map(|it| advice(it, job))),
        ("note", explanation.is_fallback.then(|| FALLBACK.into())),
    ])
}

/// `in 12m (earliest in 2m, latest in 1h30m)`. `now` is the time of the server.
fn estimate(start: &StartEstimate, now: &str, view: &View) -> String {
    let time = |at: &str| match format::seconds_between(now, Some(at), view.now) {
        Some(0) => "now".to_owned(),
        Some(seconds) if view.interactive && !view.utc => {
            let unit = if seconds < 60 { 1 } else { 60 };
            format!("in {}", span((seconds + unit / 2) / unit * unit))
        }
        Some(_) | None => format::clock(at, view),
    };
    let (expected, earliest) = (time(&start.expected), time(&start.earliest));
    let latest = start.latest.as_deref().map_or("unknown".into(), time);
    match earliest == latest {
        true => expected,
        false => format!("{expected} (earliest {earliest}, latest {latest})"),
    }
}

fn advice(suggestion: &Suggestion, job: Option<u64>) -> String {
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
fn options(new: &Suggestion) -> String {
    let model = new.gpu_model.as_ref().map(|model| format!(":{model}"));
    // `format::size` would round down.
    let memory = |bytes: u64| match bytes % (1 << 30) {
        0 => format!("--mem {}G", bytes >> 30),
        _ => format!("--mem {}M", bytes >> 20),
    };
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

/// Formats a duration as `--time` takes it: `1h30m`.
pub(super) fn span(seconds: u64) -> String {
    let parts = [
        (seconds / 86_400, 'd'),
        (seconds / 3_600 % 24, 'h'),
        (seconds / 60 % 60, 'm'),
        (seconds % 60, 's'),
    ];
    let parts = parts.into_iter().filter(|(count, _)| *count > 0);
    parts
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;
    use crate::args::job::DirectiveLine;

    #[test]
    fn suggested_options_set_the_suggested_fields() -> Result<(), Box<dyn std::error::Error>> {
        for fields in [
            json!({"time_limit_seconds": 90_060}),
            json!({"cpu": 0.3, "memory_bytes": 1_040 << 20}),
            json!({"memory_bytes": 5_u64 << 30, "nodes": 3, "nice": 0}),
            json!({"gpus": 2, "gpu_model": "a100"}),
        ] {
            let mut suggestion = fields.clone();
            (suggestion["starts_now"], suggestion["can_update"]) = (json!(true), json!(true));
            let options = options(&serde_json::from_value(suggestion)?);
            let line = DirectiveLine::try_parse_from(options.split(' '))?;
            let mut request = api_types::job_request::JobRequest::default();
            assert!(line.options.apply(&mut request, &[].into()).is_ok());
            assert_eq!(json!(request), fields, "{options}");
        }
        Ok(())
    }
}

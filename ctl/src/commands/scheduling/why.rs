//! `why` and `submit --check`: explain why a job is pending, or would be, or has failed.

use api_types::jobs::JobState;
use api_types::jobs::diagnosis::Diagnosis;
use api_types::scheduling::why::{Explanation, StartEstimate};
use notation::format::span;
use notation::why::{FALLBACK, NO_SUSPECT, advice};
use serde::Serialize;

use crate::args::why::Why;
use crate::client::Request;
use crate::commands::jobs::failures::{self, has_lost_tasks};
use crate::commands::jobs::outcome;
use crate::error::CliError;
use crate::output::{View, fields, format};
use crate::resolve;
use crate::session::Session;

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    explanation: &'a Explanation,
    #[serde(skip_serializing_if = "Option::is_none")]
    diagnosis: Option<Diagnosis>,
}

/// `goctl why`.
///
/// # Errors
/// Returns an error if the job does not exist.
pub async fn why(session: &Session, args: &Why) -> Result<(), CliError> {
    let client = session.client()?;
    let id = resolve::one(client, &args.job).await?;
    let request = Request::get(format!("/jobs/{id}/why"));
    let explanation: Explanation = client.request_json(&request).await?;
    let job = resolve::job(client, id).await?;
    let mut diagnosis = None;
    if outcome::count_tasks(&job, notation::outcome::has_failed) > 0 {
        match client
            .request_json(&Request::get(format!("/jobs/{id}/diagnosis")))
            .await
        {
            Err(error) => session.output.status(&format!(
                "warning: cannot compare the failure: {}",
                error.message
            )),
            Ok(found) => diagnosis = Some(found),
        }
    }
    let rerun = has_lost_tasks(&job).then(|| format!("goctl rerun --missing {id}"));
    let mut failures = diagnosis
        .as_ref()
        .map(|diagnosis| comparison(diagnosis, rerun))
        .unwrap_or_default();
    if !session.output.is_document() {
        let mut cause = Box::pin(failures::explain(client, &job, session.output.view)).await;
        cause.retain(|(name, _)| *name != "rerun" || !has_lost_tasks(&job));
        failures += &fields::format_fields(&cause);
    }
    let report = Report {
        explanation: &explanation,
        diagnosis,
    };
    if !explanation.pending {
        let reason = job.reason.as_deref().map(format::sanitize);
        let reason = reason.map(|it| format!(": {it}")).unwrap_or_default();
        let line = format!("{}{reason}\n{failures}", outcome::describe(&job));
        return session.output.print_one(&report, |_| line);
    }
    let title = match explanation.task.filter(|_| id.task.is_none()) {
        Some(index) => format!("job {id} has pending tasks; the next is {id}_{index}"),
        None => format!("job {id} is {}", explanation.state.as_str()),
    };
    let unknown = outcome::count_tasks(&job, |state| state == JobState::Unknown);
    let reason = job.reason.as_deref().filter(|_| unknown > 0);
    let subject = if unknown == 1 { "task is" } else { "tasks are" };
    let down = reason.map(|it| format!("{unknown} {subject} unknown: {}\n", format::sanitize(it)));
    let down = down.unwrap_or_default();
    session.output.print_one(&report, |view| {
        format!(
            "{title}\n{down}{}{failures}",
            details(&explanation, Some(id.job), view)
        )
    })
}

fn comparison(diagnosis: &Diagnosis, rerun: Option<String>) -> String {
    let [suspects, differences] = [&diagnosis.suspects, &diagnosis.differences].map(|clues| {
        (!clues.is_empty()).then(|| {
            Vec::from_iter(clues.iter().map(|clue| format::sanitize(&clue.message))).join("\n")
        })
    });
    let success = diagnosis.last_success;
    fields::format_fields(&[
        ("last success", success.map(|id| format!("job {id}"))),
        ("suspects", suspects.or(success.map(|_| NO_SUSPECT.into()))),
        ("also differs", differences),
        ("rerun", rerun),
    ])
}

/// Prints the explanation of a job that was not submitted.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn print_check(session: &Session, explanation: &Explanation) -> Result<(), CliError> {
    for warning in &explanation.warnings {
        crate::output::warn_once(warning);
    }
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

#[cfg(test)]
mod tests {
    use notation::job::options::LineParser;
    use notation::why::options;
    use serde_json::json;

    use crate::environment::Environment;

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
            let words: Vec<String> = options.split(' ').map(String::from).collect();
            let line = LineParser::default()
                .parse(&words)
                .map_err(|error| error.message)?;
            let mut request = api_types::jobs::request::JobRequest::default();
            assert!(line.apply(&mut request, &Environment::default()).is_ok());
            assert_eq!(json!(request), fields, "{options}");
        }
        Ok(())
    }
}

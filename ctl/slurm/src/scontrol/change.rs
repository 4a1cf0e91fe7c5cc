//! The commands of `scontrol` that change jobs.

use api_types::jobs::update::{ControlRequest, UpdateRequest, UpdateResponse};
use notation::outcome::why_unchanged;
use reqwest::Method;
use serde::Serialize;

use crate::context::Context;
use crate::options::{invalid, items, refused};
use crate::select::targets;
use crate::values::{self, Target};
use ctl::client::Request;
use ctl::error::CliError;
use ctl::output::format::sanitize;
use ctl::output::print_stderr;

/// `hold`, `uhold`, `release`, `requeue`, `suspend` and `resume`.
pub(super) async fn control(
    context: &Context<'_>,
    verb: &str,
    args: &[String],
) -> Result<u8, CliError> {
    let ids = args.iter().filter_map(|arg| arg.rsplit('=').next());
    let targets = targets(ids.flat_map(items))?;
    if ["hold", "uhold", "release"].contains(&verb) {
        let body = UpdateRequest {
            ids: whole_jobs(&targets)?,
            hold: Some(verb != "release"),
            ..UpdateRequest::default()
        };
        return send(context, "update", &body).await;
    }
    if targets.is_empty() {
        return Err(no_job());
    }
    let (tasks, jobs): (Vec<_>, Vec<_>) = targets.into_iter().partition(|it| it.tasks.is_some());
    let jobs = (!jobs.is_empty()).then(|| ControlRequest {
        ids: jobs.iter().map(|target| target.job).collect(),
        tasks: None,
    });
    let tasks = tasks.into_iter().map(|target| ControlRequest {
        ids: vec![target.job],
        tasks: target.tasks,
    });
    let mut exit_code = 0;
    for body in jobs.into_iter().chain(tasks) {
        exit_code |= send(context, verb, &body).await?;
    }
    Ok(exit_code)
}

/// `update JobId=12 TimeLimit=30`.
pub(super) async fn update(context: &Context<'_>, args: &[String]) -> Result<u8, CliError> {
    let (mut body, mut jobs) = (UpdateRequest::default(), Vec::new());
    for arg in args {
        let (key, value) = arg.split_once('=').unwrap_or((arg, ""));
        let not_number = |_| invalid(key, value, "a whole number");
        match key.to_lowercase().as_str() {
            "job" | "jobid" => jobs.extend(targets(items(value))?),
            "nice" => body.nice = Some(value.parse().map_err(not_number)?),
            "partition" => body.queue = Some(value.into()),
            "arraytaskthrottle" => body.max_running = Some(value.parse().map_err(not_number)?),
            "timelimit" => {
                let limit = values::time_limit(value).ok().flatten();
                let limit = limit.filter(|_| !value.starts_with('+'));
                let invalid = || invalid(key, value, "the whole limit, such as 90 or 1-12");
                body.time_limit_seconds = Some(limit.ok_or_else(invalid)?);
            }
            _ => {
                let remedy = "see scontrol --help; for nodes and queues use goctl admin";
                return Err(refused(&format!("updating {key}"), remedy));
            }
        }
    }
    body.ids = whole_jobs(&jobs)?;
    send(context, "update", &body).await
}

fn whole_jobs(targets: &[Target]) -> Result<Vec<u64>, CliError> {
    if targets.is_empty() {
        return Err(no_job());
    }
    if targets.iter().any(|target| target.tasks.is_some()) {
        return Err(refused("changing single tasks", "name the whole array"));
    }
    Ok(targets.iter().map(|target| target.job).collect())
}

fn no_job() -> CliError {
    CliError::usage("no job ID given").hint("see scontrol --help")
}

/// Sends a change, and returns the exit code: 1 if a job is unchanged.
async fn send(context: &Context<'_>, action: &str, body: &impl Serialize) -> Result<u8, CliError> {
    let mut request = Request::new(Method::POST, format!("/jobs:{action}")).body(body)?;
    // A repeated requeue could stop the next attempt.
    if action != "requeue" {
        request = request.idempotent();
    }
    let response: UpdateResponse = context.client.request_json(&request).await?;
    let mut exit_code = 0;
    for job in &response.items {
        if let Some(why) = why_unchanged(job).map(sanitize) {
            print_stderr(&format!("scontrol: error: job {}: {why}", job.id));
            exit_code = 1;
        }
    }
    Ok(exit_code)
}

//! Refuses a script whose `#GO` lines have changed. A rerun ignores them, because they would undo
//! what was typed for the old job.

use std::path::Path;

use api_types::files::FileQuery;
use api_types::jobs::request::JobRequest;
use api_types::jobs::{Job, JobRef};
use notation::job::{Program, directive};
use notation::parse::indices;
use notation::rerun::name_in_place;

use crate::args::job::Rerun;
use crate::client::{Client, Request};
use crate::error::CliError;
use crate::job_request;

pub(in crate::commands) fn require_same(path: &str, old: &str, new: &str) -> Result<(), CliError> {
    if words(old) == words(new) {
        return Ok(());
    }
    let message = format!("the #GO lines of {path} have changed, and a rerun ignores them");
    Err(refusal(message))
}

/// The request has no copy of a script that runs in place, so this reads that of a task.
pub(super) async fn check_in_place(
    client: &Client,
    args: &Rerun,
    job: &Job,
    request: &JobRequest,
) -> Result<(), CliError> {
    let Some(name) = request.script.as_deref().and_then(name_in_place) else {
        return Ok(());
    };
    let path = args.script.first().map_or(&*name, String::as_str);
    let is_replaced = !args.script.is_empty() || args.options.has("upload");
    if args.accept || !is_replaced || !path.ends_with(&*name) || !Path::new(path).is_file() {
        return Ok(());
    }
    let program =
        job_request::load_script(path, &[], false, &mut std::io::empty(), &mut Vec::new());
    let Program::Script { text, .. } = program? else {
        unreachable!("load_script returns a script");
    };
    match earlier_copy(client, job, &name).await {
        Some(old) => require_same(path, &old, &text),
        None if words(&text).is_empty() => Ok(()),
        None => Err(refusal(format!(
            "a rerun ignores the #GO lines of {path}, and job {} no longer has the old ones",
            job.id
        ))),
    }
}

async fn earlier_copy(client: &Client, job: &Job, name: &str) -> Option<String> {
    let request = job.full_request()?;
    let listed = request.only_tasks.as_ref().or(request.array.as_ref());
    let first = listed.and_then(|text| Some(indices::parse(text)?.first()?.first));
    let task = JobRef {
        job: job.id,
        task: job.array.is_some().then(|| first.unwrap_or(0)),
    };
    let query = FileQuery {
        path: format!("work/{name}"),
        attempt: None,
    };
    let request = Request::get(format!("/jobs/{task}/files/content"));
    let response = client.execute_retrying(&request.query(&query).ok()?).await;
    response.ok()?.text().await.ok()
}

fn words(script: &str) -> Vec<String> {
    let lines = directive::parse(script).unwrap_or_default();
    lines.into_iter().flat_map(|line| line.words).collect()
}

fn refusal(message: String) -> CliError {
    let hint = "submit it anew; or type the changed options before it, and add --accept";
    CliError::usage(message).field("SCRIPT").hint(hint)
}

//! Waits for the job that builds the environment of `goctl run`.

use api_types::files::upload::Upload;
use api_types::jobs::request::JobRequest;
use api_types::jobs::{JobRef, JobState};
use api_types::query::LogQuery;

use crate::client::{Client, Request, percent_encode};
use crate::commands::jobs::{outcome, wait};
use crate::error::CliError;
use crate::output::{format, print_stderr};
use crate::session::Session;

/// How much of the end of a failed build's error output is printed.
const MESSAGE_BYTES_MAX: i64 = 16 << 10;

/// Waits until the environment of a job is built. If that fails, prints the solver's message; the
/// job then ends as `dependency_failed`.
///
/// # Errors
/// Returns an error if no head responds.
pub async fn follow(session: &Session, request: &JobRequest) -> Result<(), CliError> {
    let Some(id) = &request.environment else {
        return Ok(());
    };
    let client = session.client()?;
    let show = Request::get(format!("/uploads/{}", percent_encode(id)));
    let upload: Upload = client.request_json_retrying(&show).await?;
    let Some(build) = upload.build.filter(|_| !upload.complete).map(JobRef::from) else {
        return Ok(());
    };
    let job = wait::until_finished(client, build).await?;
    if job.state == JobState::Succeeded {
        return Ok(());
    }
    let name = format::sanitize(&upload.name);
    print_stderr(&format!("cannot build {name}: {}", outcome::describe(&job)));
    for line in error_output(client, build)
        .await
        .unwrap_or_default()
        .lines()
    {
        print_stderr(&format!("  {}", format::sanitize(line)));
    }
    Ok(())
}

/// `None` if the job has not started, or its node is unreachable.
pub(crate) async fn error_output(client: &Client, job: JobRef) -> Option<String> {
    let query = LogQuery {
        stream: Some("stderr".into()),
        offset: Some(-MESSAGE_BYTES_MAX),
        ..LogQuery::default()
    };
    let request = Request::get(format!("/jobs/{job}/logs"))
        .query(&query)
        .ok()?;
    let bytes = client.send(&request).await.ok()?.bytes().await.ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

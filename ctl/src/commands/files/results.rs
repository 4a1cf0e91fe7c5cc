//! What a job says about its own work: progress, summary and result.

use api_types::files::results::{Progress, Summary};
use api_types::jobs::{Job, JobRef};
pub use notation::outcome::percent;
use serde_json::Value;

use crate::client::{Client, Request};
use crate::output::format;

/// Returns the progress of a job or task; `None` if it has reported none or its node does not
/// respond.
pub async fn progress(client: &Client, id: JobRef) -> Option<Progress> {
    let request = Request::get(format!("/jobs/{id}/progress"));
    let progress: Progress = client.request_json(&request).await.ok()?;
    progress.fraction.is_some().then_some(progress)
}

/// Returns the summary of a job, or the reason why it is unavailable.
pub async fn summary(client: &Client, id: JobRef) -> Result<Summary, String> {
    let request = Request::get(format!("/jobs/{id}/summary"));
    match client.request_json::<Summary>(&request).await {
        Ok(summary) if summary.markdown.is_empty() => Err("the file was removed".into()),
        result => result.map_err(|error| error.message),
    }
}

/// Formats a progress: `42% epoch 3`.
pub fn format_progress(progress: &Progress) -> String {
    let text = format!(
        "{}% {}",
        percent(progress),
        format::sanitize(&progress.text)
    );
    text.trim_end().into()
}

/// Formats a summary as plain lines.
pub fn format_summary(summary: &Summary) -> String {
    let lines = summary.markdown.lines().map(format::sanitize);
    let more = summary.truncated.then(|| "…".into());
    lines.chain(more).collect::<Vec<_>>().join("\n")
}

/// Formats the result of a job as JSON in one line.
pub fn format_result(job: &Job) -> Option<String> {
    let json = job.result.as_ref().map(Value::to_string);
    json.as_deref().map(format::sanitize)
}

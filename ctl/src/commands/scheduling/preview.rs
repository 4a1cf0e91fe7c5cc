//! `--preview`: which jobs the change of an administrator would affect.

use api_types::scheduling::preview::{AffectedJob, Preview, PreviewKind, PreviewRequest};
use notation::format::span;
use reqwest::Method;

use crate::client::Request;
use crate::error::CliError;
use crate::output::table::Column;
use crate::output::table::ColumnPriority::{Always, Normal};
use crate::output::{Format, format};
use crate::session::Session;

/// Prints the preview of a change.
///
/// # Errors
/// Returns the error that the change would get.
pub async fn print(
    session: &Session,
    kind: PreviewKind,
    name: String,
    request: Option<serde_json::Value>,
) -> Result<(), CliError> {
    let change = PreviewRequest {
        kind,
        name,
        request,
    };
    let request = Request::new(Method::POST, "/previews")
        .body(&change)?
        .idempotent();
    let preview: Preview = session.client()?.request_json(&request).await?;
    let output = &session.output;
    if output.format == Format::Csv {
        return output.list(&preview.items, &columns());
    }
    if matches!(output.format, Format::Table | Format::Wide) && !preview.items.is_empty() {
        output.list(&preview.items, &columns())?;
    }
    output.print_one(&preview, |_| summary(&preview))
}

fn summary(preview: &Preview) -> String {
    let counts = [
        (preview.never, "would never start"),
        (preview.preempted, "would be preempted"),
        (preview.later, "would start later"),
        (preview.sooner, "would start sooner"),
        (preview.undecided, "may be affected, too far ahead to tell"),
    ];
    let mut parts = Vec::from_iter(
        counts
            .into_iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| {
                format!("{count} job{} {what}", if count == 1 { "" } else { "s" })
            }),
    );
    if parts.is_empty() {
        parts.push("no current job would move by 30 s or more".into());
    }
    format!("{}; nothing was changed\n", parts.join(", "))
}

fn columns() -> [Column<AffectedJob>; 6] {
    [
        Column::right("id", Always, |job, _| job.id.to_string()),
        Column::left("name", Normal, |job, _| format::sanitize(&job.name)),
        Column::left("owner", Always, |job, _| format::sanitize(&job.owner)),
        Column::left("effect", Always, |job, _| format::sanitize(&job.effect)),
        Column::right("shift", Always, |job: &AffectedJob, _| {
            job.shift_seconds
                .map_or("-".into(), |seconds| span((seconds + 30) / 60 * 60))
        })
        .csv("shift_seconds", |job, _| {
            format::or_empty(job.shift_seconds)
        }),
        Column::left("reason", Normal, |job, _| {
            format::sanitize(job.reason.as_deref().unwrap_or_default())
        }),
    ]
}

//! Progress and summary of a job. Both are read from its node on request, so that a job can change
//! them as often as it likes.

use api_types::files::results::{Progress, Summary};
use futures_util::StreamExt;
use model::JobRef;
use model::files::results::{PROGRESS_FILE, SUMMARY_FILE};
use model::limits::RESULT_FILE_BYTES_MAX;

use super::stream::from_node;
use super::{Access, node_error};
use crate::backend::BackendError;
use crate::backend::files::{FileError, OpenFile};
use crate::front_end::extract::{JobIdPath, Json};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bytes at the end of the progress file that are searched for a valid line.
const PROGRESS_BYTES_MAX: u64 = 4 << 10;
/// Characters of the text of a progress line.
const PROGRESS_TEXT_MAX: usize = 200;

/// The start or the end of a file.
#[derive(Clone, Copy)]
enum Part {
    First(u64),
    Last(u64),
}

/// A part of a file as text.
#[derive(Default)]
struct Excerpt {
    text: String,
    /// True if the file is longer.
    is_partial: bool,
}

/// Show the progress that a job has written to the file `$GO_PROGRESS`.
///
/// It is read from the node of the current or last attempt.
#[utoipa::path(
    get, path = "/jobs/{id}/progress", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Progress)),
)]
pub(crate) async fn job_progress(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<Progress>, Error> {
    let end = read_result_file(&caller, id, PROGRESS_FILE, Part::Last(PROGRESS_BYTES_MAX));
    let end = end.await?;
    let lines = end
        .text
        .split(['\n', '\r'])
        .skip(usize::from(end.is_partial));
    Ok(Json(
        lines.filter_map(parse_progress).last().unwrap_or_default(),
    ))
}

/// Show the summary that a job has written to the file `$GO_SUMMARY`.
///
/// It is read from the node of the current or last attempt.
#[utoipa::path(
    get, path = "/jobs/{id}/summary", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Summary)),
)]
pub(crate) async fn job_summary(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<Summary>, Error> {
    let start = read_result_file(
        &caller,
        id,
        SUMMARY_FILE,
        Part::First(RESULT_FILE_BYTES_MAX),
    );
    let start = start.await?;
    let is_hidden = |c: char| api_types::text::is_layout_control(c) && c != '\n' && c != '\t';
    Ok(Json(Summary {
        markdown: start.text.replace(is_hidden, ""),
        truncated: start.is_partial,
    }))
}

/// Reads a part of a file in the working directory. Anything but a readable file is empty.
async fn read_result_file(
    caller: &Caller,
    id: JobRef,
    name: &str,
    part: Part,
) -> Result<Excerpt, Error> {
    let path = format!("work/{name}");
    let target = caller.find_file(id, None, path, Access::Read).await?;

    let read =
        async { read_part(Box::pin(super::source::open(caller, &target)).await?, part).await };
    match from_node(read).await {
        Err(BackendError::File(
            FileError::Missing
            | FileError::NoDirectory
            | FileError::NotFile
            | FileError::IsDirectory
            | FileError::Denied,
            _,
        )) => Ok(Excerpt::default()),
        result => result.map_err(|error| node_error(error, &target.node)),
    }
}

async fn read_part(file: OpenFile, part: Part) -> Result<Excerpt, BackendError> {
    let (offset, length) = match part {
        Part::First(max) => (0, file.length.min(max)),
        Part::Last(max) => (file.length.saturating_sub(max), file.length.min(max)),
    };
    let wanted = usize::try_from(length).unwrap_or(0);
    let mut content = (file.send)(offset, length);
    let mut bytes = Vec::new();
    while bytes.len() < wanted
        && let Some(chunk) = content.next().await
    {
        match (chunk, part) {
            (Ok(chunk), _) => bytes.extend_from_slice(&chunk),
            // The job has truncated the file since it was opened, to write its next line.
            (Err(_), Part::Last(_)) => return Ok(Excerpt::default()),
            (Err(error), Part::First(_)) => return Err(error),
        }
    }
    bytes.truncate(wanted);
    Ok(Excerpt {
        text: String::from_utf8_lossy(&bytes).into_owned(),
        is_partial: length < file.length,
    })
}

/// Parses `0.42`, `42%` or `21/50`, and the text after it.
fn parse_progress(line: &str) -> Option<Progress> {
    let line = line.trim();
    let (amount, text) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    let (done, total) = match amount.strip_suffix('%') {
        Some(percent) => (percent, "100"),
        None => amount.split_once('/').unwrap_or((amount, "1")),
    };
    let fraction = done.parse::<f64>().ok()? / total.parse::<f64>().ok()?;
    let text = text
        .trim()
        .chars()
        .filter(|c| !api_types::text::is_layout_control(*c));
    (0.0..=1.0).contains(&fraction).then(|| Progress {
        fraction: Some(fraction.abs()),
        text: text.take(PROGRESS_TEXT_MAX).collect(),
    })
}

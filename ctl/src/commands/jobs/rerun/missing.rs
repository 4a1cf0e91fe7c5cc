//! `rerun --missing`: finds the tasks of a job that have no result.

use std::ops::RangeInclusive;

use api_types::files::record::{FileRecordKind, TaskFilesQuery};
use api_types::jobs::{Job, JobState};
use notation::outcome::{count_tasks, has_failed};
use notation::rerun::Selection;

use crate::client::Client;
use crate::client::records::RecordStream;
use crate::error::{CliError, ErrorKind};
use crate::output::{format, print_stderr};
use crate::session::Session;

/// Selects the failed tasks, the succeeded ones without output, and on request the cancelled ones.
pub(super) async fn select(
    session: &Session,
    job: &Job,
    with_cancelled: bool,
) -> Result<Selection, CliError> {
    let id = job.id;
    let is_selected = |state| has_failed(state) || with_cancelled && state == JobState::Cancelled;
    let by_state = count_tasks(job, is_selected);
    let ranges = without_output(session.client()?, id).await?;
    let lost: u64 = ranges
        .iter()
        .map(|range| u64::from(range.end() - range.start()) + 1)
        .sum();
    let unknown = count_tasks(job, |state| state == JobState::Unknown);
    if unknown > 0 {
        print_stderr(&format!(
            "warning: tasks that may still run on a node that is down are left out ({unknown}); \
             an operator can mark job {id} as lost"
        ));
    }
    if by_state + lost == 0 {
        let so_far = if job.finished_at.is_none() {
            " so far"
        } else {
            ""
        };
        let message = format!("job {id} has no failed tasks{so_far}, and no output is missing");
        return Err(
            CliError::new(ErrorKind::Conflict, message).hint(format!("see goctl show {id}"))
        );
    }
    session.output.status(&format!(
        "tasks without a result: {} that did not succeed, {} whose output is unavailable",
        format::grouped(by_state),
        format::grouped(lost)
    ));
    let tasks = job
        .array
        .as_ref()
        .filter(|array| !array.is_gang)
        .map(|array| {
            let groups = array.states.iter().filter(|group| is_selected(group.state));
            let lost = ranges
                .iter()
                .map(|range| format!("{}-{}", range.start(), range.end()));
            Vec::from_iter(groups.filter_map(|group| group.indices.clone()).chain(lost)).join(",")
        });
    Ok(Selection {
        tasks,
        ..Selection::default()
    })
}

/// The succeeded tasks that `logs` would name as missing.
async fn without_output(client: &Client, job: u64) -> Result<Vec<RangeInclusive<u32>>, CliError> {
    let query = TaskFilesQuery {
        state: Some(JobState::Succeeded.as_str().into()),
        logs: Some("stdout".into()),
        tail: Some(0),
        ..TaskFilesQuery::default()
    };
    let mut stream = RecordStream::open(client, format!("/jobs/{job}/tasks/files"), &query).await?;
    let mut ranges: Vec<RangeInclusive<u32>> = Vec::new();
    let mut index = 0;
    while let Some((record, _)) = stream.next().await? {
        match (record.kind, ranges.last_mut()) {
            (FileRecordKind::Task, _) => index = record.task.unwrap_or(0),
            (FileRecordKind::Unavailable | FileRecordKind::Removed, Some(last))
                if index.saturating_sub(1) <= *last.end() =>
            {
                *last = *last.start()..=index.max(*last.end())
            }
            (FileRecordKind::Unavailable | FileRecordKind::Removed, _) => {
                ranges.push(index..=index)
            }
            _ => {}
        }
    }
    Ok(ranges)
}

//! `rerun --missing`: finds the tasks of a job that have no result.

use std::collections::BTreeSet;

use api_types::files::kept::{KeptJob, KeptState};
use api_types::files::record::{FileRecordKind, TaskFilesQuery};
use api_types::jobs::{Job, JobState};
use notation::outcome::{count_tasks, has_failed};
use notation::parse::indices::task_indices;
use notation::parse::selector::ALL_INDICES;
use notation::rerun::Selection;

use crate::client::Client;
use crate::client::records::RecordStream;
use crate::error::{CliError, ErrorKind};
use crate::output::{format, print_stderr};
use crate::resolve;
use crate::session::Session;

/// Selects the failed tasks, the succeeded ones without output, and on request the cancelled ones.
pub(super) async fn select(
    session: &Session,
    job: &Job,
    with_cancelled: bool,
) -> Result<Selection, CliError> {
    let id = job.id;
    let is_selected = |state| has_failed(state) || with_cancelled && state == JobState::Cancelled;
    let client = session.client()?;
    let (mut failed, mut gone) = (
        indices(job, is_selected),
        without_output(client, job).await?,
    );
    for repair in job.lineage.iter().flat_map(|lineage| &lineage.repaired_by) {
        let repair = resolve::job(client, (*repair).into()).await?;
        let succeeded = indices(&repair, |state| state == JobState::Succeeded);
        let repaired = &succeeded - &without_output(client, &repair).await?;
        (failed, gone) = (&failed - &repaired, &gone - &repaired);
    }
    let (by_state, lost) = (failed.len() as u64, gone.len() as u64);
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
        let hint = match kept(job) {
            Some(_) => format!("for files that were not kept, use goctl rerun {id}"),
            None => format!("see goctl show {id}"),
        };
        return Err(CliError::new(ErrorKind::Conflict, message).hint(hint));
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
        .map(|_| to_ranges(&failed | &gone));
    Ok(Selection {
        tasks,
        ..Selection::default()
    })
}

/// The succeeded tasks that `logs` would name as missing, or whose kept results are.
async fn without_output(client: &Client, job: &Job) -> Result<BTreeSet<u32>, CliError> {
    let query = TaskFilesQuery {
        state: Some(JobState::Succeeded.as_str().into()),
        logs: Some("stdout".into()),
        tail: Some(0),
        ..TaskFilesQuery::default()
    };
    let mut gone = unavailable(client, job.id, &query).await?;
    let request = job
        .full_request()
        .filter(|request| request.keep_on.is_some());
    let on_volume = request.map_or(&[][..], |request| &request.keep);
    let incomplete = kept(job).filter(|kept| kept.state == KeptState::Incomplete);
    let doubtful = incomplete.iter().flat_map(|kept| &kept.paths);
    for path in BTreeSet::from_iter(doubtful.chain(on_volume)) {
        let files = TaskFilesQuery {
            state: query.state.clone(),
            path: Some(if path == "." {
                "work".into()
            } else {
                format!("work/{path}")
            }),
            // Their sizes and times are compared, which needs no transfer.
            only_names: on_volume.contains(path).then_some(true),
            ..TaskFilesQuery::default()
        };
        gone.extend(unavailable(client, job.id, &files).await?);
    }
    Ok(gone)
}

fn kept(job: &Job) -> Option<&KeptJob> {
    job.lineage.as_ref()?.kept.as_ref()
}

/// The tasks of which a download lacks more than inputs.
async fn unavailable(
    client: &Client,
    job: u64,
    query: &TaskFilesQuery,
) -> Result<BTreeSet<u32>, CliError> {
    let mut stream = RecordStream::open(client, format!("/jobs/{job}/tasks/files"), query).await?;
    let (mut gone, mut index) = (BTreeSet::new(), 0);
    while let Some((record, _)) = stream.next().await? {
        match record.kind {
            FileRecordKind::Task => index = record.task.unwrap_or(0),
            FileRecordKind::Unavailable | FileRecordKind::Removed if !record.input => {
                gone.extend([index])
            }
            _ => {}
        }
    }
    Ok(gone)
}

pub(super) fn indices(job: &Job, is_wanted: impl Fn(JobState) -> bool) -> BTreeSet<u32> {
    match job.array {
        Some(_) => BTreeSet::from_iter(task_indices(job, ALL_INDICES, is_wanted)),
        None => BTreeSet::from_iter(is_wanted(job.state).then_some(0)),
    }
}

/// `1-3,7-7`.
pub(super) fn to_ranges(indices: BTreeSet<u32>) -> String {
    let indices = Vec::from_iter(indices);
    let runs = indices.chunk_by(|one, next| one + 1 == *next);
    Vec::from_iter(runs.map(|run| format!("{}-{}", run[0], run[run.len() - 1]))).join(",")
}

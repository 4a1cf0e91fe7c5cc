//! Reads many selected jobs and tasks with few requests, and holds one page of them at a time.
//!
//! What a batch does not return is read by its ID. That gives each job its own error.

use api_types::jobs::tasks::{TASK_PAGE_MAX, TaskQuery};
use api_types::jobs::{Job, JobPage};
use api_types::problem::code;
use api_types::query::JobQuery;
use futures_util::{StreamExt, stream};

use super::{ResolvedJob, Selection};
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::CONCURRENT_REQUESTS_MAX;

/// Fewer jobs are read by their IDs, in one round trip too.
pub const BATCH_MIN: usize = CONCURRENT_REQUESTS_MAX + 1;
/// A head gives the pending reasons of this many jobs of a list.
const BATCH_IDS_MAX: usize = 100;
/// Ranges of indices in one URL.
const RANGES_MAX: usize = 200;

/// Which fields of a job the caller needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// Those of a list, and the indices of an array's tasks.
    Brief,
    /// Also what explains how it has finished.
    Outcome,
    /// All fields.
    Full,
}

impl Detail {
    /// All fields if the jobs are printed as documents.
    pub fn or_full(self, is_document: bool) -> Detail {
        if is_document { Detail::Full } else { self }
    }

    /// The hint for a command that was not found depends on the request.
    fn lacks_request(self, job: &Job) -> bool {
        self == Detail::Outcome && job.exit_code == Some(127) && job.spec.is_none()
    }
}

/// What [`read_each`] has found besides the jobs.
#[derive(Default)]
pub struct Reading {
    /// The log index that all jobs reflect.
    pub index: Option<u64>,
    /// An error for each purged job.
    pub purged: Vec<CliError>,
}

/// Calls `visit` with the current state of each selected job, in their order. Jobs that were not
/// selected by ID may be missing, but not all of them.
///
/// # Errors
/// Returns an error if a job selected by ID never existed, or no job is left.
pub async fn read_each(
    client: &Client,
    mut selection: Selection,
    detail: Detail,
    visit: &mut dyn FnMut(Job) -> Result<(), CliError>,
) -> Result<Reading, CliError> {
    let mut reading = Reading {
        index: selection.index,
        purged: Vec::new(),
    };
    let mut missing = selection.jobs.first().map(|selected| selected.id);
    let mut rest = &mut selection.jobs[..];
    let mut lists_tasks = true;
    while !rest.is_empty() {
        let (count, index) = Box::pin(fill(client, rest, detail, &mut lists_tasks)).await?;
        reading.index = reading.index.into_iter().chain(index).min();
        let (batch, later) = rest.split_at_mut(count);
        rest = later;
        let reads = batch
            .iter_mut()
            .map(|selected| Box::pin(take(client, selected)));
        let mut reads = stream::iter(reads).buffered(CONCURRENT_REQUESTS_MAX);
        while let Some(read) = reads.next().await {
            match read {
                Ok(Some((job, index))) => {
                    reading.index = reading.index.into_iter().chain(index).min();
                    missing = None;
                    visit(*job)?;
                }
                Ok(None) => {}
                Err(error) if error.has_code(code::PURGED) => reading.purged.push(error),
                Err(error) => return Err(error),
            }
        }
    }
    let Some(first) = missing else {
        return Ok(reading);
    };
    Err(reading.purged.into_iter().next().unwrap_or_else(|| {
        let message = format!("none of these jobs exists, starting at {first}");
        CliError::new(ErrorKind::NotFound, message).hint("your jobs: goctl ps -a")
    }))
}

/// Takes the job out of its entry, or reads it with its log index.
async fn take(
    client: &Client,
    selected: &mut ResolvedJob,
) -> Result<Option<(Box<Job>, Option<u64>)>, CliError> {
    if let Some(job) = selected.job.take() {
        return Ok(Some((job, None)));
    }
    let request = Request::get(format!("/jobs/{}", selected.id));
    match client.request_json_with_index(&request).await {
        Err(error) if error.kind == ErrorKind::NotFound && !selected.by_number => Ok(None),
        read => read.map(Some),
    }
}

/// Reads a batch into the first entries. Returns their number, at least 1, and the log index.
async fn fill(
    client: &Client,
    entries: &mut [ResolvedJob],
    detail: Detail,
    lists_tasks: &mut bool,
) -> Result<(usize, Option<u64>), CliError> {
    if *lists_tasks && let Some((mut count, indices)) = leading_tasks(entries) {
        let mut query = TaskQuery {
            tasks: Some(indices),
            full: (detail == Detail::Full).then_some(true),
            ..TaskQuery::default()
        };
        while let Some((page, index)) = task_page(client, entries[0].id.job, &query).await? {
            if query.full.is_none() && page.items.iter().any(|job| detail.lacks_request(job)) {
                query.full = Some(true);
                continue;
            }
            if let Some(next) = page.next_cursor.and_then(|next| next.parse().ok()) {
                count = entries[..count]
                    .partition_point(|it| it.id.task < Some(next))
                    .max(1);
            }
            store(&mut entries[..count], page.items);
            return Ok((count, index));
        }
        *lists_tasks = false;
    }
    let most = entries.len().min(BATCH_IDS_MAX);
    let next_array = (1..most).find(|at| *lists_tasks && leading_tasks(&entries[*at..]).is_some());
    let entries = &mut entries[..next_array.unwrap_or(most)];
    let unread = entries.iter().filter(|entry| entry.job.is_none());
    let ids = Vec::from_iter(unread.map(|entry| entry.id.to_string()));
    if detail == Detail::Full || ids.len() < BATCH_MIN {
        return Ok((entries.len(), None));
    }
    let query = JobQuery {
        ids: Some(ids.join(",")),
        ..JobQuery::default()
    };
    let (mut page, index) = page(client, &Request::get("/jobs").query(&query)?)
        .await?
        .unwrap_or_default();
    page.items.retain(|job| !detail.lacks_request(job));
    store(entries, page.items);
    Ok((entries.len(), index))
}

/// The number and the indices of the first entries, if they are enough ascending tasks of one job.
fn leading_tasks(entries: &[ResolvedJob]) -> Option<(usize, String)> {
    let job = entries.first()?.id.job;
    let indices = entries
        .iter()
        .map_while(|it| it.id.task.filter(|_| it.id.job == job && it.job.is_none()));
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    let mut count = 0;
    for index in indices.take(TASK_PAGE_MAX as usize) {
        let is_full = ranges.len() == RANGES_MAX;
        match ranges.last_mut() {
            Some((_, last)) if index <= *last || is_full => break,
            Some((_, last)) if index - 1 == *last => *last = index,
            Some(_) | None => ranges.push((index, index)),
        }
        count += 1;
    }
    let ranges = ranges.iter().map(|(first, last)| format!("{first}-{last}"));
    (count >= BATCH_MIN).then(|| (count, Vec::from_iter(ranges).join(",")))
}

/// Puts jobs into their entries. Both are in the same order.
fn store(entries: &mut [ResolvedJob], jobs: Vec<Job>) {
    let mut jobs = jobs.into_iter().peekable();
    for entry in entries.iter_mut().filter(|entry| entry.job.is_none()) {
        entry.job = jobs
            .next_if(|job| job.reference() == entry.id)
            .map(Box::new);
    }
}

/// Reads a page of tasks with its log index; `None` if the head rejects the request.
pub(super) async fn task_page(
    client: &Client,
    job: u64,
    query: &TaskQuery,
) -> Result<Option<(JobPage, Option<u64>)>, CliError> {
    let query = TaskQuery {
        limit: Some(TASK_PAGE_MAX),
        ..query.clone()
    };
    page(
        client,
        &Request::get(format!("/jobs/{job}/tasks")).query(&query)?,
    )
    .await
}

async fn page(
    client: &Client,
    request: &Request,
) -> Result<Option<(JobPage, Option<u64>)>, CliError> {
    match client.request_json_with_index(request).await {
        Err(error) if error.problem.is_some() && error.kind != ErrorKind::Unreachable => Ok(None),
        read => read.map(Some),
    }
}

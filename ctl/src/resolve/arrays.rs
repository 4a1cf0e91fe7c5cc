//! Resolves selectors to the tasks of arrays.

use std::collections::{BTreeMap, HashSet};

use api_types::jobs::{Job, JobRef, JobState};

use super::{ResolvedJob, Scope, Selection, job, jobs, read, too_many};
use crate::client::Client;
use crate::error::{CliError, ErrorKind};
use crate::limits::SELECTED_JOBS_MAX;
use crate::parse::indices::task_indices;
use crate::parse::selector::{ALL_INDICES, Selector};

/// Returns the tasks of an array that are in a list of indices, in ascending order.
///
/// # Errors
/// Returns an error if there are none or too many.
pub async fn tasks(client: &Client, id: u64, list: &str) -> Result<Vec<JobRef>, CliError> {
    let found = tasks_in_state(client, id, list, |_| true).await?;
    if found.is_empty() {
        let message = format!("job {id} has none of these tasks");
        return Err(
            CliError::new(ErrorKind::NotFound, message).hint(format!("see goctl show {id}"))
        );
    }
    Ok(found)
}

/// Replaces each array with its finished tasks.
///
/// # Errors
/// Returns an error if there are too many.
pub async fn with_finished_tasks(client: &Client, jobs: Vec<Job>) -> Result<Vec<Job>, CliError> {
    let mut selection = Selection::default();
    let mut known: HashSet<JobRef> = jobs.iter().map(Job::reference).collect();
    for job in jobs {
        if job.array.is_none() {
            selection.jobs.push(ResolvedJob::listed(job));
            continue;
        }
        let tasks = tasks_in_state(client, job.id, ALL_INDICES, JobState::is_finished).await?;
        let fresh = tasks.into_iter().filter(|task| known.insert(*task));
        selection.jobs.extend(fresh.map(ResolvedJob::by_number));
        if selection.jobs.len() > SELECTED_JOBS_MAX {
            return Err(too_many());
        }
    }
    Ok(read(client, selection).await?.0)
}

async fn tasks_in_state(
    client: &Client,
    id: u64,
    list: &str,
    in_state: fn(JobState) -> bool,
) -> Result<Vec<JobRef>, CliError> {
    let array = job(client, id.into()).await?;
    let mut found: Vec<u32> = task_indices(&array, list, in_state)
        .take(SELECTED_JOBS_MAX + 1)
        .collect();
    if found.len() > SELECTED_JOBS_MAX {
        return Err(too_many());
    }
    found.sort_unstable();
    found.dedup();
    let tasks = found.into_iter().map(Some);
    Ok(tasks.map(|task| JobRef { job: id, task }).collect())
}

/// Resolves selectors to active jobs, and to a list of indices for each job whose tasks they name.
/// Tasks are not resolved one by one: there may be millions.
///
/// # Errors
/// As [`jobs`].
pub async fn jobs_and_tasks(
    client: &Client,
    mut selectors: Vec<Selector>,
) -> Result<(Vec<ResolvedJob>, BTreeMap<u64, String>), CliError> {
    let mut tasks: Vec<_> = selectors.iter().filter_map(Selector::tasks).collect();
    selectors.retain(|selector| selector.tasks().is_none());
    let mut whole = jobs(client, &selectors, &Scope::active()).await?.jobs;
    let of_stdin = whole.extract_if(.., |job| job.id.task.is_some());
    tasks.extend(of_stdin.filter_map(|job| Some((job.id.job, job.id.task?.to_string()))));
    let mut lists: BTreeMap<u64, String> = BTreeMap::new();
    for (job, list) in tasks {
        let append = |all: &mut String| all.push_str(&format!(",{list}"));
        lists.entry(job).and_modify(append).or_insert(list);
    }
    Ok((whole, lists))
}

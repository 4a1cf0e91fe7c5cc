//! Resolves selectors to the tasks of arrays.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use api_types::jobs::tasks::TaskQuery;
use api_types::jobs::{Job, JobRef, JobState};

use super::batch::{Detail, read_each, task_page};
use super::{ResolvedJob, Scope, Selection, finished_states, job, jobs, read, too_many};
use crate::client::Client;
use crate::error::{CliError, ErrorKind};
use crate::limits::SELECTED_JOBS_MAX;
use crate::parse::indices::{self, task_indices};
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
pub async fn with_finished_tasks(
    client: &Client,
    mut selection: Selection,
) -> Result<Selection, CliError> {
    let whole = selection.jobs.iter().filter(|it| it.id.task.is_none());
    let whole = Selection {
        jobs: whole.cloned().collect(),
        index: None,
    };
    let mut arrays = HashSet::new();
    let mut note = |job: Job| {
        arrays.extend(job.array.as_ref().map(|_| job.reference()));
        Ok(())
    };
    // The caller reports missing jobs when it reads the selection.
    if let Err(error) = read_each(client, whole, Detail::Brief, &mut note).await
        && error.kind != ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut known: HashSet<JobRef> = selection.jobs.iter().map(|it| it.id).collect();
    for selected in std::mem::take(&mut selection.jobs) {
        if !arrays.contains(&selected.id) {
            selection.jobs.push(selected);
            continue;
        }
        let tasks =
            tasks_in_state(client, selected.id.job, ALL_INDICES, JobState::is_finished).await?;
        let fresh = tasks.into_iter().filter(|task| known.insert(*task));
        selection.jobs.extend(fresh.map(ResolvedJob::by_number));
        if selection.jobs.len() > SELECTED_JOBS_MAX {
            return Err(too_many());
        }
    }
    Ok(selection)
}

/// Calls `visit` with each finished task of an array.
///
/// # Errors
/// Returns the error of the server.
pub async fn each_finished_task(
    client: &Client,
    id: u64,
    mut visit: impl FnMut(&Job),
) -> Result<(), CliError> {
    let mut query = TaskQuery {
        state: Some(finished_states()),
        ..TaskQuery::default()
    };
    let mut last = None;
    while let Some((page, _)) = task_page(client, id, &query).await? {
        page.items.iter().for_each(&mut visit);
        last = page.items.last().map(Job::reference);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(());
        }
    }
    let tasks = tasks_in_state(client, id, ALL_INDICES, JobState::is_finished).await?;
    let unread = tasks
        .into_iter()
        .filter(|task| Some(*task) > last)
        .collect();
    let mut visit = |task| {
        visit(&task);
        Ok(())
    };
    read_each(client, unread, Detail::Brief, &mut visit)
        .await
        .map(drop)
}

/// Returns the states of jobs and tasks. Those of tasks come from their arrays.
///
/// # Errors
/// Returns an error if a job does not exist.
pub async fn states(
    client: &Client,
    ids: &BTreeSet<JobRef>,
) -> Result<BTreeMap<JobRef, JobState>, CliError> {
    let whole = BTreeSet::from_iter(ids.iter().map(|id| JobRef::from(id.job)));
    let mut states = BTreeMap::new();
    for job in read(client, whole.into_iter().collect(), Detail::Brief)
        .await?
        .0
    {
        states.extend(ids.get(&job.reference()).map(|id| (*id, job.state)));
        let task = |index| JobRef {
            job: job.id,
            task: Some(index),
        };
        for group in job.array.iter().flat_map(|array| &array.states) {
            for range in group
                .indices
                .as_deref()
                .and_then(indices::parse)
                .unwrap_or_default()
            {
                let is_on_step = |index: u32| (index - range.first).is_multiple_of(range.step);
                let found = ids.range(task(range.first)..=task(range.last));
                let found = found.filter(|id| id.task.is_some_and(is_on_step));
                states.extend(found.map(|id| (*id, group.state)));
            }
        }
    }
    Ok(states)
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

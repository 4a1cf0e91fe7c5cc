//! Compares a failure with successes: a job with similar jobs, and the tasks of an array with each
//! other. This file reads the history, and its modules decide.

mod chance;
mod changes;
mod facts;
mod shared;
mod uploads;

use api_types::jobs::diagnosis::Diagnosis;
use model::jobs::FinishedJob;
use model::jobs::attempt::{AttemptResult, Outcome};
use model::jobs::image::Reference;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::{Compat, JobSpec};
use model::store::FinishedJobQuery;
use model::users::UserName;
use model::{JobId, Millis, State, row};

use self::facts::{Case, is_failure};
use self::shared::{Population, Task};
use super::record::{JobRecord, StoredJob};
use super::tasks::Samples;
use crate::front_end::extract::{JobIdPath, Json};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The failed tasks of an array that are read, and as many that succeeded.
const TASKS_MAX: u64 = 500;
/// The bytes of a row that are compared.
const ROW_BYTES_MAX: usize = 4 << 10;
/// The similar jobs that are compared.
const SIMILAR_MAX: usize = 40;
/// The pages of the owner's history that are searched for them.
const PAGES_MAX: usize = 8;
const PAGE_JOBS: usize = 250;

/// Compare a failed job with the last similar success, and its failed tasks with the others.
///
/// The rate limit is that of `/jobs/{id}/why`.
#[utoipa::path(
    get, path = "/jobs/{id}/diagnosis", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = Diagnosis)),
)]
pub(crate) async fn diagnose_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<Diagnosis>, Error> {
    caller.require_reading()?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let state = &snapshot.data;
    let record = caller.find_job(&snapshot, id).await?;
    let reading = turn.timer();
    let tasks = read_tasks(&caller, state, &record, id.job).await?;
    let attempt = match (&record.job, record.array(), id.task) {
        (StoredJob::Finished(job), None, _) => job.attempts.last().cloned(),
        (_, Some(_), Some(index)) => last_attempt(&caller, id.job, index).await?,
        _ => tasks
            .tasks
            .iter()
            .filter(|task| task.has_failed)
            .min_by_key(|task| task.is_lost())
            .map(|task| task.attempt.clone()),
    };
    let Some(attempt) = attempt.filter(|attempt| is_failure(attempt.outcome)) else {
        return Ok(Json(Diagnosis::default()));
    };
    // Nothing that the user has changed explains a lost node.
    if attempt.outcome == Outcome::NodeFailed {
        drop(reading);
        let work = move || Diagnosis {
            suspects: tasks.suspects(),
            ..Diagnosis::default()
        };
        return Ok(Json(turn.run(work).await?));
    }
    let failed = run_of(&caller, id.job, record.owner(), record.spec(), attempt);
    let earlier = read_similar(&caller, state, &record).await?;
    let success = earlier
        .iter()
        .find(|run| run.has_succeeded())
        .filter(|_| record.owner() == caller.name());
    let contents = match success {
        Some(success) => uploads::Contents::read(&caller, state, [success, &failed]).await,
        None => uploads::Contents::default(),
    };
    drop(reading);
    let work = move || {
        let mut diagnosis = changes::compare(&failed, &earlier, &contents);
        diagnosis.suspects.splice(..0, tasks.suspects());
        diagnosis
    };
    Ok(Json(turn.run(work).await?))
}

fn run_of(
    caller: &Caller,
    id: JobId,
    owner: &UserName,
    spec: &JobSpec,
    attempt: AttemptResult,
) -> Case {
    let mut spec = spec.clone();
    if owner == caller.name() {
        spec.env.extend(
            caller
                .service
                .decrypted_env(owner, &spec)
                .unwrap_or_default(),
        );
    } else if spec.compat == Some(Compat::Slurm) {
        spec.env.clear();
    }
    Case { id, spec, attempt }
}

async fn last_attempt(
    caller: &Caller,
    job: JobId,
    index: u32,
) -> Result<Option<AttemptResult>, Error> {
    let task = caller
        .service
        .store()
        .finished_task(job.task_at(index))
        .await?;
    Ok(task.and_then(|mut task| task.attempts.pop()))
}

/// The owner's similar jobs that have ended before, newest first. It includes the last success.
async fn read_similar(
    caller: &Caller,
    state: &State,
    record: &JobRecord<'_>,
) -> Result<Vec<Case>, Error> {
    let spec = record.spec();
    let stem = spec.name_stem();
    let own = match &record.job {
        StoredJob::Finished(job) => Some(job),
        StoredJob::Active(_) => None,
    };
    let mut query = FinishedJobQuery {
        owner: Some(record.owner().clone()),
        name: stem
            .split(' ')
            .filter(|word| spec.name.contains(word))
            .max_by_key(|word| word.len())
            .map(String::from),
        until: own.map(|job| job.finished_at.plus(Millis(1))),
        limit: PAGE_JOBS,
        ..FinishedJobQuery::default()
    };
    let repository = |spec: &JobSpec| {
        Reference::parse(&spec.image)
            .ok()
            .map(|image| image.path().to_owned())
    };
    let is_similar = |job: &FinishedJob| {
        own.is_none_or(|own| own.id != job.id)
            && caller.can_view_finished(state, job)
            && !caller.sees_only_status(job.id, &job.spec)
            && job.spec.name_stem() == stem
            && (repository(&job.spec) == repository(spec) || job.spec.program == spec.program)
    };
    let mut runs: Vec<Case> = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = caller.service.store().finished_jobs(query.clone()).await?;
        for job in page.jobs {
            let is_needed = job.outcome == Outcome::Succeeded
                || is_failure(job.outcome) && runs.len() < SIMILAR_MAX;
            if is_needed
                && is_similar(&job)
                && let Some(attempt) = typical_attempt(caller, &job).await?
            {
                runs.push(run_of(caller, job.id, &job.owner, &job.spec, attempt));
            }
            if runs.len() >= SIMILAR_MAX && runs.iter().any(Case::has_succeeded) {
                return Ok(runs);
            }
        }
        query.after = page.next;
        if query.after.is_none() {
            break;
        }
    }
    Ok(runs)
}

/// The last attempt of a job. For an array, that of its first failed task, or else of its first.
async fn typical_attempt(
    caller: &Caller,
    job: &FinishedJob,
) -> Result<Option<AttemptResult>, Error> {
    let Some((array, spec)) = job.array.as_ref().zip(job.spec.array.as_ref()) else {
        return Ok(job.attempts.last().cloned());
    };
    let failed = array
        .unsuccessful
        .iter()
        .find(|(outcome, _)| is_failure(**outcome));
    let (first, _) = failed
        .map_or(spec.tasks(), |(_, tasks)| tasks)
        .bounds()
        .unwrap_or_default();
    last_attempt(caller, job.id, first).await
}

/// The finished tasks of an array with failures, or a sample of them.
async fn read_tasks(
    caller: &Caller,
    state: &State,
    record: &JobRecord<'_>,
    id: JobId,
) -> Result<Population, Error> {
    let mut failed = IndexSet::default();
    for (outcome, tasks) in record.array().iter().flat_map(|array| &array.unsuccessful) {
        if is_failure(*outcome) {
            failed.extend(tasks);
        }
    }
    let Some((array, spec)) = record
        .array()
        .zip(record.spec().array.as_ref())
        .filter(|_| !failed.is_empty())
    else {
        return Ok(Population::default());
    };
    let mut succeeded = spec.tasks().difference(&array.all_unsuccessful());
    if let StoredJob::Active(job) = record.job {
        succeeded = succeeded.difference(&job.unfinished());
    }
    let mut population = Population {
        tasks: Vec::new(),
        is_sample: failed.len().max(succeeded.len()) > TASKS_MAX,
        is_complete: failed.len() + succeeded.len() == spec.tasks().len(),
    };
    let mut ids = Vec::from_iter(
        sample(&failed)
            .chain(sample(&succeeded))
            .map(|index| id.task_at(index)),
    );
    ids.sort_unstable();
    let columns = &record.spec().attachments().columns;
    let is_private =
        record.spec().attachments().entries.is_some() && record.owner() != caller.name();
    let mut rows = Samples::default();
    for task in caller.service.store().finished_tasks(ids).await? {
        let Some((index, attempt)) =
            task.and_then(|mut task| Some((task.id.index, task.attempts.pop()?)))
        else {
            continue;
        };
        let entry = if columns.is_empty() || is_private {
            None
        } else {
            rows.entry(caller, record, index)
                .await
                .filter(|entry| entry.len() <= ROW_BYTES_MAX)
        };
        population.tasks.push(Task {
            index,
            has_failed: failed.contains(index),
            cells: columns
                .iter()
                .cloned()
                .zip(
                    entry
                        .iter()
                        .flat_map(|entry| entry.split(row::SEPARATOR))
                        .map(String::from),
                )
                .collect(),
            labels: state
                .node(attempt.node)
                .map(|node| node.labels.clone())
                .unwrap_or_default(),
            attempt,
        });
    }
    Ok(population)
}

/// One task of each stretch, at a place that varies: the rows of a sheet often repeat in a pattern.
fn sample(tasks: &IndexSet) -> impl Iterator<Item = u32> {
    let stretch = tasks.len().div_ceil(TASKS_MAX).max(1);
    (0_u64..)
        .zip(tasks.iter())
        .filter_map(move |(position, index)| {
            let hash = (position / stretch).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
            (position % stretch == (hash * stretch) >> 32).then_some(index)
        })
}

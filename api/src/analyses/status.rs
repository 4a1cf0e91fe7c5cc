//! Shows a run: its samples by step, the cause of each failure, and its report.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use api_types::analyses::run::{
    ResultState, Run, RunQuery, RunReport, RunSample, RunStep, RunTask,
};
use api_types::files::kept::KeptJob;
use api_types::jobs::rerun::ProvenanceQuery;
use api_types::jobs::tasks::TaskQuery;
use api_types::jobs::{Job, JobState};
use model::jobs::index_set::IndexSet;
use model::{JobId, JobRef};

use super::record::RunRecord;
use crate::convert;
use crate::corrections::provenance::job_provenance;
use crate::files::tasks::list_tasks;
use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::jobs::joint_tasks::{JointTasks, state_of};
use crate::jobs::kept_status;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

const DEFAULT_LIMIT: u32 = 100;
const LIMIT_MAX: u32 = 1_000;

/// The samples of a run, with the index of each in each step that runs for them.
#[derive(Default)]
struct Samples {
    names: Vec<String>,
    /// The position of each such step. Without indices, it has those of the first.
    steps: Vec<(usize, Option<HashMap<String, u32>>)>,
}

/// Show a run of an analysis, with all its corrections.
#[utoipa::path(
    get, path = "/runs/{id}", tag = "jobs",
    params(("id" = String, Path, description = "Run (`42`)"), RunQuery),
    responses((status = 200, body = Run)),
)]
pub(crate) async fn show_run(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<RunQuery>,
) -> Result<Json<Run>, Error> {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    if limit > LIMIT_MAX {
        let message = format!("at most {LIMIT_MAX}");
        return Err(Error::invalid("limit", message, "use `offset` for more"));
    }
    let permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let record = Box::pin(RunRecord::read(&caller, &snapshot, id)).await?;
    let mut tasks = Vec::new();
    for step in &record.steps {
        tasks.push(JointTasks::read(&caller, &snapshot, step.id).await?);
    }
    let samples = Box::pin(Samples::read(&caller, &record)).await?;
    let mut run = describe(&snapshot, &record, &tasks);
    let (failed, others) = samples.split(&tasks);
    run.sample_count = samples.names.len() as u64;
    run.failed_count = failed.len() as u64;
    let page = failed.into_iter().chain(others);
    let page = page.skip(query.offset.unwrap_or(0) as usize);
    run.samples = Vec::from_iter(page.take(limit as usize).map(|at| samples.at(at, &tasks)));
    drop(permit);
    Box::pin(add_causes(&caller, &mut run)).await;
    let end = record.id.0.saturating_add(tasks.len() as u64);
    let is_repeated = tasks.iter().any(|it| it.newest_job() >= Some(JobId(end)));
    if run.report.is_ready && is_repeated {
        let id = JobIdPath(JobId(run.report.job).into());
        let asked = job_provenance(caller.clone(), id, Query(ProvenanceQuery::default()));
        run.warnings.extend(Box::pin(asked).await?.0.warnings);
    }
    Ok(Json(run))
}

/// A run without its samples and causes.
fn describe(snapshot: &Snapshot, record: &RunRecord<'_>, tasks: &[JointTasks]) -> Run {
    let state = &snapshot.data;
    let mut steps = Vec::new();
    for (position, (step, own)) in record.steps.iter().zip(tasks).enumerate() {
        let mut task = None;
        if !step.mark.each_sample {
            let mut indices = own.failed();
            indices.extend(&own.unfinished);
            let index = indices.iter().chain(own.all.iter()).next();
            let follows_failure = tasks[..position].iter().any(|it| !it.failed().is_empty());
            task = index.and_then(|index| run_task(own, index, follows_failure));
        }
        steps.push(RunStep {
            name: step.record.spec().name.clone(),
            job: step.id.0,
            tasks: own.all.len(),
            succeeded: own.succeeded.len(),
            unfinished: own.unfinished.len(),
            task,
        });
    }
    let last = record.last();
    let written = tasks.last().and_then(|own| own.task(0));
    let job = written.map_or(last.id, |(task, _)| task.job);
    let kept = state.kept_job(job);
    let mut report = RunReport {
        job: job.0,
        path: record.form.report.clone(),
        is_ready: written.is_some_and(|(_, state)| state == JobState::Succeeded),
        kept: kept.map(|kept| kept_status::to_api(state, job, kept)),
    };
    let mut joint_state = state_of(tasks);
    let mut warnings = Vec::new();
    if report.is_ready && is_missing(report.kept.as_ref(), &report.path) {
        let path = &report.path;
        warnings.push(format!(
            "the last step has not written {path}: tell the author"
        ));
        report.is_ready = false;
        if joint_state == ResultState::Succeeded {
            joint_state = ResultState::Failed;
        }
    } else if report.is_ready {
        warnings = report_warnings(&report, joint_state);
    }
    Run {
        id: record.id.0,
        title: state.title_of(last.id).unwrap_or(&last.mark.title).into(),
        owner: last.record.owner().0.clone(),
        author: last.mark.author.clone(),
        analysis: last.mark.analysis.clone(),
        version: last.mark.version.clone(),
        submitted_at: convert::time(record.submitted_at),
        state: joint_state,
        steps,
        sample_count: 0,
        failed_count: 0,
        is_cancelled: tasks.iter().any(JointTasks::has_cancelled_task),
        samples: Vec::new(),
        warnings,
        report,
    }
}

/// The job under which a run is listed among the results, or this job if it is no run.
pub(crate) async fn listed_job(caller: &Caller, snapshot: &Snapshot, job: JobId) -> JobId {
    let record = Box::pin(RunRecord::read(caller, snapshot, job.into())).await;
    record.map_or(job, |record| record.last().id)
}

/// True if the last step of a run, of which this is kept, has not written the report.
pub(crate) async fn lacks_report(
    caller: &Caller,
    snapshot: &Snapshot,
    run: JobId,
    kept: &KeptJob,
) -> bool {
    if kept.empty_paths.is_empty() {
        return false;
    }
    let record = Box::pin(RunRecord::read(caller, snapshot, run.into())).await;
    record.is_ok_and(|record| is_missing(Some(kept), &record.form.report))
}

fn is_missing(kept: Option<&KeptJob>, report: &str) -> bool {
    kept.is_some_and(|kept| kept.empty_paths.iter().any(|path| path == report))
}

fn report_warnings(report: &RunReport, state: ResultState) -> Vec<String> {
    let mut warnings = Vec::new();
    if state != ResultState::Succeeded {
        warnings.push("not all tasks have succeeded, so the report may lack samples".into());
    }
    match &report.kept {
        None => warnings.push("the report is not kept, and will be deleted".into()),
        Some(kept) => {
            let problem = kept.message.as_ref();
            warnings.extend(problem.map(|cause| format!("the report is not fully kept: {cause}")));
        }
    }
    warnings
}

fn run_task(tasks: &JointTasks, index: u32, follows_failure: bool) -> Option<RunTask> {
    let (id, state) = tasks.task(index)?;
    let lacks_input = matches!(state, JobState::InputFailed | JobState::DependencyFailed);
    Some(RunTask {
        id: id.to_string(),
        state,
        is_blocked: lacks_input && follows_failure,
        cause: None,
        last_line: None,
    })
}

impl Samples {
    async fn read(caller: &Caller, record: &RunRecord<'_>) -> Result<Samples, Error> {
        let mut samples = Samples::default();
        for (position, step) in record.steps.iter().enumerate() {
            if !step.mark.each_sample {
                continue;
            }
            let names = step.samples(caller).await?;
            let mut indices = None;
            if samples.steps.is_empty() {
                samples.names = names;
            } else if names != samples.names {
                // Its owner has corrected one step by itself.
                indices = Some(names.into_iter().zip(0..).collect());
            }
            samples.steps.push((position, indices));
        }
        Ok(samples)
    }

    /// The indices of the samples that have failed, and of the others.
    fn split(&self, tasks: &[JointTasks]) -> (Vec<u32>, Vec<u32>) {
        let failed = Vec::from_iter(tasks.iter().map(JointTasks::failed));
        (0..).take(self.names.len()).partition(|at| {
            let mut own = self.indices(*at);
            let lacks_result =
                own.any(|(step, index)| index.is_some_and(|index| failed[step].contains(index)));
            lacks_result && self.at(*at, tasks).tasks.iter().any(has_failed_itself)
        })
    }

    fn indices(&self, at: u32) -> impl Iterator<Item = (usize, Option<u32>)> {
        self.steps.iter().map(move |(step, indices)| match indices {
            Some(indices) => (*step, indices.get(&self.names[at as usize]).copied()),
            None => (*step, Some(at)),
        })
    }

    fn at(&self, at: u32, tasks: &[JointTasks]) -> RunSample {
        let mut own: Vec<RunTask> = Vec::new();
        for (step, index) in self.indices(at) {
            let is_shared = |position| !self.steps.iter().any(|(own, _)| *own == position);
            let mut shared_steps = (0..step).filter(|position| is_shared(*position));
            let follows_failure = own.iter().any(|task| has_no_result(task.state))
                || shared_steps.any(|position| !tasks[position].failed().is_empty());
            let task = index.and_then(|index| run_task(&tasks[step], index, follows_failure));
            own.push(task.unwrap_or_else(|| RunTask {
                id: String::new(),
                state: JobState::Cancelled,
                is_blocked: false,
                cause: Some("this step lacks the sample".into()),
                last_line: None,
            }));
        }
        RunSample {
            name: self.names[at as usize].clone(),
            tasks: own,
        }
    }
}

fn has_failed_itself(task: &RunTask) -> bool {
    has_no_result(task.state) && task.state != JobState::Cancelled && !task.is_blocked
}

fn has_no_result(state: JobState) -> bool {
    state.is_finished() && state != JobState::Succeeded
}

/// Explains the failures, and why the first unfinished step waits. A node may not respond.
async fn add_causes(caller: &Caller, run: &mut Run) {
    let of_steps = run.steps.iter_mut().flat_map(|step| &mut step.task);
    let of_samples = run.samples.iter_mut().flat_map(|it| &mut it.tasks);
    let mut by_job = BTreeMap::<JobId, Vec<(JobRef, &mut RunTask)>>::new();
    let mut waits = false;
    for task in of_samples.chain(of_steps) {
        let is_first_pending = task.state == JobState::Pending && !waits;
        waits |= !task.state.is_finished();
        if (is_first_pending || has_no_result(task.state) && !task.is_blocked)
            && let Ok(id) = task.id.parse::<JobRef>()
        {
            by_job.entry(id.job).or_default().push((id, task));
        }
    }
    for (job, tasks) in by_job {
        let indices = BTreeSet::from_iter(tasks.iter().filter_map(|(id, _)| id.task));
        let found = read_tasks(caller, job, indices.into_iter().collect()).await;
        for (id, task) in tasks {
            let Some(own) = found.iter().find(|own| own.task == id.task) else {
                continue;
            };
            if own.state.is_finished() && has_no_result(task.state) {
                task.cause = Some(notation::outcome::cause(own));
                task.last_line.clone_from(&own.last_line);
            } else {
                task.cause.clone_from(&own.reason);
            }
        }
    }
}

async fn read_tasks(caller: &Caller, job: JobId, indices: IndexSet) -> Vec<Job> {
    let query = TaskQuery {
        tasks: (!indices.is_empty()).then(|| indices.to_string()),
        last_line: Some(true),
        ..TaskQuery::default()
    };
    let page = list_tasks(caller.clone(), JobIdPath(job.into()), Query(query));
    let page = Box::pin(page).await;
    page.map(|page| page.data.items).unwrap_or_default()
}

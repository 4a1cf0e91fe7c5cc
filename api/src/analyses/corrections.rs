//! Corrects a run with the version that it has, cancels it, and removes it.

use std::collections::BTreeSet;

use api_types::analyses::SampleTable;
use api_types::analyses::run::{RunForm, RunRequest, RunResponse};
use api_types::jobs::request::{BatchCancelRequest, JobRequest};
use api_types::jobs::rerun::PlannedJob;
use axum::http::{HeaderMap, StatusCode};
use model::command::ResultsChange;
use model::files::upload::Digest;
use model::users::Role;
use model::{JobId, JobRef};
use notation::rerun;
use results::analysis::given::Earlier;
use results::analysis::{StepMark, form};

use super::copies::store_table;
use super::record::{RunRecord, StepRecord};
use super::runs::{check_upload_count, keep_steps, read_form};
use crate::corrections::runs::{self as plans, StepChange};
use crate::files::kept;
use crate::front_end::extract::{JobIdPath, Json};
use crate::jobs::joint_tasks::JointTasks;
use crate::jobs::submit::{idempotency_key, key_in_headers};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Snapshot, blocking};

/// Show the form of one of your runs, as it was last filled in.
#[utoipa::path(
    get, path = "/runs/{id}/form", tag = "jobs",
    params(("id" = String, Path, description = "Run (`42`)")),
    responses((status = 200, body = RunForm)),
)]
pub(crate) async fn show_run_form(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<RunForm>, Error> {
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let run = Box::pin(RunRecord::read(&caller, &snapshot, id)).await?;
    run.require_own(&caller)?;
    let earlier = Box::pin(earlier_form(&caller, &snapshot, &run)).await?;
    let last = run.last();
    let request = RunRequest {
        version: run.form_version(),
        project: Some(last.record.spec().project.clone()),
        ..earlier.request
    };
    Ok(Json(RunForm {
        form: run.form,
        access: run.access,
        request,
        earlier_files: earlier.files.into_keys().collect(),
    }))
}

/// Correct one of your runs, once it has finished.
///
/// The request has all values and samples. What has failed, is new or has changed runs, and so does
/// what takes its results. Another value of a field repeats everything.
#[utoipa::path(
    post, path = "/runs/{id}/corrections", tag = "jobs",
    params(
        ("id" = String, Path, description = "Run (`42`)"),
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes"),
    ),
    request_body = RunRequest,
    responses((status = 200, body = RunResponse)),
)]
pub(crate) async fn correct_run(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    headers: HeaderMap,
    Json(request): Json<RunRequest, BATCH_BYTES_MAX>,
) -> Result<Json<RunResponse>, Error> {
    caller.require_reading()?;
    let permit = caller.permit(&caller.service.admission.task_reads)?;
    let kind = format!("correction {id}");
    let key = idempotency_key(key_in_headers(&headers), &kind, &request)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let run = Box::pin(RunRecord::read(&caller, &snapshot, id)).await?;
    run.require_own(&caller)?;
    let is_dry_run = request.dry_run;
    let mut warnings = Vec::new();
    let mut replayed = None;
    if !is_dry_run {
        replayed = Box::pin(plans::replayed(&caller, &snapshot, key.as_ref())).await?;
    }
    let plan = if let Some(plan) = replayed {
        plan
    } else {
        let changes = Box::pin(changes(&caller, &snapshot, &run, request, &mut warnings)).await?;
        drop(permit);
        Box::pin(plans::correct(&caller, &snapshot, changes, key, is_dry_run)).await?
    };
    warnings.extend(plan.warnings);
    let jobs = plan.jobs.iter().filter_map(|job| job.id).collect();
    warnings.extend(keep_steps(&caller, jobs).await);
    let describe = |job: &PlannedJob| format!("{}: {}", job.name, job.summary);
    Ok(Json(RunResponse {
        id: Some(run.id.0),
        summary: plan.jobs.iter().map(describe).collect(),
        warnings,
    }))
}

/// Cancel what has not finished of a run. A correction continues it.
///
/// Its owner and operators may.
#[utoipa::path(
    post, path = "/runs/{id}/cancel", tag = "jobs",
    params(("id" = String, Path, description = "Run (`42`)")),
    responses((status = 204)),
)]
pub(crate) async fn cancel_run(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<StatusCode, Error> {
    let snapshot = caller.service.linearizable_snapshot().await?;
    let state = &snapshot.data;
    let run = Box::pin(RunRecord::read(&caller, &snapshot, id)).await?;
    if !caller.has_role(Role::Operator) {
        run.require_own(&caller)?;
    }
    let mut request = BatchCancelRequest::default();
    // The last step goes first, so that it cannot start with some of the samples.
    for step in run.steps.iter().rev() {
        for job in state.result_sources(step.id, None) {
            if state.job(job).is_some() {
                request.ids.push(job.0);
            }
        }
    }
    if !request.ids.is_empty() {
        caller.cancel_jobs(request).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Delete what is kept of a finished run and of its corrections, and stop sharing its reports.
///
/// Its files on the nodes and its uploads expire as those of any job. Its owner and administrators
/// may.
#[utoipa::path(
    delete, path = "/runs/{id}", tag = "jobs",
    params(("id" = String, Path, description = "Run (`42`)")),
    responses((status = 204)),
)]
pub(crate) async fn remove_run(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<StatusCode, Error> {
    Box::pin(release(&caller, id, ResultsChange::Release)).await
}

/// Stop keeping the uploaded files and the software of a finished run.
///
/// Its report stays, but once they have expired, it cannot be corrected. Its owner and
/// administrators may.
#[utoipa::path(
    delete, path = "/runs/{id}/inputs", tag = "jobs",
    params(("id" = String, Path, description = "Run (`42`)")),
    responses((status = 204)),
)]
pub(crate) async fn remove_run_inputs(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<StatusCode, Error> {
    Box::pin(release(&caller, id, ResultsChange::ReleaseInputs)).await
}

async fn release(caller: &Caller, id: JobRef, change: ResultsChange) -> Result<StatusCode, Error> {
    let snapshot = caller.service.linearizable_snapshot().await?;
    let state = &snapshot.data;
    let is_admin = caller.has_role(Role::Admin);
    let is_given = |job| !is_admin && state.keeper_of(job) == Some(caller.name());
    let newest = state.newest_version_of(id.job);
    let mut reader = caller.clone();
    let mut id = id;
    if is_given(newest)
        && let Some(kept) = state.kept_job(newest)
    {
        // A keeper may not read the requests that tell which jobs a run has.
        reader = Caller::on_behalf_of(&caller.service, &kept.owner)?;
        id = Box::pin(run_of_step(caller, &snapshot, newest)).await?;
    }
    let run = Box::pin(RunRecord::read(&reader, &snapshot, id)).await?;
    if !is_admin {
        run.require_own(&reader)?;
    }
    let mut jobs = BTreeSet::new();
    for step in &run.steps {
        let mut version = Some(step.id);
        while let Some(own) = version {
            jobs.extend(state.result_sources(own, None));
            version = state.relatives_of(own).and_then(|own| own.corrects);
        }
    }
    if jobs.iter().any(|job| state.job(*job).is_some()) {
        return Err(unfinished(run.id));
    }
    if is_given(newest) {
        jobs.retain(|job| is_given(*job));
    }
    let owner = run.last().record.owner();
    // The newest go first, so an interruption leaves no job without what it has inherited.
    for job in jobs.into_iter().rev() {
        if change == ResultsChange::Release
            && let Some(share) = state.share_of(owner, job)
        {
            for guest in &share.guests {
                kept::change(caller, owner, job, ResultsChange::Unshare(guest.clone())).await?;
            }
        }
        if state.kept_job(job).is_some() {
            kept::change(caller, owner, job, change.clone()).await?;
        }
    }
    Ok(StatusCode::NO_CONTENT)
}

/// The run of which a job is a step, in any version. The lists of a keeper show only such jobs.
async fn run_of_step(caller: &Caller, snapshot: &Snapshot, job: JobId) -> Result<JobRef, Error> {
    let record = caller.find_results(snapshot, job.into()).await?;
    let step = StepMark::read(&record.spec().annotations).map_or(0, |mark| mark.step);
    let first = snapshot
        .data
        .versions_of(job)
        .first()
        .copied()
        .unwrap_or(job);
    Ok(JobId(first.0.saturating_sub(step.into())).into())
}

async fn earlier_form(
    caller: &Caller,
    snapshot: &Snapshot,
    run: &RunRecord<'_>,
) -> Result<Earlier, Error> {
    let mut table = SampleTable::default();
    if let Some(step) = run.with_samples() {
        table = step.table(caller).await?;
        let checked = form::check_size(&run.form.samples, table.rows.len());
        checked.map_err(Error::invalid_fields)?;
    }
    let request = request_of(caller, snapshot, run.with_samples().unwrap_or(run.last()));
    let form = run.form.clone();
    blocking::run_if(true, move || Earlier::read(&form, &request, &table)).await
}

/// The request of a step, without its rows.
fn request_of(caller: &Caller, snapshot: &Snapshot, step: &StepRecord<'_>) -> JobRequest {
    let job = step.record.to_api(&snapshot.data, caller.service.now());
    let mut request = rerun::whole_request(&job).unwrap_or_default();
    rerun::remove_sheet(&mut request);
    request
}

/// What each step is to have.
async fn changes(
    caller: &Caller,
    snapshot: &Snapshot,
    run: &RunRecord<'_>,
    request: RunRequest,
    warnings: &mut Vec<String>,
) -> Result<Vec<StepChange>, Error> {
    let project = &run.last().record.spec().project;
    let is_other_project = request.project.as_ref().is_some_and(|own| own != project);
    if request.title.is_some() || is_other_project {
        let message = "a correction has the project and the title of its run";
        return Err(Error::invalid("project", message, "start from its form"));
    }
    if request.version != run.form_version() {
        let detail = format!("run {} was corrected after this form was opened", run.id);
        let hint = "nothing was started: open its form again";
        return Err(Error::conflict(detail, hint));
    }
    let mut has_failed = Vec::new();
    for step in &run.steps {
        let tasks = JointTasks::read(caller, snapshot, step.id).await?;
        if !tasks.unfinished.is_empty() {
            return Err(unfinished(run.id));
        }
        has_failed.push(!tasks.failed().is_empty());
    }
    let memory = request.memory_bytes;
    let time = request.time_limit_seconds;
    let known = Box::pin(earlier_form(caller, snapshot, run)).await?;
    let (mut given, own) = Box::pin(read_form(caller, &run.form, project, request, known)).await?;
    warnings.extend(own);
    let table = store_table(caller, std::mem::take(&mut given.table)).await?;
    let olds = Vec::from_iter(run.steps.iter().map(|it| request_of(caller, snapshot, it)));
    let mut earlier = BTreeSet::new();
    for (step, old) in run.steps.iter().zip(&olds) {
        let given_uploads = old.uploads.iter();
        earlier.extend(
            given_uploads
                .filter(|id| !step.mark.uploads.contains(id))
                .cloned(),
        );
    }
    let mut changes = Vec::new();
    for ((step, old), has_failed) in run.steps.iter().zip(olds).zip(has_failed) {
        let mut new = old.clone();
        given.apply(&step.mark, &earlier, &mut new);
        check_upload_count(&new)?;
        check_stored(caller, snapshot, &old, &new)?;
        if has_failed {
            let memory = memory.filter(|bytes| Some(*bytes) > old.memory_bytes);
            let old_time = old.time_limit_seconds;
            let time = time.filter(|seconds| old_time.is_some_and(|limit| limit < *seconds));
            rerun::resize(&mut new, memory, time);
        }
        changes.push(StepChange {
            step: step.id,
            old,
            new,
            sheet: step.mark.each_sample.then(|| table.clone()),
        });
    }
    Ok(changes)
}

/// Fails if a step needs an earlier upload that its owner has given up.
fn check_stored(
    caller: &Caller,
    snapshot: &Snapshot,
    old: &JobRequest,
    new: &JobRequest,
) -> Result<(), Error> {
    let is_stored = |id: &String| {
        let uploads = snapshot.data.uploads();
        let upload = Digest::parse(id).and_then(|id| uploads.get(caller.name(), id));
        upload.is_some_and(|upload| upload.is_complete)
    };
    let mut needed = old.upload_ids();
    if needed.all(|id| is_stored(id) || !new.upload_ids().any(|own| own == id)) {
        return Ok(());
    }
    let detail = "the cluster no longer has the files or the software of this run";
    Err(Error::conflict(detail, "start a new run"))
}

fn unfinished(run: JobId) -> Error {
    let hint = "wait for its end, or cancel it first";
    Error::conflict(format!("run {run} has not finished"), hint)
}

//! Starts a run of an analysis: an ordinary batch of its user.

use std::collections::BTreeSet;

use api_types::analyses::run::{CONFIRMED_FIELD, RunRequest, RunResponse};
use api_types::analyses::{Analysis, Form};
use api_types::jobs::request::{BatchSubmitRequest, JobRequest};
use axum::http::HeaderMap;
use model::JobId;
use model::command::ResultsChange;
use model::files::kept::KeepRequest;
use model::files::lineage::title_error;
use model::limits::JOB_UPLOADS_MAX;
use notation::format::grouped;
use results::analysis::given::{Earlier, Given};
use results::analysis::{StepMark, form};

use super::copies::{Copies, store_table};
use crate::files::{kept, volumes::picked};
use crate::front_end::extract::{Json, PathNames};
use crate::jobs::submit::{idempotency_key, key_in_headers, prefix, prepare};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Start a run of an analysis.
///
/// It runs as the caller, and is kept. Its jobs get the values as variables, and cannot call this
/// API. Nothing is submitted if a value or a file is missing, the table is doubtful and not
/// `confirmed`, or the analysis has another version.
#[utoipa::path(
    post, path = "/analyses/{author}/{name}/runs", tag = "jobs",
    params(
        ("author" = String, Path, description = "The user who offers it"),
        ("name" = String, Path, description = "Analysis name"),
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes"),
    ),
    request_body = RunRequest,
    responses((status = 200, body = RunResponse)),
)]
pub(crate) async fn start_run(
    caller: Caller,
    PathNames(author, name): PathNames,
    headers: HeaderMap,
    Json(request): Json<RunRequest, BATCH_BYTES_MAX>,
) -> Result<Json<RunResponse>, Error> {
    caller.require_reading()?;
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let kind = format!("run {author}/{name}");
    let key = idempotency_key(key_in_headers(&headers), &kind, &request)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let mut response = RunResponse::default();
    if !request.dry_run
        && let Some(key) = &key
        && let Some(earlier) = state.idempotency_record(caller.name(), &key.key)
        && earlier.digest == key.digest
    {
        let jobs = (earlier.first.0..).take(earlier.count as usize);
        response.warnings = keep_steps(&caller, jobs.collect()).await;
        response.id = Some(earlier.first.0);
        return Ok(Json(response));
    }
    let template = super::find(&caller, &state, &author, &name)?;
    let shown = super::to_api(&caller, &state, template)?;
    let (project, title) = check_request(&shown, &request)?;
    let steps = super::definition(template)?.steps;
    if template.user != *caller.name() {
        super::require_images(&state, &steps)?;
    }
    let mut copies = Copies::new(&caller, &state, &template.user);
    steps.iter().try_for_each(|it| copies.check(&it.request))?;
    let is_dry_run = request.dry_run;
    let read = read_form(&caller, &shown.form, &project, request, Earlier::default());
    let (mut given, warnings) = Box::pin(read).await?;
    response.warnings = warnings;
    let count = grouped(given.table.rows.len() as u64);
    for (step, name) in steps.iter().zip(&shown.steps) {
        let what = if step.each_sample { &count } else { "1" };
        let noun = if step.each_sample { "sample" } else { "job" };
        let plural = if what == "1" { "" } else { "s" };
        response
            .summary
            .push(format!("{name}: {what} {noun}{plural}"));
    }
    if is_dry_run {
        return Ok(Json(response));
    }
    let table = store_table(&caller, std::mem::take(&mut given.table)).await?;
    let mut batch = BatchSubmitRequest::default();
    for (position, step) in (0..).zip(steps) {
        let mut job = step.request;
        Box::pin(copies.make(&mut job)).await?;
        let mark = StepMark {
            title: title.clone(),
            each_sample: step.each_sample,
            ..mark_of(&shown, position, &job)
        };
        mark.write(&mut job.annotations);
        given.apply(&mark, &BTreeSet::new(), &mut job);
        check_upload_count(&job)?;
        if step.each_sample {
            job.columns.clone_from(&table.columns);
            job.rows.clone_from(&table.rows);
            job.entries_upload.clone_from(&table.entries_upload);
            job.array.clone_from(&table.array);
        }
        job.project = Some(project.clone());
        batch.jobs.push(job);
    }
    let state = caller.service.state();
    let now = caller.service.now();
    let (_, specs) = prepare(caller.name(), None, batch, &state, now)?;
    let submitted = Box::pin(caller.submit_specs(caller.name(), key, specs, prefix)).await?;
    let jobs = (submitted.first..).take(submitted.count as usize);
    response.warnings.extend(submitted.warnings);
    let unkept = keep_steps(&caller, jobs.collect()).await;
    response.warnings.extend(unkept);
    response.id = Some(submitted.first);
    Ok(Json(response))
}

/// Returns the project and the title of a new run.
fn check_request(shown: &Analysis, request: &RunRequest) -> Result<(String, String), Error> {
    if request.version != shown.version {
        return Err(Error::conflict(
            format!("its author {} has changed this analysis", shown.author),
            "nothing was started: open its form again, and check what it shows",
        ));
    }
    let project = request.project.as_ref().unwrap_or(&shown.project);
    if *project != shown.project && !shown.projects.contains(project) {
        let message = "the analysis is not offered to that project, or it is none of yours";
        return Err(Error::invalid("project", message, "omit it"));
    }
    if request.memory_bytes.is_some() || request.time_limit_seconds.is_some() {
        let message = "only a correction changes the memory or the time limit";
        return Err(Error::invalid("memory_bytes", message, "omit them"));
    }
    let title = request.title.as_deref().map(str::trim);
    let title = title.filter(|title| !title.is_empty());
    if let Some(message) = title.and_then(title_error) {
        return Err(Error::invalid("Title", message, "shorten it"));
    }
    Ok((project.clone(), title.unwrap_or(&shown.form.title).into()))
}

/// The mark of a step that has nothing of its user yet.
fn mark_of(shown: &Analysis, step: u32, job: &JobRequest) -> StepMark {
    StepMark {
        author: shown.author.clone(),
        analysis: shown.name.clone(),
        version: shown.version.clone(),
        step,
        step_count: u32::try_from(shown.steps.len()).unwrap_or(u32::MAX),
        uploads: job.uploads.clone(),
        input_count: job.inputs.len(),
        shown: (step == 0).then(|| Box::new((shown.form.clone(), shown.access.clone()))),
        ..StepMark::default()
    }
}

/// Checks the values of a request, and its files on volumes. Also returns warnings.
pub(super) async fn read_form(
    caller: &Caller,
    form: &Form,
    project: &str,
    request: RunRequest,
    earlier: Earlier,
) -> Result<(Given, Vec<String>), Error> {
    let own_form = form.clone();
    let is_confirmed = request.confirmed;
    let fill = move || {
        let filled = form::fill(&own_form, &request, &earlier)?;
        let files = filled.volume_files(&own_form);
        Ok((filled, files))
    };
    let filled = caller.simulation_turn().await?.run(fill).await?;
    let (filled, files) = filled.map_err(Error::invalid_fields)?;
    let versions = picked::versions(caller, project, files).await?;
    if !filled.doubts.is_empty() && !is_confirmed {
        let detail = format!("check the samples: {}", filled.doubts.join(". Also, "));
        let hint = "nothing was started: correct the table, or confirm it with --yes in goctl or \
                    confirmed=True in Python";
        return Err(Error::new(Code::Invalid, detail, hint).with_field(CONFIRMED_FIELD));
    }
    let form = form.clone();
    let give = move || (Given::new(&form, &filled, &versions), filled.warnings);
    caller.simulation_turn().await?.run(give).await
}

pub(super) fn check_upload_count(job: &JobRequest) -> Result<(), Error> {
    if job.uploads.len() <= JOB_UPLOADS_MAX {
        return Ok(());
    }
    let message = format!("the run would have more than {JOB_UPLOADS_MAX} uploads");
    let hint = "add all its files once more, which replaces the earlier uploads";
    Err(Error::invalid("files", message, hint))
}

/// Keeps the logs and the uploads of all steps, so that a run can be shown and corrected as long
/// as its report. Returns warnings.
pub(super) async fn keep_steps(caller: &Caller, jobs: Vec<u64>) -> Vec<String> {
    let mut warnings = Vec::new();
    for job in jobs {
        if let Err(error) = Box::pin(keep_step(caller, JobId(job))).await {
            let cause = &error.detail;
            warnings.push(format!("job {job} is not kept, and will expire: {cause}"));
        }
    }
    warnings
}

async fn keep_step(caller: &Caller, job: JobId) -> Result<(), Error> {
    let snapshot = caller.service.linearizable_snapshot().await?;
    if snapshot.data.kept_job(job).is_some() {
        return Ok(());
    }
    let record = caller.find_job(&snapshot, job.into()).await?;
    let request = KeepRequest {
        name: record.spec().name.clone(),
        uploads: record.spec().attachments().kept_ids(caller.name()),
        ..KeepRequest::default()
    };
    let kept = kept::change(caller, caller.name(), job, ResultsChange::Keep(request));
    kept.await.map(drop)
}

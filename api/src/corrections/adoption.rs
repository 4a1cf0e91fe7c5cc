//! Lets a declared study take over a job and its consumers (ADR 73).

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::request::JobRequest;
use api_types::studies::{
    Adoption, RecordedStep, RecordedSteps, StepsQuery, StudyMode, StudyRequest, StudyStep,
};
use axum::http::StatusCode;
use corrections::adoption::Results;
use model::JobId;
use model::files::lineage::ResultInput;
use model::jobs::dependency::Parent;
use model::jobs::spec::JobSpec;
use model::jobs::study::STEPS_MAX;
use study::{Adopted, Place, Recipe, Step};

use super::records::{Records, check};
use super::reruns::{Planning, refused};
use crate::front_end::extract::{JobIdPath, Json, PathName, Query};
use crate::jobs::request::spec_to_api;
use crate::limits::BATCH_BYTES_MAX;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::study::{checks, declaration};

/// Describe one of your jobs and its consumers as the steps of a study.
#[utoipa::path(
    get, path = "/jobs/{id}/steps", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`)"), StepsQuery),
    responses((status = 200, body = RecordedSteps)),
)]
pub(crate) async fn recorded_steps(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<StepsQuery>,
) -> Result<Json<RecordedSteps>, Error> {
    caller.require_reading()?;
    let listed = query.without.iter().flat_map(|list| list.split(','));
    let without: Result<BTreeSet<_>, _> = listed.map(|text| text.parse().map(JobId)).collect();
    let without =
        without.map_err(|_| Error::invalid("without", "is no list of jobs", "use 4,5"))?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let mut records = Box::pin(Planning::new(&caller, &snapshot, id.job))
        .await?
        .records;
    Box::pin(records.add_with_consumers(id.job)).await?;
    let Records { study, stored, .. } = records;
    let steps = turn
        .run(move || study.recorded_steps(id.job, &without))
        .await?;
    let mut items = Vec::new();
    for step in steps.map_err(refused)? {
        let spec = &stored[&step.usual].spec;
        checks::refuse_repetition(&snapshot.data, caller.name(), step.step, spec)?;
        let lineage = spec.attachments().lineage();
        items.push(RecordedStep {
            job: step.step.0,
            request: step.request,
            needs_watch: checks::unseen_reads(&snapshot.data, spec).is_some(),
            script: lineage.script.clone(),
            sheet: lineage.sheet.clone(),
            sheet_format: notation::sheet::formats::parse(lineage.sheet_format.as_deref()),
            folder: lineage.folder.clone(),
        });
    }
    Ok(Json(RecordedSteps { items }))
}

/// Create a study that has the results of earlier jobs. Nothing runs.
///
/// A step takes over the tasks of its job that have its rows, and whose inputs have not changed.
/// Its next run repeats them if the job had another request. Uploaded files, and what a step reads
/// besides its inputs, cannot be compared, and count as accepted.
#[utoipa::path(
    post, path = "/studies/{name}/adoption", tag = "jobs",
    params(("name" = String, Path, description = "Study name")),
    request_body = Adoption,
    responses((status = 204)),
)]
pub(crate) async fn adopt(
    caller: Caller,
    PathName(name): PathName,
    Json(adoption): Json<Adoption, BATCH_BYTES_MAX>,
) -> Result<StatusCode, Error> {
    caller.require_reading()?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let state = &snapshot.data;
    let request = StudyRequest {
        steps: adoption.steps,
        mode: StudyMode::Status,
        ..StudyRequest::default()
    };
    checks::check_request(state, &name, &request)?;
    if state.study(caller.name(), &name).is_some() {
        let hint = "choose another name, or use `goctl study run`";
        return Err(Error::conflict(format!("study {name} exists"), hint));
    }
    Box::pin(check_jobs(&caller, &snapshot, &adoption.jobs)).await?;
    let no_ends = BTreeMap::new();
    let declared = declaration::declare(&caller, state, &name, &request, &no_ends);
    let declaration::Declared { study, specs, .. } = Box::pin(declared).await?;
    let job_of =
        |spec: &JobSpec| Some(state.newest_version_of(JobId(*adoption.jobs.get(&spec.name)?)));
    let jobs = Vec::from_iter(specs.iter().map(job_of));
    let adopted = Vec::from_iter(jobs.iter().flatten().copied());
    let Some(first) = adopted.first() else {
        let hint = "give its steps the names of the jobs";
        return Err(Error::invalid(
            "jobs",
            "no step of the study has a job",
            hint,
        ));
    };
    let mut planning = Box::pin(Planning::new(&caller, &snapshot, *first)).await?;
    planning.records.add_with_producers(adopted.clone()).await?;
    planning.records.add_sheets().await?;
    let mut sheets = Vec::new();
    for (step, job) in request.steps.iter().zip(&jobs) {
        let Some(job) = job else { continue };
        if !planning
            .records
            .study
            .jobs
            .get(job)
            .is_some_and(|it| it.is_own)
        {
            return Err(caller.job_not_found(*job));
        }
        sheets.push((
            *job,
            Box::pin(planning.describe(rows_of(&step.request)))
                .await?
                .sheet,
        ));
    }
    // The declaration has refused each volume that cannot tell a change.
    let compared = planning
        .records
        .find_changed_inputs(&caller, &adopted, true);
    Box::pin(compared).await?;
    let Records {
        study: earlier,
        stored,
        ..
    } = planning.records;
    let names = specs.iter().zip(&jobs);
    let steps = names.filter_map(|(spec, job)| Some((spec.name.clone(), Parent::Job((*job)?))));
    let steps = Vec::from_iter(steps);
    let keys = turn.run(move || {
        let sheets = Vec::from_iter(sheets.iter().map(|(job, sheet)| (*job, &**sheet)));
        let mut results = earlier.results_to_adopt(&sheets)?.into_iter();
        let mut all = Vec::new();
        for (position, job) in jobs.iter().enumerate() {
            let Some(results) = job.and_then(|_| results.next()) else {
                all.push(Adopted::default());
                continue;
            };
            let pair = Pair {
                step: &request.steps[position],
                old: &stored[&results.usual].spec,
                new: &specs[position],
            };
            all.push(pair.adopted(&study.steps[position], &results, &jobs));
        }
        Ok(study::adopt(&study, &all))
    });
    let keys = keys.await?.map_err(refused)?;
    Box::pin(crate::study::create(&caller, &name, keys, steps)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Refuses the jobs of other users or studies, and a job for two steps.
async fn check_jobs(
    caller: &Caller,
    snapshot: &Snapshot,
    jobs: &BTreeMap<String, u64>,
) -> Result<(), Error> {
    check("steps", jobs.len() as u64, STEPS_MAX as u64)?;
    let mut newest = BTreeSet::new();
    for id in jobs.values().map(|id| JobId(*id)) {
        let record = caller.find_job(snapshot, id.into()).await?;
        if record.owner() != caller.name() {
            let message = format!("only its owner can adopt job {id}");
            return Err(Error::forbidden(message, "submit a copy of it"));
        }
        let job = snapshot.data.newest_version_of(id);
        checks::refuse_repetition(&snapshot.data, caller.name(), job, record.spec())?;
        if !newest.insert(job) {
            let message = format!("two steps have job {id}");
            return Err(Error::invalid("jobs", message, "give it to one of them"));
        }
    }
    Ok(())
}

/// A step of the new study, and the job that it takes over.
struct Pair<'a> {
    step: &'a StudyStep,
    old: &'a JobSpec,
    new: &'a JobSpec,
}

impl Pair<'_> {
    /// `jobs` has the job of each step.
    fn adopted(&self, declared: &Step, results: &Results, jobs: &[Option<JobId>]) -> Adopted {
        let mut recipe = declared.recipe.clone();
        let [old, new] = [self.old, self.new].map(|spec| {
            let mut request = spec_to_api(spec);
            request.uploads.clear();
            let mut recipe = Recipe::as_written(&request);
            let stored = spec.images().stored().map(|(_, id)| id.to_string());
            recipe.add_program("the stored image".into(), &String::from_iter(stored));
            recipe
        });
        recipe.revert(&old, &new);
        if self.inputs(jobs) != results.inputs {
            recipe.add_option("the option results_of".into(), "of the adopted job");
        }
        let lineage = self.old.attachments().lineage();
        if let Some((script, digest)) = lineage.script.as_ref().zip(lineage.script_digest)
            && let Some(now) = self.step.files.as_ref().and_then(|files| files.get(script))
            && now
                .split(' ')
                .next()
                .and_then(model::files::upload::Digest::from_hex)
                != Some(digest)
        {
            recipe.add_program(format!("the upload {script}"), "of the adopted job");
        }
        let place = |run: &Option<model::TaskId>| {
            run.map(|run| Place {
                job: run.job.0,
                index: run.index,
            })
        };
        let has_new_folders = self.new.attachments().lineage().named_by().is_some();
        Adopted {
            recipe,
            places: results.runs.iter().map(place).collect(),
            has_same_tasks: results.has_same_rows && !has_new_folders,
        }
    }

    /// What the new step takes, by the jobs of the other steps.
    fn inputs(&self, jobs: &[Option<JobId>]) -> Vec<ResultInput> {
        let mut inputs = self.new.attachments().lineage().inputs.clone();
        for input in &mut inputs {
            if let Parent::BatchIndex(step) = input.job
                && let Some(Some(job)) = jobs.get(step as usize)
            {
                input.job = Parent::Job(*job);
            }
        }
        inputs
    }
}

/// A request with nothing but the tasks of another.
fn rows_of(request: &JobRequest) -> JobRequest {
    JobRequest {
        argv: vec!["true".into()],
        array: request.array.clone(),
        columns: request.columns.clone(),
        rows: request.rows.clone(),
        entries: request.entries.clone(),
        entries_upload: request.entries_upload.clone(),
        ..JobRequest::default()
    }
}

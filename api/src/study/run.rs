//! Plans a run of a study, and submits it.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::jobs::request::{BatchSubmitRequest, BatchSubmitResponse};
use api_types::studies::{StudyMode, StudyPlan, StudyRequest};
use model::command::{Command, UploadChange};
use model::files::image_pin::ImagePin;
use model::files::repetition::Planned;
use model::jobs::dependency::Parent;
use model::jobs::image::normalize;
use model::jobs::spec::JobSpec;
use model::jobs::study::{Study, StudyChange};
use model::{JobId, State};
use study::{Declaration, Keys, Plan, Step, StepPlan, Verdict};

use super::outcomes::Outcomes;
use super::{checks, declaration, keys};
use crate::front_end::extract::{Json, PathName};
use crate::jobs::submit::{check_sizes, prefix, prepare};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Snapshot, blocking};

/// A plan with all that it was made from.
struct Draft {
    specs: Vec<JobSpec>,
    study: Arc<Declaration>,
    outcomes: Outcomes,
    plan: Plan,
}

/// Bring a study of the caller up to date, or only plan that.
///
/// Submits the tasks that would get something else than an earlier task of this study, or whose
/// results are missing. The other tasks are inherited. The status is 409 while the study runs.
#[utoipa::path(
    post, path = "/studies/{name}/runs", tag = "jobs",
    params(("name" = String, Path, description = "Study name")),
    request_body = StudyRequest,
    responses((status = 200, body = StudyPlan)),
)]
pub(crate) async fn run_study(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<StudyRequest, BATCH_BYTES_MAX>,
) -> Result<Json<StudyPlan>, Error> {
    caller.require_reading()?;
    if !model::name::is_valid_name(&name) {
        let message = "the name of a study has only letters, digits, `.`, `_` and `-`";
        return Err(Error::invalid("study", message, "choose another"));
    }
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    checks::check_request(&snapshot.data, &request)?;
    let old = snapshot.data.study(caller.name(), &name);
    if let Some(old) = old.filter(|_| request.mode == StudyMode::Run) {
        checks::refuse_running(&snapshot.data, &name, old)?;
    }
    let draft = Box::pin(Draft::new(&caller, &snapshot, &name, &request)).await?;
    let old = old.cloned();
    let describe = move || (draft.describe(&name, old.as_ref()), draft);
    let (mut response, draft) = blocking::run_if(true, describe).await?;
    if request.mode != StudyMode::Status {
        refuse_missing_inputs(&response)?;
    }
    if request.mode == StudyMode::Run {
        Box::pin(draft.submit(&caller, &snapshot.data, &mut response)).await?;
    }
    Ok(Json(response))
}

fn refuse_missing_inputs(plan: &StudyPlan) -> Result<(), Error> {
    for step in &plan.steps {
        let message = match &step.missing_inputs[..] {
            [] => continue,
            [only] => format!("{only} does not exist"),
            [first, rest @ ..] => format!("{first} and {} more do not exist", rest.len()),
        };
        let hint = "restore it, or correct the path; nothing was submitted";
        return Err(checks::invalid(&step.name, message, hint));
    }
    Ok(())
}

impl Draft {
    async fn new(
        caller: &Caller,
        snapshot: &Snapshot,
        name: &str,
        request: &StudyRequest,
    ) -> Result<Draft, Error> {
        let state = &snapshot.data;
        let mut specs = specs_of(caller, state, request).await?;
        let declared = declaration::declare(caller, state, name, request, &mut specs);
        let mut study = Box::pin(declared).await?;
        let old = state.study(caller.name(), name);
        let keys = Arc::new(match old {
            Some(old) => keys::read(caller, state, name, old).await?,
            None => Keys::default(),
        });
        let mut jobs = keys.jobs();
        jobs.extend(old.iter().flat_map(|it| &it.steps).map(|(_, job)| job.0));
        let mut outcomes = Box::pin(Outcomes::read(caller, snapshot, jobs)).await?;
        for (step, spec) in study.steps.iter_mut().zip(&specs) {
            let last = old.and_then(|old| old.job_of(&step.name)).map(|job| job.0);
            // Consumers find their rows in the sheet of that job.
            let has_columns =
                |old: &JobSpec| old.attachments().columns == spec.attachments().columns;
            step.last_job = last.filter(|job| outcomes.spec(*job).is_some_and(has_columns));
        }
        let study = Arc::new(study);
        loop {
            let given = (study.clone(), keys.clone(), outcomes.clone());
            let plan = move || study::plan(&given.0, &given.1, &given.2);
            let plan = blocking::run_if(true, plan).await?;
            if !Box::pin(outcomes.find_losses(caller, snapshot, &specs, &plan)).await? {
                return Ok(Draft {
                    specs,
                    study,
                    outcomes,
                    plan,
                });
            }
        }
    }

    fn describe(&self, name: &str, old: Option<&Study>) -> StudyPlan {
        let steps = self.study.steps.iter().zip(&self.plan.steps);
        let summary = |(step, plan)| study::summary(&self.study, step, plan, &self.outcomes);
        let old_names = old.iter().flat_map(|it| &it.steps).map(|(name, _)| name);
        let is_removed = |name: &&String| self.specs.iter().all(|spec| spec.name != **name);
        StudyPlan {
            name: name.into(),
            version: old.map_or(0, |old| old.version),
            is_new_version: false,
            steps: steps.map(summary).collect(),
            removed_steps: old_names.filter(is_removed).cloned().collect(),
            warnings: Vec::new(),
        }
    }

    /// Makes a new version, unless it would equal the last one.
    async fn submit(
        self,
        caller: &Caller,
        state: &State,
        response: &mut StudyPlan,
    ) -> Result<(), Error> {
        let Some(keys) = self.plan.keys else {
            return Ok(());
        };
        let (mut specs, mut steps) = (Vec::new(), Vec::<(String, Parent)>::new());
        let mut uploads = BTreeSet::new();
        let plans = self.study.steps.iter().zip(&self.plan.steps);
        for (mut spec, (step, plan)) in self.specs.into_iter().zip(plans) {
            uploads.extend(spec.attachments().entries);
            uploads.extend(spec.attachments().environment);
            let position = Parent::BatchIndex(u32::try_from(specs.len()).unwrap_or(u32::MAX));
            let job = plan.job.map_or(position, |job| Parent::Job(JobId(job)));
            if plan.job.is_none() {
                link(&mut spec, state, (step, plan), &steps);
                pin_images(&mut spec, plan, &self.outcomes);
                specs.push(spec);
            }
            steps.push((step.name.clone(), job));
        }
        let specs = blocking::run_if(true, move || check_sizes(&specs, prefix).map(|()| specs));
        let specs = specs.await??;
        let change = StudyChange {
            name: response.name.clone(),
            replaces: state.study(caller.name(), &response.name).map(|it| it.keys),
            keys: Some(keys::store(caller, &response.name, keys).await?),
            steps,
            uploads: uploads.into_iter().collect(),
        };
        if let Some(submitted) = Box::pin(submit(caller, specs, change)).await? {
            let new = response.steps.iter_mut().filter(|step| step.job.is_none());
            for (step, id) in new.zip(submitted.first..) {
                step.job = Some(id);
            }
            response.warnings = submitted.warnings;
        }
        response.version += 1;
        response.is_new_version = true;
        Ok(())
    }
}

async fn specs_of(
    caller: &Caller,
    state: &Arc<State>,
    request: &StudyRequest,
) -> Result<Vec<JobSpec>, Error> {
    let jobs = Vec::from_iter(request.steps.iter().map(|step| step.request.clone()));
    let names = Vec::from_iter(jobs.iter().filter_map(|job| job.name.clone()));
    let (caller, state) = (caller.clone(), state.clone());
    let convert = move || {
        jobs.iter().try_for_each(|job| caller.check_options(job))?;
        let scripts = Vec::new();
        let batch = BatchSubmitRequest { jobs, scripts };
        prepare(caller.name(), None, batch, &state, caller.service.now())
    };
    let prepared = blocking::run_if(true, convert).await?;
    Ok(prepared.map_err(|error| in_step(error, &names))?.1)
}

/// Lets a new job take the results of the jobs that its producers have now, and inherit its tasks.
fn link(
    spec: &mut JobSpec,
    state: &State,
    (step, plan): (&Step, &StepPlan),
    earlier: &[(String, Parent)],
) {
    let mut planned = Planned {
        horizon: JobId(state.meta().next_job),
        ..Planned::default()
    };
    for (task, verdict) in step.tasks.iter().zip(&plan.verdicts) {
        if let Verdict::Reuse(place) = verdict {
            planned.inherit(task.index, JobId(place.job).task_at(place.index));
        }
    }
    let attachments = Arc::make_mut(spec.attachments.get_or_insert_default());
    let lineage = attachments.lineage.get_or_insert_default();
    lineage.planned = Some(planned.into());
    for input in &mut lineage.inputs {
        if let Parent::BatchIndex(position) = input.job {
            input.job = earlier[position as usize].1;
        }
    }
}

/// Gives the new tasks of a step the images with which its other tasks have run.
fn pin_images(spec: &mut JobSpec, plan: &StepPlan, outcomes: &Outcomes) {
    let jobs = plan.verdicts.iter().filter_map(|verdict| match verdict {
        Verdict::Reuse(place) => Some(place.job),
        Verdict::Run(_) => None,
    });
    let earlier = BTreeSet::from_iter(jobs).into_iter().rev();
    for (name, pin) in earlier
        .filter_map(|it| outcomes.spec(it))
        .flat_map(|it| &it.images().pins)
    {
        if spec.references().any(|own| normalize(own) == *name) {
            let pins = &mut spec.images_mut().pins;
            pins.entry(name.clone()).or_insert(ImagePin {
                is_earlier_copy: false,
                ..*pin
            });
        }
    }
}

/// Submits the jobs of a version, if it has any. Removes the keys that are then needless.
pub(super) async fn submit(
    caller: &Caller,
    specs: Vec<JobSpec>,
    change: StudyChange,
) -> Result<Option<BatchSubmitResponse>, Error> {
    let (old, new) = (change.replaces, change.keys);
    let names = Vec::from_iter(specs.iter().map(|spec| spec.name.clone()));
    let mut command = caller.submission(None, specs);
    command.study = Some(change.into());
    let result = match command.specs.is_empty() {
        true => caller
            .apply(Command::SubmitJobs(command))
            .await
            .map(|()| None),
        false => caller.submit_command(command, prefix).await.map(Some),
    };
    let is_refused = |error: &Error| error.code == Code::Invalid;
    let needless = match &result {
        Ok(_) => old,
        Err(error) => new.filter(|_| is_refused(error)),
    };
    if let Some(id) = needless {
        // Otherwise it expires.
        let _ = caller.change_upload(id, UploadChange::Remove).await;
    }
    result.map_err(|error| in_step(error, &names))
}

/// Names the step of an error in place of its position among these.
fn in_step(error: Error, names: &[String]) -> Error {
    let rename = |(position, name)| {
        let field = error.field.as_ref()?.strip_prefix(&prefix(position))?;
        Some(format!("step {name}: {field}"))
    };
    match names.iter().enumerate().find_map(rename) {
        Some(field) => error.with_field(field),
        None => error,
    }
}

//! Plans a run of a study, and submits it.

use std::sync::Arc;

use api_types::studies::{StudyMode, StudyPlan, StudyRequest};
use model::jobs::image::familiar;
use model::jobs::spec::JobSpec;
use model::jobs::study::Study;
use study::{Declaration, Keys, Plan};

use super::images::{self, Images};
use super::outcomes::Outcomes;
use super::{checks, declaration, keys, submission};
use crate::front_end::extract::{Json, PathName};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Snapshot, blocking};

/// A plan with all that it was made from.
pub(super) struct Draft {
    pub(super) specs: Vec<JobSpec>,
    pub(super) study: Arc<Declaration>,
    pub(super) images: Images,
    pub(super) plan: Plan,
    outcomes: Outcomes,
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
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    checks::check_request(&snapshot.data, &name, &request)?;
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
        response.warnings = Box::pin(caller.check_currency(&draft.specs)).await?;
        response.repeated_seconds = draft
            .outcomes
            .repeated_seconds(&caller, &draft.plan)
            .await?;
        let seconds_max = request.repeated_seconds_max;
        response.needs_confirmation =
            seconds_max.is_some_and(|max| response.repeated_seconds > max);
    }
    if request.mode == StudyMode::Run && !response.needs_confirmation {
        Box::pin(submission::submit(
            &caller,
            &snapshot.data,
            draft,
            &mut response,
        ))
        .await?;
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
        let old = state.study(caller.name(), name);
        let keys = Arc::new(match old {
            Some(old) => keys::read(caller, state, name, old).await?,
            None => Keys::default(),
        });
        let mut jobs = keys.jobs();
        jobs.extend(old.iter().flat_map(|it| &it.steps).map(|(_, job)| job.0));
        let mut outcomes = Box::pin(Outcomes::read(caller, snapshot, jobs)).await?;
        let images = Images::read(caller, snapshot, &keys, &outcomes, &request.images_of).await?;
        let written_until = old.and_then(|old| Some(outcomes.last_end()?.max(old.changed_at)));
        let declared = declaration::declare(caller, state, name, request, written_until);
        let (mut study, specs) = Box::pin(declared).await?;
        for (step, spec) in study.steps.iter_mut().zip(&specs) {
            images.add_to_recipe(spec, &mut step.recipe);
            let last = old.and_then(|old| old.job_of(&step.name)).map(|job| job.0);
            let fits = |job: &u64| {
                outcomes
                    .spec(*job)
                    .is_some_and(|old| can_stand_for(old, spec))
            };
            step.last_job = last.filter(fits);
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
                    images,
                    plan,
                    outcomes,
                });
            }
        }
    }

    fn describe(&self, name: &str, old: Option<&Study>) -> StudyPlan {
        let steps = self.study.steps.iter().zip(&self.plan.steps);
        let summary = |(step, plan)| study::summary(&self.study, step, plan, &self.outcomes);
        let old_names = old.iter().flat_map(|it| &it.steps).map(|(name, _)| name);
        let is_removed = |name: &&String| self.specs.iter().all(|spec| spec.name != **name);
        let references = self.specs.iter().flat_map(images::references);
        let references = std::collections::BTreeSet::from_iter(references);
        StudyPlan {
            name: name.into(),
            version: old.map_or(0, |old| old.version),
            steps: steps.map(summary).collect(),
            images: references.iter().map(|name| familiar(name)).collect(),
            removed_steps: old_names.filter(is_removed).cloned().collect(),
            ..StudyPlan::default()
        }
    }
}

/// False for an adopted job, which may have further rows. Consumers find theirs by its columns.
fn can_stand_for(old: &JobSpec, new: &JobSpec) -> bool {
    let marks = [old, new].map(|spec| spec.attachments().lineage().step.as_ref());
    let [old_names, new_names] = marks.map(|mark| Some((&mark?.named_by, mark?.is_partial)));
    old_names == new_names && old.attachments().columns == new.attachments().columns
}

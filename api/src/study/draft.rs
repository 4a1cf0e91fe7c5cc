//! Plans the next version of a study.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::studies::{StepState, StudyMode, StudyPlan, StudyRequest};
use model::jobs::image::familiar;
use model::jobs::spec::JobSpec;
use model::jobs::study::Study;
use study::{Declaration, Keys, Plan, StepPlan};

use super::images::{self, Images};
use super::outcomes::{OnVolumes, Outcomes};
use super::{declaration, keys};
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Snapshot, blocking};

/// A plan with all that it was made from.
pub(super) struct Draft {
    pub(super) specs: Vec<JobSpec>,
    pub(super) study: Arc<Declaration>,
    pub(super) images: Images,
    pub(super) plan: Plan,
    pub(super) outcomes: Outcomes,
}

impl Draft {
    pub(super) async fn new(
        caller: &Caller,
        snapshot: &Snapshot,
        name: &str,
        request: &StudyRequest,
    ) -> Result<Draft, Error> {
        let state = &snapshot.data;
        let old = state.study(caller.name(), name);
        let last_jobs = old.iter().flat_map(|it| &it.steps).map(|(_, job)| job.0);
        let mut outcomes = Outcomes::default();
        Box::pin(outcomes.add(caller, snapshot, last_jobs.collect())).await?;
        let mut written_until = BTreeMap::new();
        if let Some(old) = old {
            for (step, job) in &old.steps {
                // A version is made only if each earlier edit is accepted, or undone by a task.
                let end = outcomes
                    .finished_at(job.0)
                    .map(|end| end.max(old.changed_at));
                written_until.extend(end.map(|end| (step.clone(), end)));
            }
        }
        let declared = declaration::declare(caller, state, name, request, &written_until);
        let keys = async {
            match old {
                Some(old) => keys::read(caller, state, name, old).await,
                None => Ok(Keys::default()),
            }
        };
        // The keys are decoded on another thread meanwhile.
        let (keys, declared) = tokio::try_join!(Box::pin(keys), Box::pin(declared))?;
        let keys = Arc::new(keys);
        Box::pin(outcomes.add(caller, snapshot, keys.jobs())).await?;
        let images = Images::read(caller, snapshot, &keys, &outcomes, &request.images_of).await?;
        let inputs = OnVolumes {
            files: declared.files_on_volumes,
            folders_changed_at: declared.folders_changed_at,
            planned_at: old.map(|old| old.changed_at).unwrap_or_default(),
        };
        let mut study = declared.study;
        let specs = declared.specs;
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
            let has_misread =
                Box::pin(outcomes.find_misread(caller, &study, &keys, &inputs, &plan)).await?;
            let has_lost =
                Box::pin(outcomes.find_losses(caller, snapshot, &specs, &plan, request.mode))
                    .await?;
            let has_moved =
                Box::pin(outcomes.find_other_folders(caller, &study, &inputs, &plan)).await?;
            if !has_misread && !has_lost && !has_moved {
                blocking::discard(keys);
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

    pub(super) fn describe(&self, name: &str, old: Option<&Study>, mode: StudyMode) -> StudyPlan {
        let steps = self.study.steps.iter().zip(&self.plan.steps);
        let summary = |(step, plan): (_, &StepPlan)| {
            let mut summary = study::summary(&self.study, step, plan, &self.outcomes);
            // Other commands take the results of the last version.
            if mode == StudyMode::Status && summary.state == StepState::Current && !plan.is_recorded
            {
                summary.state = StepState::Outdated;
                let note = "the last run had other results; the next one computes nothing for it";
                summary.notes.push(note.into());
            }
            summary
        };
        let old_names = old.iter().flat_map(|it| &it.steps).map(|(name, _)| name);
        let is_removed = |name: &&String| self.specs.iter().all(|spec| spec.name != **name);
        let references = self.specs.iter().flat_map(images::references);
        let references = BTreeSet::from_iter(references);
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

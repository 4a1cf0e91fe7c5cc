//! Turns the plan of a study into its next version, and submits the jobs of that.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::jobs::request::BatchSubmitResponse;
use api_types::studies::StudyPlan;
use model::command::{Command, UploadChange};
use model::files::repetition::Planned;
use model::jobs::dependency::{After, Condition, Parent};
use model::jobs::spec::JobSpec;
use model::jobs::study::{SOURCES_MAX, StudyChange};
use model::users::UserName;
use model::{JobId, State};
use study::{Keys, Step, StepPlan, Verdict, Version};

use super::declaration::in_step;
use super::draft::Draft;
use super::keys;
use crate::jobs::submit::{check_sizes, prefix};
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Makes a new version, unless it would equal the last one.
pub(super) async fn submit(
    caller: &Caller,
    state: &State,
    draft: Draft,
    response: &mut StudyPlan,
) -> Result<(), Error> {
    let Some(mut keys) = draft.plan.keys else {
        return Ok(());
    };
    let old = state.study(caller.name(), &response.name);
    if let Some(old) = old {
        let steps = old.steps.iter().map(|(name, job)| (name.clone(), job.0));
        keys.remember(Version {
            changed_at: old.changed_at.0,
            steps: steps.collect(),
        });
    }
    draft.images.add_to_keys(&mut keys);
    let mut specs = Vec::new();
    let mut steps = Vec::<(String, Parent)>::new();
    let mut uploads = BTreeSet::new();
    let plans = draft.study.steps.iter().zip(&draft.plan.steps);
    for (mut spec, (step, plan)) in draft.specs.into_iter().zip(plans) {
        uploads.extend(spec.attachments().entries);
        uploads.extend(spec.attachments().environment);
        let position = Parent::BatchIndex(u32::try_from(specs.len()).unwrap_or(u32::MAX));
        let job = plan.job.map_or(position, |job| Parent::Job(JobId(job)));
        if plan.job.is_none() {
            inherit(&mut spec, state, step, plan);
            link(&mut spec, &steps);
            resume(&mut spec, state, caller.name(), plan);
            draft.images.pin(&mut spec);
            specs.push(spec);
        }
        steps.push((step.name.clone(), job));
    }
    let specs = blocking::run_if(true, move || check_sizes(&specs, prefix).map(|()| specs));
    let specs = specs.await??;
    let change = StudyChange {
        name: response.name.clone(),
        replaces: old.map(|old| old.keys),
        sources: sources_of(&keys),
        keys: Some(keys::store(caller, &response.name, keys).await?),
        steps,
        uploads: uploads.into_iter().collect(),
    };
    if let Some(submitted) = Box::pin(commit(caller, specs, change)).await? {
        let new = response.steps.iter_mut().filter(|step| step.job.is_none());
        for (step, id) in new.zip(submitted.first..) {
            step.job = Some(id);
        }
        response.warnings.extend(submitted.warnings);
    }
    response.version += 1;
    response.is_new_version = true;
    Ok(())
}

/// Creates a study whose first version has only jobs that exist.
pub(crate) async fn create(
    caller: &Caller,
    name: &str,
    keys: Keys,
    steps: Vec<(String, Parent)>,
) -> Result<(), Error> {
    let change = StudyChange {
        name: name.into(),
        replaces: None,
        sources: sources_of(&keys),
        keys: Some(keys::store(caller, name, keys).await?),
        steps,
        uploads: Vec::new(),
    };
    Box::pin(commit(caller, Vec::new(), change)).await.map(drop)
}

fn sources_of(keys: &Keys) -> Vec<JobId> {
    let newest_first = keys.current_jobs().into_iter().rev();
    newest_first.take(SOURCES_MAX).map(JobId).collect()
}

fn inherit(spec: &mut JobSpec, state: &State, step: &Step, plan: &StepPlan) {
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
    attachments.lineage.get_or_insert_default().planned = Some(planned.into());
}

/// Lets a new job take the results of the jobs that the `earlier` steps have now, and wait for the
/// new ones among them.
fn link(spec: &mut JobSpec, earlier: &[(String, Parent)]) {
    let job_of = |step| match step {
        Parent::BatchIndex(position) => earlier[position as usize].1,
        Parent::Job(_) => step,
    };
    let attachments = Arc::make_mut(spec.attachments.get_or_insert_default());
    for input in &mut attachments.lineage.get_or_insert_default().inputs {
        input.job = job_of(input.job);
    }
    let awaited = spec.dependency.iter().flat_map(|it| &it.conditions);
    let awaited = awaited.filter_map(|condition| match condition {
        Condition::After(step, _) => Some(job_of(*step)),
        Condition::Singleton => None,
    });
    let new = awaited.filter(|job| matches!(job, Parent::BatchIndex(_)));
    let conditions = BTreeSet::from_iter(new.map(|job| Condition::After(job, After::Ok)));
    if conditions.is_empty() {
        spec.dependency = None;
    } else if let Some(dependency) = &mut spec.dependency {
        Arc::make_mut(dependency).conditions = conditions.into_iter().collect();
    }
}

/// Lets the tasks that have failed with their present key go on from their checkpoints.
fn resume(spec: &mut JobSpec, state: &State, owner: &UserName, plan: &StepPlan) {
    if spec.checkpoint().is_none() {
        return;
    }
    // A study forgets a failure with its next version, so all are in one job.
    let Some((first, _)) = plan.resumed.first() else {
        return;
    };
    let job = JobId(first.job);
    let saved = state
        .job_checkpoints(owner, job)
        .map(|(task, _)| task.index);
    let saved = BTreeSet::from_iter(saved);
    let mut tasks = Vec::from_iter(plan.resumed.iter().map(|(old, new)| (old.index, *new)));
    if spec.placement().nodes.is_some() {
        tasks = saved.iter().map(|rank| (*rank, *rank)).collect();
    }
    tasks.retain(|(old, _)| saved.contains(old));
    if !tasks.is_empty()
        && let Some(staging) = &mut spec.staging
        && let Some(checkpoint) = &mut Arc::make_mut(staging).checkpoint
    {
        checkpoint.resumes = Some(job);
        checkpoint.resumed_tasks = tasks.into_iter().collect();
    }
}

/// Submits the jobs of a version, if it has any. Removes the keys that are then needless.
pub(super) async fn commit(
    caller: &Caller,
    specs: Vec<JobSpec>,
    change: StudyChange,
) -> Result<Option<BatchSubmitResponse>, Error> {
    let old_keys = change.replaces;
    let new_keys = change.keys;
    let names = Vec::from_iter(specs.iter().map(|spec| spec.name.clone()));
    let mut command = caller.submission(None, specs);
    command.study = Some(change.into());
    let result = if command.specs.is_empty() {
        let applied = caller.apply(Command::SubmitJobs(command)).await;
        applied.map(|()| None)
    } else {
        caller.submit_command(command, prefix).await.map(Some)
    };
    let needless = match &result {
        Ok(_) => old_keys,
        Err(error) if error.code == Code::Invalid => new_keys,
        Err(_) => None,
    };
    if let Some(id) = needless {
        // Otherwise it expires.
        let _ = caller.change_upload(id, UploadChange::Remove).await;
    }
    result.map_err(|error| in_step(error, &names))
}

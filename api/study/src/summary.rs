//! Describes the plan of a step for people.

use std::collections::{BTreeMap, BTreeSet};

use api_types::studies::{PlannedStep, StepState, TaskReason};

use crate::reason::listed;
use crate::{Declaration, Outcome, Reason, Runs, Step, StepPlan, Task, Verdict};

/// The tasks of one step whose reasons are listed.
const NAMED_TASKS_MAX: usize = 10_000;

/// The state of a step, and the reasons of its tasks.
pub fn summary(study: &Declaration, step: &Step, plan: &StepPlan, runs: &dyn Runs) -> PlannedStep {
    let mut reasons = BTreeMap::<&Reason, TaskReason>::new();
    let (mut to_run, mut running, mut lost) = (0, 0, 0);
    let mut edited = 0;
    let (mut missing, mut archived) = (BTreeSet::new(), BTreeSet::new());
    for (task, verdict) in step.tasks.iter().zip(&plan.verdicts) {
        match verdict {
            Verdict::Reuse(place) => {
                archived.extend(absent_inputs(study, task));
                running += u64::from(runs.outcome(*place) == Outcome::Running);
                edited += u64::from(runs.edits(*place) != 0);
                lost += u64::from(runs.outcome(*place) == Outcome::Lost);
            }
            Verdict::Run(reason) => {
                missing.extend(absent_inputs(study, task));
                to_run += 1;
                if to_run <= NAMED_TASKS_MAX || reasons.contains_key(reason) {
                    let group = reasons.entry(reason).or_insert_with(|| group_of(reason));
                    group.count += 1;
                    let is_named = step.is_array && to_run <= NAMED_TASKS_MAX;
                    group.tasks.extend(is_named.then(|| task.name.clone()));
                }
            }
        }
    }
    let mut notes = Vec::new();
    if !plan.accepted.is_empty() {
        let changes = Vec::from_iter(plan.accepted.iter().cloned());
        notes.push(format!("accepted: {}", changes.join(", ")));
    }
    if !plan.accepted_inputs.is_empty() {
        let paths = listed(&Vec::from_iter(plan.accepted_inputs.iter().cloned()));
        notes.push(format!("accepted as unchanged: {paths}"));
    }
    if !archived.is_empty() {
        let paths = listed(&Vec::from_iter(archived));
        notes.push(format!(
            "these inputs are gone, and their results stay: {paths}"
        ));
    }
    if lost > 0 {
        notes.push(format!(
            "tasks whose results are gone, and not needed: {lost}"
        ));
    }
    if edited > 0 {
        notes.push(format!("tasks whose results you have edited: {edited}"));
    }
    if let Some(folder) = &plan.mixed_folder {
        notes.push(format!("{folder} has files of earlier runs"));
    }
    if !plan.dropped.is_empty() {
        notes.push(format!("dropped: {}", listed(&plan.dropped)));
    }
    if step.is_partial {
        notes.push("partial: only the samples of the pilot".into());
    }
    let has = |wanted: fn(&Reason) -> bool| reasons.keys().any(|reason| wanted(reason));
    if has(|it| matches!(it, Reason::Touched(_))) {
        let note = "if those that may have changed were only restored or given other rights, \
                    --accept-inputs keeps their tasks";
        notes.push(note.into());
    }
    let state = if has(|it| matches!(it, Reason::Unsuccessful(_))) {
        StepState::Failed
    } else if has(|it| matches!(it, Reason::Lost | Reason::Output(_))) || !missing.is_empty() {
        StepState::Missing
    } else if to_run > 0 || plan.mixed_folder.is_some() {
        StepState::Outdated
    } else if running > 0 {
        StepState::Running
    } else {
        StepState::Current
    };
    let takes = step.tasks.first().into_iter().flat_map(|task| &task.takes);
    PlannedStep {
        name: step.name.clone(),
        job: plan.job,
        state,
        tasks: step.tasks.len() as u64,
        to_run: to_run as u64,
        reasons: reasons.into_values().collect(),
        missing_inputs: missing.into_iter().take(NAMED_TASKS_MAX).collect(),
        notes,
        takes: takes.map(|it| study.steps[it.step].name.clone()).collect(),
    }
}

fn group_of(reason: &Reason) -> TaskReason {
    TaskReason {
        reason: reason.to_string(),
        count: 0,
        tasks: Vec::new(),
    }
}

fn absent_inputs(study: &Declaration, task: &Task) -> impl Iterator<Item = String> {
    let files = task.inputs.iter().map(|file| &study.files[*file]);
    let absent = files.filter(|file| file.fingerprint.is_none());
    absent.map(|file| file.path.clone())
}

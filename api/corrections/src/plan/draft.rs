//! Turns the tasks of a new step into jobs: one for each request that they have.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::jobs::request::JobRequest;
use model::files::lineage::{Lineage, ResultInput};
use model::files::repetition::Planned;
use model::jobs::dependency::{After, Condition, Dependency, Parent};
use model::jobs::index_set::IndexSet;
use model::{JobId, TaskId};

use super::{
    BYTES_MAX, FIRST_PLANNED, JOBS_MAX, NewJob, Planner, Refusal, StudyFiles, position_of,
};
use crate::options::differences;
use crate::sheet::Names;
use crate::{Sheet, StudyJob, Task};

/// The new jobs of one step, before they are divided.
#[derive(Default)]
pub(super) struct Draft<'a> {
    /// The different requests, the usual one first.
    pub(super) variants: Vec<Variant<'a>>,
    /// The variant for the request of each earlier job.
    pub(super) variant_of: BTreeMap<JobId, usize>,
    /// The different sheets, the usual one first.
    pub(super) sheets: Vec<Arc<Sheet>>,
    /// In the order of their indices.
    pub(super) tasks: Vec<NewTask>,
    /// The rows that the step no longer has.
    pub(super) omitted: Names,
    pub(super) files: StudyFiles,
    /// See [`Planned::accepts`].
    pub(super) accepts: bool,
}

/// A request without its sheet, which names the planned jobs.
pub(super) struct Variant<'a> {
    pub(super) job: &'a StudyJob,
    pub(super) options: JobRequest,
    pub(super) inputs: Vec<ResultInput>,
}

#[derive(Clone, Copy)]
pub(super) struct NewTask {
    pub(super) index: u32,
    pub(super) variant: usize,
    pub(super) sheet: usize,
    pub(super) fate: Fate,
}

#[derive(Clone, Copy)]
pub(super) enum Fate {
    /// It runs for this reason.
    Run(&'static str),
    Inherit(TaskId),
}

/// The tasks of one new job.
struct Group<'a> {
    variant: &'a Variant<'a>,
    sheet: &'a Arc<Sheet>,
    tasks: &'a [NewTask],
}

/// How new jobs relate to the step that they repeat.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    Repair,
    Rerun,
    Correction,
}

impl Variant<'_> {
    pub(super) fn has_new_uploads(&self) -> bool {
        self.options.uploads != self.job.options.uploads
    }
}

impl<'a> Draft<'a> {
    pub(super) fn add_variant(&mut self, variant: Variant<'a>) {
        let same = self
            .variants
            .iter()
            .position(|other| other.options == variant.options);
        self.variant_of
            .insert(variant.job.id, same.unwrap_or(self.variants.len()));
        if same.is_none() {
            self.variants.push(variant);
        }
    }

    /// Chooses the usual sheet: among the sheets with the indices of `main`, the one that has the
    /// newest rows of most tasks.
    pub(super) fn choose_sheet(&mut self, main: &StudyJob, tasks: &[Task<'_>]) {
        let jobs = [main].into_iter().chain(holders(tasks));
        let sheets = jobs
            .map(|job| &job.sheet)
            .filter(|sheet| sheet.indices == main.sheet.indices);
        let best = sheets.max_by_key(|sheet| {
            let agreeing = tasks
                .iter()
                .filter(|task| sheet.agrees(&task.newest.sheet, task.index));
            agreeing.count()
        });
        self.sheets.extend(best.cloned());
    }

    /// The tasks of a gang have one request, and all run if one must.
    pub(super) fn run_gang_together(&mut self) {
        let running = self
            .tasks
            .iter()
            .find(|task| matches!(task.fate, Fate::Run(_)));
        if let Some(running) = running.copied()
            && self.sheets[0].indices.is_none()
        {
            for task in &mut self.tasks {
                *task = NewTask {
                    index: task.index,
                    sheet: 0,
                    ..running
                };
            }
        }
    }

    /// A task with its index, and with the request and the row of its newest job.
    pub(super) fn repeat(&mut self, task: Task<'_>, fate: Fate) -> NewTask {
        let own = &task.newest.sheet;
        let mut sheets = self.sheets.iter();
        let found =
            sheets.position(|sheet| Arc::ptr_eq(sheet, own) || sheet.agrees(own, task.index));
        let sheet = found.unwrap_or(self.sheets.len());
        if found.is_none() {
            self.sheets.push(own.clone());
        }
        NewTask {
            index: task.index,
            variant: self.variant_of[&task.newest.id],
            sheet,
            fate,
        }
    }
}

impl Planner {
    /// Lets a request of a step take the results of the planned jobs, and wait for them.
    pub(super) fn connect<'a>(
        &self,
        job: &'a StudyJob,
        mut options: JobRequest,
    ) -> Result<Variant<'a>, Refusal> {
        let invalid =
            |error| Refusal::new(format!("{}: {error}", job.title()), "correct that option");
        let mut dependency = Dependency::default();
        if let Some(text) = &options.dependency {
            dependency = text.parse().map_err(invalid)?;
        }
        let conditions = std::mem::take(&mut dependency.conditions);
        let mut inputs = Vec::new();
        let mut producers = Vec::new();
        for text in &mut options.results_of {
            let old: ResultInput = text.parse().map_err(invalid)?;
            let input = self.connect_input(job, &old)?;
            let step = input.producer().unwrap_or_default();
            producers.extend(old.producer().map(|id| self.study.newest(id)));
            // The state machine does not know the repairs in the same submission.
            for id in self
                .study
                .members(step)
                .filter(|id| position_of(*id).is_some())
            {
                dependency
                    .conditions
                    .push(Condition::After(parent(id), After::Any));
            }
            *text = ResultInput {
                job: parent(step),
                ..input.clone()
            }
            .to_string();
            inputs.push(input);
        }
        for condition in conditions {
            dependency
                .conditions
                .extend(self.connect_condition(condition, &producers));
        }
        dependency.conditions.sort_unstable();
        dependency.conditions.dedup();
        options.dependency = if dependency.conditions.is_empty() {
            None
        } else {
            Some(dependency.to_string())
        };
        Ok(Variant {
            job,
            options,
            inputs,
        })
    }

    /// Adds a job with all tasks of a draft, and a part for each further request. A part also has
    /// the inherited tasks with its request, so that the next plan finds their request.
    pub(super) fn add(
        &mut self,
        step: JobId,
        draft: &Draft<'_>,
        relation: Relation,
    ) -> Result<(), Refusal> {
        let Some(usual) = draft.tasks.iter().map(|task| task.variant).min() else {
            return Ok(());
        };
        let mut parts = BTreeMap::<_, Vec<NewTask>>::new();
        for task in draft
            .tasks
            .iter()
            .filter(|task| task.variant != usual || task.sheet != 0)
        {
            parts
                .entry((task.variant, task.sheet))
                .or_default()
                .push(*task);
        }
        let mut planned = Planned {
            corrects: (relation == Relation::Correction).then_some(step),
            ..Planned::default()
        };
        for tasks in parts.values() {
            let running = tasks
                .iter()
                .filter(|task| matches!(task.fate, Fate::Run(_)));
            planned
                .delegated
                .push(draft.sheets[0].subset(running.map(|task| task.index)));
        }
        let repairs = (relation == Relation::Repair).then_some(step);
        let main = Group {
            variant: &draft.variants[usual],
            sheet: &draft.sheets[0],
            tasks: &draft.tasks,
        };
        self.add_job(step, draft, &main, planned, repairs)?;
        for (number, ((variant, sheet), tasks)) in (1..).zip(&parts) {
            let part = Group {
                variant: &draft.variants[*variant],
                sheet: &draft.sheets[*sheet],
                tasks,
            };
            let planned = Planned {
                part_number: Some(number),
                ..Planned::default()
            };
            self.add_job(step, draft, &part, planned, repairs)?;
        }
        Ok(())
    }

    fn add_job(
        &mut self,
        step: JobId,
        draft: &Draft<'_>,
        group: &Group<'_>,
        mut planned: Planned,
        repairs: Option<JobId>,
    ) -> Result<(), Refusal> {
        let Group {
            variant,
            sheet,
            tasks,
        } = *group;
        let mut summary = summary(sheet, tasks);
        if planned.part_number.is_some() {
            summary += &format!(
                "; a part of the job before, with the request of job {}",
                variant.job.id
            );
        } else if !draft.omitted.is_empty() {
            summary += &format!("; omitted: {}", draft.omitted);
        }
        for task in tasks {
            if let Fate::Inherit(source) = task.fate {
                planned.inherit(task.index, source);
                planned.accepts = draft.accepts;
            }
        }
        let tasks = sheet.subset(tasks.iter().map(|task| task.index));
        let request = sheet.request(variant.options.clone(), &tasks);
        self.bytes += serde_json::to_vec(&request).map_or(0, |json| json.len());
        self.bytes += size_of_val(planned.inherited.as_slice());
        if self.plan.jobs.len() >= JOBS_MAX || self.bytes > BYTES_MAX {
            return Err(Refusal::limit(&format!(
                "{JOBS_MAX} jobs or {BYTES_MAX} bytes"
            )));
        }
        let new = NewJob {
            request,
            repeats: variant.job.id,
            family: self.study.family(step),
            repairs,
            files: self.local.files_of(variant, &draft.files),
            sheet_format: sheet.format.clone(),
            planned,
            summary,
        };
        let id = self.assume_success(&new, group, tasks);
        self.successors.entry(step).or_default().push(id);
        self.plan.jobs.push(new);
        Ok(())
    }

    fn connect_input(&self, job: &StudyJob, old: &ResultInput) -> Result<ResultInput, Refusal> {
        let Some(named) = old.producer() else {
            let message = format!("{old} is not the result of an earlier job");
            return Err(Refusal::new(message, "use for example 12:out"));
        };
        let step = self.study.step_of(named);
        let is_own = self.study.is_version_of(step, job.id);
        let repeated = self.repeated_version(step);
        if is_own || !self.is_correction && repeated.is_none() {
            return Ok(ResultInput {
                job: Parent::Job(step),
                ..old.clone()
            });
        }
        let mut input = self.study.corrected_input(old).ok_or_else(|| {
            Refusal::new(
                format!(
                    "{} takes {old}, and the corrected sheet lacks that sample",
                    job.title()
                ),
                format!("leave it out with --without {}", job.id),
            )
        })?;
        if let Some(new) = repeated.and_then(|jobs| jobs.first()) {
            input.job = Parent::Job(self.study.step_of(*new));
        }
        Ok(input)
    }

    /// The planned jobs that repeat a job, or one of its corrections.
    fn repeated_version(&self, job: JobId) -> Option<&Vec<JobId>> {
        let correction = |job: &JobId| self.study.relatives.get(job)?.corrected_by;
        let mut versions = std::iter::successors(Some(self.study.step_of(job)), correction);
        versions.find_map(|version| self.successors.get(&version))
    }

    fn connect_condition(&self, condition: Condition, producers: &[JobId]) -> Vec<Condition> {
        let Condition::After(Parent::Job(id), mut after) = condition else {
            return vec![condition];
        };
        let newest = self.study.newest(id);
        // A new job may have only some of the tasks, or other indices.
        if after == After::Corresponding {
            after = After::Ok;
        }
        if let Some(jobs) = self.repeated_version(id) {
            return jobs
                .iter()
                .map(|id| Condition::After(parent(*id), after))
                .collect();
        }
        // A job that takes the results of a producer already waits for it, and requires a success,
        // which a repair may have had.
        let is_implied = after == After::Any || (after == After::Ok && self.is_correction);
        if is_implied && producers.contains(&newest) {
            return Vec::new();
        }
        vec![condition]
    }

    fn assume_success(&mut self, new: &NewJob, group: &Group<'_>, tasks: IndexSet) -> JobId {
        let planned = &new.planned;
        let id = JobId(FIRST_PLANNED + self.plan.jobs.len() as u64);
        let main_job = planned
            .part_number
            .map(|number| JobId(id.0 - u64::from(number)));
        let original = new.repairs.or(main_job);
        let relatives = &mut self.study.relatives;
        if let Some(original) = original {
            relatives.entry(original).or_default().repairs.push(id);
        }
        if let Some(earlier) = planned.corrects {
            relatives.entry(earlier).or_default().corrected_by = Some(id);
        }
        let own = relatives.entry(id).or_default();
        own.original = original;
        own.corrects = planned.corrects;
        let job = StudyJob {
            id,
            sheet: group.sheet.clone(),
            lineage: Lineage {
                rerun_of: Some(new.family),
                repairs: original,
                sheet: new.files.sheet.clone(),
                inputs: group.variant.inputs.clone(),
                planned: Some(planned.clone().into()),
                ..Lineage::default()
            },
            succeeded: tasks.clone(),
            tasks,
            finished_at: Some(Default::default()),
            ..StudyJob::default()
        };
        self.study.jobs.insert(id, job.into());
        id
    }
}

/// The jobs with the newest requests of these tasks, the oldest first.
pub(super) fn holders<'a>(tasks: &[Task<'a>]) -> Vec<&'a StudyJob> {
    let mut jobs = BTreeMap::new();
    jobs.extend(tasks.iter().map(|task| (task.newest.id, task.newest)));
    jobs.into_values().collect()
}

/// The [`holders`] of these tasks, those first whose options differ least from those of `main`.
pub(crate) fn usual_first<'a>(main: &StudyJob, tasks: &[Task<'a>]) -> Vec<&'a StudyJob> {
    let mut jobs = holders(tasks);
    jobs.sort_by_cached_key(|job| differences(&main.options, &job.options).len());
    jobs
}

pub(super) fn parent(id: JobId) -> Parent {
    position_of(id).map_or(Parent::Job(id), Parent::BatchIndex)
}

/// `runs 2 of 12 tasks; added: skin; edited: lung`.
fn summary(sheet: &Sheet, tasks: &[NewTask]) -> String {
    let mut by_reason = BTreeMap::<_, Names>::new();
    let mut running = 0;
    for task in tasks {
        if let Fate::Run(reason) = task.fate {
            if sheet.indices.is_none() {
                return format!("runs again: {reason}");
            }
            by_reason.entry(reason).or_default().add(sheet, task.index);
            running += 1;
        }
    }
    let noun = if tasks.len() == 1 { "task" } else { "tasks" };
    let mut text = format!("runs {running} of {} {noun}", tasks.len());
    for (reason, names) in by_reason {
        text += &format!("; {reason}: {names}");
    }
    text
}

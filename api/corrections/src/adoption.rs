//! Describes a job and its consumers as the steps of a declared study, and finds the results that
//! such a study can take over (ADR 73).

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::request::JobRequest;
use model::files::lineage::ResultInput;
use model::jobs::dependency::{After, Condition, Dependency, Parent};
use model::{JobId, TaskId};

use super::options::differences;
use super::plan::draft::usual_first;
use super::plan::{Refusal, rows};
use super::provenance::Outdated;
use super::{Sheet, Study, StudyJob};

/// A step as the cluster has recorded it.
pub struct RecordedStep {
    /// Its newest version.
    pub step: JobId,
    /// The job with the usual request of its tasks.
    pub usual: JobId,
    /// That request with its rows, a name of its own, and the names of the other steps.
    pub request: JobRequest,
}

/// What a step of a study can take over of a job.
pub struct Results {
    /// The job with the usual request of its tasks.
    pub usual: JobId,
    /// What that takes, by the newest versions of its producers.
    pub inputs: Vec<ResultInput>,
    /// For each task of the step, the current run with its row.
    pub runs: Vec<Option<TaskId>>,
    /// True if the job has just these rows, in this order.
    pub has_same_rows: bool,
}

impl Study {
    /// A job and its consumers, in their order.
    ///
    /// # Errors
    /// If one of them has not finished, or two may be the same step.
    pub fn recorded_steps(
        &self,
        job: JobId,
        without: &BTreeSet<JobId>,
    ) -> Result<Vec<RecordedStep>, Refusal> {
        let root = self.newest(job);
        let consumers = self.scope(root, without, true)?.steps;
        self.require_no_rivals(&consumers)
            .map_err(|refusal| Refusal::new(refusal.message, "leave one out with --without JOB"))?;
        let mut names = BTreeMap::new();
        let mut steps = Vec::new();
        for step in [root].into_iter().chain(consumers) {
            let main = self.known(step)?;
            let usual = self.usual_job(step)?;
            let mut request = main.sheet.request(usual.options.clone(), &main.tasks);
            let name = unique_name(main, &names);
            request.name = Some(name.clone());
            request.keep = main.kept_paths.clone();
            let inputs = self.current_inputs(usual).into_iter();
            request.results_of = inputs.map(|input| by_name(&input, &names)).collect();
            request.dependency = self.dependency_among(usual, &steps);
            names.insert(step, name);
            steps.push(RecordedStep {
                step,
                usual: usual.id,
                request,
            });
        }
        Ok(steps)
    }

    /// For each of these steps with the sheet that it has now, the results of its newest version.
    ///
    /// # Errors
    /// If one of them has not finished.
    pub fn results_to_adopt(&self, steps: &[(JobId, &Sheet)]) -> Result<Vec<Results>, Refusal> {
        let outdated = Outdated::new(self);
        let results = |(step, sheet): &(JobId, &Sheet)| self.results(&outdated, *step, sheet);
        steps.iter().map(results).collect()
    }

    fn results(
        &self,
        outdated: &Outdated<'_>,
        job: JobId,
        sheet: &Sheet,
    ) -> Result<Results, Refusal> {
        let step = self.newest(job);
        let main = self.known(step)?;
        let tasks = self.finished_tasks(step)?;
        let mut has_its_request = BTreeMap::new();
        let mut run_at = |position: usize, index: u32| {
            let task = tasks[position];
            let job = task.result?;
            let behind = self.request_behind(job, task.index)?;
            let is_equal = || differences(&behind.options, &job.options).is_empty();
            let rows = job.sheet.index.as_ref()?.exact_row(task.index);
            let is_current = rows == sheet.index.as_ref()?.exact_row(index)
                && *has_its_request
                    .entry((behind.id, job.id))
                    .or_insert_with(is_equal)
                && outdated.is_current(job.id.task_at(task.index))
                && !self.changed_inputs.contains(&step.task_at(task.index));
            is_current.then(|| job.run_of(task.index))
        };
        let runs = match (&sheet.indices, &main.sheet.indices, &sheet.index) {
            (Some(indices), Some(_), Some(new)) => {
                let indices = Vec::from_iter(indices.iter());
                let pairs = rows::pair(&tasks, new, &indices)
                    .earlier
                    .into_iter()
                    .zip(indices);
                pairs.map(|(at, index)| run_at(at?, index)).collect()
            }
            // The ranks of a gang count only together.
            (None, None, _) => {
                let ranks = (0..tasks.len()).map(|at| run_at(at, 0));
                vec![Option::<Vec<_>>::from_iter(ranks).and_then(|all| all.first().copied())]
            }
            _ => Vec::new(),
        };
        let usual = self.usual_job(step)?;
        let has_row = |task: &super::Task<'_>| task.newest.sheet.agrees(sheet, task.index);
        Ok(Results {
            usual: usual.id,
            inputs: self.current_inputs(usual),
            runs,
            has_same_rows: sheet.indices.iter().all(|all| *all == main.tasks)
                && tasks.iter().all(has_row),
        })
    }

    fn usual_job(&self, step: JobId) -> Result<&StudyJob, Refusal> {
        let main = self.known(step)?;
        let jobs = usual_first(main, &self.finished_tasks(step)?);
        Ok(jobs.first().copied().unwrap_or(main))
    }

    fn current_inputs(&self, job: &StudyJob) -> Vec<ResultInput> {
        let current = |input| self.corrected_input(input).unwrap_or_else(|| input.clone());
        job.lineage.inputs.iter().map(current).collect()
    }

    /// What a job awaits of the steps before it. All other jobs have finished.
    fn dependency_among(&self, job: &StudyJob, steps: &[RecordedStep]) -> Option<String> {
        let awaited = BTreeSet::from_iter(job.dependencies().into_iter().map(|id| self.newest(id)));
        let positions = (0..)
            .zip(steps)
            .filter(|(_, it)| awaited.contains(&it.step));
        let conditions =
            positions.map(|(at, _)| Condition::After(Parent::BatchIndex(at), After::Ok));
        let dependency = Dependency {
            any: false,
            conditions: conditions.collect(),
        };
        (!dependency.conditions.is_empty()).then(|| dependency.to_string())
    }
}

/// A name that `results_of` cannot take for anything else.
fn unique_name(job: &StudyJob, taken: &BTreeMap<JobId, String>) -> String {
    let is_sign = |letter: char| !letter.is_alphanumeric() && !"_-.".contains(letter);
    let name = job.name().replace(is_sign, "-");
    if name.starts_with(char::is_alphabetic) && taken.values().all(|other| *other != name) {
        return name;
    }
    format!("step-{}", job.id)
}

fn by_name(input: &ResultInput, names: &BTreeMap<JobId, String>) -> String {
    let text = input.to_string();
    let id = input.producer().unwrap_or_default();
    match names.get(&id) {
        Some(name) => text.replacen(&id.to_string(), name, 1),
        None => text,
    }
}

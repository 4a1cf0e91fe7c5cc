//! The jobs of a study, and what follows from them: the current result of each sample, whether it
//! is outdated, and what a repetition must run (ADR 65). Nothing here does I/O.
//!
//! A *step* is a job with its repairs, named by that job. A correction makes a new step.

pub mod adoption;
mod options;
pub mod plan;
mod provenance;
mod reads;
mod scope;
mod sheet;
pub mod sheet_index;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::request::JobRequest;
use model::files::lineage::{Lineage, Relatives};
use model::jobs::dependency::{Condition, Dependency, Parent};
use model::jobs::index_set::IndexSet;
use model::{JobId, TaskId, Timestamp};

pub use self::options::{Changes, patched};
pub use self::provenance::Findings;
pub use self::sheet::Sheet;

/// What the cluster has recorded about some related jobs.
#[derive(Clone, Default)]
pub struct Study {
    /// The jobs that the caller may read.
    pub jobs: BTreeMap<JobId, Arc<StudyJob>>,
    /// The newest version of each later run of the steps that a plan may cover.
    pub other_runs: BTreeMap<JobId, Arc<StudyJob>>,
    /// The relatives of `jobs`, of the jobs that they name, and of all corrections in between.
    pub relatives: BTreeMap<JobId, Relatives>,
    /// The tasks of steps whose results cannot be read.
    pub missing: BTreeSet<TaskId>,
    /// The tasks of steps whose inputs on a volume have changed since they have run.
    pub changed_inputs: BTreeSet<TaskId>,
    /// The jobs whose tag now names another image than they have run with.
    pub moved_images: BTreeSet<JobId>,
}

/// One job. A job that is no array has the task 0.
#[derive(Clone, Default)]
pub struct StudyJob {
    /// Its id.
    pub id: JobId,
    /// True if the caller may repeat it.
    pub is_own: bool,
    /// The request that repeats it, without its tasks and rows.
    pub options: JobRequest,
    /// Its indices and rows.
    pub sheet: Arc<Sheet>,
    /// The lineage in its spec.
    pub lineage: Lineage,
    /// Its tasks.
    pub tasks: IndexSet,
    /// The tasks that have succeeded.
    pub succeeded: IndexSet,
    /// The tasks that were cancelled.
    pub cancelled: IndexSet,
    /// True if somebody has cancelled it as a whole.
    pub is_cancelled: bool,
    /// Set if it is, or has been, a step of a declared study.
    pub membership: Option<Membership>,
    /// When it was submitted.
    pub submitted_at: Timestamp,
    /// When it has finished.
    pub finished_at: Option<Timestamp>,
    /// The paths that are kept of it.
    pub kept_paths: Vec<String>,
}

/// What a job is to its declared study.
#[derive(Clone)]
pub struct Membership {
    /// The name of that study.
    pub study: String,
    /// False if the newest version has another job for its step, or none.
    pub is_current: bool,
}

/// Where a task of a step has its result from.
pub struct Origin {
    /// The job that has it.
    pub holder: JobId,
    /// When it was asked for, or accepted.
    pub requested_at: Timestamp,
    /// The task that has computed it.
    pub run: TaskId,
    /// When that was submitted. It precedes `requested_at` if a change was accepted.
    pub ran_at: Timestamp,
}

/// A task of a step.
#[derive(Clone, Copy)]
struct Task<'a> {
    index: u32,
    /// The last job that has this task, except for repairs in which the task was cancelled.
    newest: &'a StudyJob,
    /// The last job in which it has succeeded.
    result: Option<&'a StudyJob>,
}

impl Study {
    /// The step of a job.
    pub fn step_of(&self, job: JobId) -> JobId {
        let own = self.relatives.get(&job);
        own.and_then(|own| own.original).unwrap_or(job)
    }

    /// The last correction of the step of a job, or that step.
    pub fn newest(&self, job: JobId) -> JobId {
        let mut step = self.step_of(job);
        while let Some(next) = self.relatives.get(&step).and_then(|own| own.corrected_by) {
            step = next;
        }
        step
    }

    /// The first job of the family of a step, and its reruns as a whole.
    pub fn runs_of_family(&self, step: JobId) -> Vec<JobId> {
        let first = self.family(step);
        let mut runs = vec![first];
        if let Some(own) = self.relatives.get(&first) {
            runs.extend(&own.reruns);
        }
        runs
    }

    /// A step and its repairs, the newest first.
    pub fn members(&self, step: JobId) -> impl Iterator<Item = JobId> {
        let repairs = self
            .relatives
            .get(&step)
            .map_or(&[][..], |own| &own.repairs);
        repairs.iter().rev().copied().chain([step])
    }

    /// The job to read for the results of a step. That is the step itself if it is an array or has
    /// never succeeded, and otherwise the last of its jobs that has succeeded.
    pub fn job_with_results(&self, step: JobId) -> JobId {
        let mut jobs = self.members(step).filter_map(|id| self.job(id));
        let success = jobs.find(|job| job.sheet.indices.is_none() && job.succeeded == job.tasks);
        success.map_or(step, |job| job.id)
    }

    /// True if nothing was repaired, corrected or given other rows, so that no result is outdated.
    pub fn is_first_run(&self) -> bool {
        let is_unchanged = self.relatives.values().all(|own| {
            own.repairs.is_empty() && own.corrected_by.is_none() && own.readings.is_empty()
        });
        let mut memberships = self.jobs.values().flat_map(|job| &job.membership);
        is_unchanged && memberships.all(|own| own.is_current)
    }

    /// The tasks of a step that have failed in all its jobs, or whose results cannot be read.
    pub fn without_result(&self, step: JobId, with_cancelled: bool) -> IndexSet {
        let mut tasks = self.tasks(step).unwrap_or_default();
        tasks.retain(|task| match task.result {
            Some(_) => self.missing.contains(&step.task_at(task.index)),
            None => with_cancelled || !task.newest.cancelled.contains(task.index),
        });
        tasks.iter().map(|task| task.index).collect()
    }

    /// The run with the result of each task of a step, and the number of the tasks without one.
    pub fn runs(&self, step: JobId) -> (Vec<(u32, TaskId)>, usize) {
        let tasks = self.tasks(step).unwrap_or_default();
        let run = |task: &Task<'_>| Some((task.index, task.result?.run_of(task.index)));
        let runs = Vec::from_iter(tasks.iter().filter_map(run));
        let lacking = tasks.len() - runs.len();
        (runs, lacking)
    }

    /// Where each task of a step has its result from.
    pub fn origins(&self, step: JobId) -> BTreeMap<u32, Origin> {
        let origin = |task: Task<'_>| {
            let job = task.result?;
            let behind = self.request_behind(job, task.index)?;
            let run = job.run_of(task.index);
            let origin = Origin {
                holder: job.id,
                requested_at: behind.submitted_at,
                run,
                ran_at: self.job(run.job).unwrap_or(behind).submitted_at,
            };
            Some((task.index, origin))
        };
        let tasks = self.tasks(step).into_iter().flatten();
        tasks.filter_map(origin).collect()
    }

    fn job(&self, id: JobId) -> Option<&StudyJob> {
        self.jobs.get(&id).map(Arc::as_ref)
    }

    /// The jobs of a step, the newest first; `None` if one of them cannot be read.
    fn jobs_of(&self, step: JobId) -> Option<Vec<&StudyJob>> {
        self.members(step).map(|id| self.job(id)).collect()
    }

    /// The tasks of a step, in the order of their indices; `None` if one of its jobs cannot be
    /// read.
    fn tasks(&self, step: JobId) -> Option<Vec<Task<'_>>> {
        let jobs = self.jobs_of(step)?;
        let task = |index| {
            let holders = jobs.iter().filter(|job| job.tasks.contains(index));
            let wanted = holders.clone().find(|job| {
                !job.cancelled.contains(index) || job.lineage.main_job(job.id) == Some(step)
            });
            Some(Task {
                index,
                newest: wanted.or(holders.clone().next_back())?,
                result: holders.copied().find(|job| job.succeeded.contains(index)),
            })
        };
        self.job(step)?.tasks.iter().map(task).collect()
    }

    /// True if a job is the step `root`, or a repair or an earlier version of it.
    fn is_version_of(&self, job: JobId, root: JobId) -> bool {
        self.newest(job) == self.newest(root)
    }

    /// The request that the result of a task stands for: that of its job, unless that has inherited
    /// it from a job with another request, and nobody has accepted that.
    fn request_behind<'a>(&'a self, job: &'a StudyJob, index: u32) -> Option<&'a StudyJob> {
        match &job.lineage.planned {
            Some(planned) if planned.accepts => Some(job),
            Some(_) | None => self.job(job.run_of(index).job),
        }
    }

    /// The first job of the reruns and corrections to which a job belongs.
    fn family(&self, job: JobId) -> JobId {
        self.job(job).map_or(job, StudyJob::family)
    }

    /// True if a rerun has only selected tasks, and not the selection of the first job of its
    /// family. An exact rerun of tasks can be such a job without being a repair.
    fn is_partial_rerun(&self, job: &StudyJob) -> bool {
        let Some(first) = job.lineage.rerun_of else {
            return false;
        };
        let first = self.jobs.get(&first).or(self.other_runs.get(&first));
        let has_first_selection = first.is_some_and(|first| {
            first.has_selected_tasks() && first.tasks.difference(&job.tasks).is_empty()
        });
        job.has_selected_tasks() && !has_first_selection
    }
}

impl StudyJob {
    /// The first job of its reruns and corrections.
    pub fn family(&self) -> JobId {
        self.lineage.rerun_of.unwrap_or(self.id)
    }

    /// The task that has computed the result at this index. It is in another job if the result is
    /// inherited.
    fn run_of(&self, index: u32) -> TaskId {
        self.lineage.run_of(self.id.task_at(index))
    }

    /// True if it is an array that lacks a task for some of its indices.
    fn has_selected_tasks(&self) -> bool {
        let indices = self.sheet.indices.as_ref();
        indices.is_some_and(|all| self.tasks.len() < all.len())
    }

    /// True if it has no task for some rows of its sheet.
    fn has_selected_rows(&self) -> bool {
        self.tasks.len() < self.sheet.row_count()
    }

    /// True if one plan has submitted both jobs.
    fn has_plan_of(&self, other: &StudyJob) -> bool {
        match (&self.lineage.planned, &other.lineage.planned) {
            (Some(own), Some(other)) => own.horizon == other.horizon,
            _ => false,
        }
    }

    /// The jobs that its dependency names.
    fn dependencies(&self) -> Vec<JobId> {
        let text = self.options.dependency.as_deref().unwrap_or_default();
        let dependency: Dependency = text.parse().unwrap_or_default();
        let mut jobs = Vec::new();
        for condition in dependency.conditions {
            if let Condition::After(Parent::Job(id), _) = condition {
                jobs.push(id);
            }
        }
        jobs
    }

    /// `job 12 "qc"`.
    fn title(&self) -> String {
        format!("job {} \"{:.40}\"", self.id, self.name())
    }

    fn name(&self) -> &str {
        self.options.name.as_deref().unwrap_or_default()
    }
}

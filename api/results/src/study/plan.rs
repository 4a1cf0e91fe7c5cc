//! Plans the repetition of a job and of its consumers.
//!
//! Each planned job enters the study as if it had succeeded. So its consumers are compared with it
//! by the same rules as with a job that has run.

mod correction;
mod draft;
mod other_runs;
mod outdated;
mod rerun;
mod rows;
pub mod scripts;
mod shared_inputs;
mod uncorrected;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::files::sheet::SheetFormat;
use api_types::jobs::request::JobRequest;
use model::JobId;
use model::files::lineage::ResultInput;
use model::files::repetition::Planned;
use model::files::upload::Digest;
use model::jobs::dependency::Parent;
use serde_json::Value;

pub use self::correction::run::StepCorrection;
use self::scripts::{LocalFiles, OldScript};
use super::options::{INPUTS, changes_between};
use super::{Changes, Sheet, Study, StudyJob, Task};

/// The id of the first planned job while it is planned. No cluster reaches it.
const FIRST_PLANNED: u64 = 1 << 62;
/// The limits of one plan: its jobs, their size, and the results that it compares.
const JOBS_MAX: usize = 2_000;
const BYTES_MAX: usize = 24 << 20;
const COMPARISONS_MAX: u64 = 30_000_000;

/// What a user asks for.
pub struct Order {
    /// The job that is named.
    pub job: JobId,
    /// Whether that job is corrected or rerun.
    pub kind: Kind,
    /// True if its consumers are planned too.
    pub with_consumers: bool,
    /// The consumers that stay out, and other runs of the job whose results do not count.
    pub without: BTreeSet<JobId>,
    /// The names of the corrected files.
    pub files: StudyFiles,
    /// What the user has now.
    pub local: LocalFiles,
}

/// See [`Order::kind`].
pub enum Kind {
    /// A new step runs what is needed, and inherits the rest.
    Correction {
        /// Applies to the newest request of each task.
        changes: Changes,
        /// The corrected rows.
        sheet: Option<Arc<Sheet>>,
    },
    /// A given request runs.
    Rerun {
        /// Its options, sheet and tasks.
        job: Box<StudyJob>,
        /// True if its results replace those of the named job.
        is_repair: bool,
        /// True if its tasks are selected because they have no result.
        only_adds: bool,
    },
}

/// As the fields of [`model::files::lineage::Lineage`].
#[derive(Clone, Default)]
#[allow(missing_docs, reason = "they are described there")]
pub struct StudyFiles {
    pub sheet: Option<String>,
    pub script: Option<String>,
    pub script_digest: Option<Digest>,
    pub folder: Option<String>,
}

/// The jobs to submit together.
#[derive(Default)]
pub struct Plan {
    /// The new jobs, which name each other by their positions in this list.
    pub jobs: Vec<NewJob>,
    /// The job with the results of each step, in their order.
    pub steps: Vec<Parent>,
    /// What was decided.
    pub notes: Vec<String>,
    /// Where the results may differ from those of a fresh run.
    pub warnings: Vec<String>,
    /// Further warnings, which name the new jobs.
    pub old_scripts: Vec<OldScript>,
}

/// A job of a plan.
pub struct NewJob {
    /// Its request.
    pub request: JobRequest,
    /// The job from which it has its request.
    pub repeats: JobId,
    /// The first job of their reruns.
    pub family: JobId,
    /// The earlier job that it repairs.
    pub repairs: Option<JobId>,
    /// The names of its files.
    pub files: StudyFiles,
    /// How its rows or entries were read.
    pub sheet_format: Option<SheetFormat>,
    /// What the job records of the plan. The horizon is not set yet.
    pub planned: Planned,
    /// What runs and why.
    pub summary: String,
}

/// Why there is no plan.
#[derive(Debug)]
pub struct Refusal {
    /// The place and the cause.
    pub message: String,
    /// The remedy.
    pub hint: String,
    /// True if the plan would only be too large.
    pub is_limit: bool,
}

struct Planner {
    /// The study, with the jobs that are planned so far.
    study: Study,
    /// The new jobs of each step that is repeated.
    successors: BTreeMap<JobId, Vec<JobId>>,
    /// The jobs of the consumers whose place a rerun has taken, if the plan covers that rerun.
    replaced: BTreeSet<JobId>,
    is_correction: bool,
    local: LocalFiles,
    /// The first edited script in or before each step.
    edited_scripts: BTreeMap<JobId, String>,
    unseen_scripts: BTreeSet<String>,
    plan: Plan,
    /// What counts against the limits so far.
    bytes: usize,
    comparisons: u64,
}

impl Study {
    /// The steps that an order covers, in their order.
    pub fn steps_of(&self, order: &Order) -> Vec<JobId> {
        let root = self.root_of(order);
        let mut steps = vec![root];
        if order.with_consumers {
            let (study, _) = self.with_reruns(order);
            steps.extend(
                study
                    .scope(root, &order.without, order.is_correction())
                    .steps,
            );
        }
        steps
    }

    /// Decides what runs.
    ///
    /// # Errors
    /// If a job that it covers has not finished, or cannot be read or changed.
    pub fn plan(&self, order: &Order) -> Result<Plan, Refusal> {
        let (study, reruns) = self.with_reruns(order);
        let mut replaced = BTreeSet::from_iter(study.relatives.keys().copied());
        replaced.retain(|job| reruns.contains_key(&self.newest(*job)));
        let mut plan = study.plan_steps(order, replaced)?;
        for (step, rerun) in reruns {
            let title = self.known(step)?.title();
            let mut text = format!("{title} stays out: a later run, job {rerun}, takes its place");
            let changes = self
                .changes_of_rerun(step, self.known(rerun)?)
                .join(" and ");
            if !changes.is_empty() {
                text += &format!(", and differs in its {changes:.200}");
            }
            if order.is_correction() || !changes.is_empty() {
                plan.warnings.push(text);
            } else {
                plan.notes.push(text);
            }
        }
        Ok(plan)
    }

    /// What a rerun does not have of a step and its repairs, apart from the inputs.
    fn changes_of_rerun(&self, step: JobId, rerun: &StudyJob) -> Vec<String> {
        let mut subjects = BTreeSet::new();
        for job in self.members(step).filter_map(|id| self.job(id)) {
            subjects.extend(changes_between(job, rerun));
        }
        subjects.remove(INPUTS);
        Vec::from_iter(subjects)
    }

    /// Returns a study in which each consumer that was rerun as a whole counts as corrected by its
    /// rerun, and these reruns by step. Only an order with consumers has any.
    fn with_reruns(&self, order: &Order) -> (Study, BTreeMap<JobId, JobId>) {
        let mut study = self.clone();
        let mut reruns = BTreeMap::new();
        if order.with_consumers {
            let scope = self.scope(self.root_of(order), &order.without, order.is_correction());
            reruns = scope.reruns;
        }
        for (step, rerun) in &reruns {
            study.relatives.entry(*step).or_default().corrected_by = Some(*rerun);
        }
        (study, reruns)
    }

    fn plan_steps(&self, order: &Order, mut replaced: BTreeSet<JobId>) -> Result<Plan, Refusal> {
        let root = self.root_of(order);
        let mut scope = self.scope(root, &order.without, order.is_correction());
        let mut planner = Planner::new(self, order.is_correction(), order.local.clone());
        self.require_choice_of_run(root, order)?;
        let is_left_out = |job: JobId| {
            self.is_other_run(job, root) || scope.abandoned.contains_key(&self.newest(job))
        };
        if let Some(job) = order.without.iter().find(|job| !is_left_out(**job)) {
            return Err(Refusal::new(
                format!("job {job} is none of your jobs that take results of job {root}"),
                "a dry run lists these",
            ));
        }
        let mut unplanned = Vec::new();
        if !order.with_consumers {
            unplanned = std::mem::take(&mut scope).steps;
        }
        let covered = [&[root], &scope.steps[..]].concat();
        replaced.retain(|job| covered.contains(&self.newest(*job)));
        planner.replaced = replaced;
        match &order.kind {
            Kind::Correction { changes, sheet } => {
                planner.compare_scripts_before(self, &covered, producers_in(changes).as_deref());
                planner.correct(self, order, changes, sheet.as_ref(), &scope.steps)?;
            }
            Kind::Rerun {
                job,
                is_repair,
                only_adds,
            } => {
                planner.rerun_named(self, order, job, *is_repair)?;
                planner.rerun_consumers(self, order.job, job, *only_adds, &scope.steps)?;
            }
        }
        for (step, reason) in &scope.abandoned {
            let job = self.known(*step)?;
            if scope.dismissed.contains_key(step) {
                // No command is offered: its correction would replace the run that counts.
                planner.warn(format!("{} stays out: {reason}", job.title()));
            } else {
                planner.name_abandoned(job, reason, root, scope.steps.contains(step));
            }
        }
        if let Some(last) = unplanned.last() {
            planner.warn(format!(
                "{} is not repeated, and may then be outdated; --with-consumers would repeat it",
                self.known(*last)?.title()
            ));
        }
        planner.warn_of_outdated_inputs(self, &scope.steps, root);
        if order.with_consumers {
            planner.warn_of_forgotten_consumers(self, &covered);
            planner.warn_of_consumers_of_other_runs(self, root, &scope);
        }
        planner.warn_of_unseen_scripts();
        let mut steps = scope.steps;
        steps.retain(|step| order.is_correction() || planner.successors.contains_key(step));
        steps.insert(0, root);
        Ok(planner.finish(&steps))
    }

    fn root_of(&self, order: &Order) -> JobId {
        if order.is_correction() {
            self.newest(order.job)
        } else {
            self.step_of(order.job)
        }
    }

    fn known(&self, id: JobId) -> Result<&StudyJob, Refusal> {
        self.job(id).ok_or_else(|| {
            Refusal::new(
                format!("job {id} has been purged from the history, or you may not read it"),
                "submit the study again",
            )
        })
    }

    /// Fails unless all jobs of the step have finished.
    fn finished_tasks(&self, step: JobId) -> Result<Vec<Task<'_>>, Refusal> {
        self.require_finished(step)?;
        Ok(self.tasks(step).unwrap_or_default())
    }

    fn require_finished(&self, step: JobId) -> Result<(), Refusal> {
        for id in self.members(step) {
            if self.known(id)?.finished_at.is_none() {
                return Err(Refusal::new(
                    format!("job {id} has not finished"),
                    "wait for it, or cancel it first",
                ));
            }
        }
        Ok(())
    }
}

impl Planner {
    fn new(study: &Study, is_correction: bool, local: LocalFiles) -> Planner {
        Planner {
            study: study.clone(),
            successors: BTreeMap::new(),
            replaced: BTreeSet::new(),
            is_correction,
            local,
            edited_scripts: BTreeMap::new(),
            unseen_scripts: BTreeSet::new(),
            plan: Plan::default(),
            bytes: 0,
            comparisons: 0,
        }
    }

    fn warn(&mut self, warning: String) {
        if !self.plan.warnings.contains(&warning) {
            self.plan.warnings.push(warning);
        }
    }

    fn name_abandoned(&mut self, job: &StudyJob, reason: &str, root: JobId, is_covered: bool) {
        let title = job.title();
        if self.successors.contains_key(&job.id) {
            self.warn(format!(
                "{title} runs again although {reason}; --without {} leaves it out, and so does \
                 goctl rerun --changed {root} --with-consumers",
                job.id
            ));
        } else if self.is_correction {
            let mut options = String::new();
            if job.sheet.has_rows() {
                options += &format!(" {}", job.sheet.option());
            }
            if !job.options.uploads.is_empty() {
                options += " --upload PATH";
            }
            self.warn(format!(
                "{title} stays out: {reason}; goctl rerun --changed {}{options} would correct it",
                job.id
            ));
        } else if !is_covered {
            self.warn(format!("{title} stays out: {reason}"));
        }
    }

    fn finish(mut self, steps: &[JobId]) -> Plan {
        for step in steps {
            let new = self.successors.get(step).and_then(|jobs| jobs.first());
            let job = new.copied().unwrap_or(self.study.job_with_results(*step));
            self.plan.steps.push(draft::parent(job));
        }
        self.plan
    }
}

impl Order {
    fn is_correction(&self) -> bool {
        matches!(self.kind, Kind::Correction { .. })
    }
}

impl Refusal {
    fn new(message: String, hint: impl Into<String>) -> Refusal {
        Refusal {
            message,
            hint: hint.into(),
            is_limit: false,
        }
    }

    fn limit(limit: &str) -> Refusal {
        Refusal {
            is_limit: true,
            ..Refusal::new(
                format!("the plan has more than {limit}"),
                "repeat the consumers one by one",
            )
        }
    }
}

/// The producers that replace those of the corrected job, if the changes name any.
fn producers_in(changes: &Changes) -> Option<Vec<JobId>> {
    let texts = changes.get("results_of")?.as_array()?;
    let producer = |text: &Value| text.as_str()?.parse::<ResultInput>().ok()?.producer();
    Some(texts.iter().filter_map(producer).collect())
}

/// The position of a planned job.
fn position_of(id: JobId) -> Option<u32> {
    u32::try_from(id.0.checked_sub(FIRST_PLANNED)?).ok()
}

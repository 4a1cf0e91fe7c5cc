//! Plans the repetition of a job and of its consumers.
//!
//! Each planned job enters the study as if it had succeeded. So its consumers are compared with it
//! by the same rules as with a job that has run.

mod correction;
mod doubts;
pub(super) mod draft;
pub mod local_files;
mod rerun;
pub(super) mod rows;
mod sharing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::files::sheet::SheetFormat;
use api_types::jobs::request::JobRequest;
use model::JobId;
use model::files::lineage::CONSUMERS_MAX;
use model::files::repetition::Planned;
use model::files::upload::Digest;
use model::jobs::dependency::Parent;

pub use self::correction::run::StepCorrection;
use self::local_files::LocalFiles;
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
    /// See [`api_types::jobs::rerun::RerunRequest::accept`].
    pub accepts: bool,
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
    pub batch_file: Option<(String, Digest)>,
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
    /// What the cluster cannot know.
    pub warnings: Vec<String>,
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
}

struct Planner {
    /// The study, with the jobs that are planned so far.
    study: Study,
    /// The new jobs of each step that is repeated.
    successors: BTreeMap<JobId, Vec<JobId>>,
    is_correction: bool,
    accepts: bool,
    local: LocalFiles,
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
            let scope = self.scope(root, &order.without, order.is_correction());
            // The plan refuses it.
            steps.extend(scope.unwrap_or_default().steps);
        }
        steps
    }

    /// Decides what runs.
    ///
    /// # Errors
    /// If a job that it covers has not finished, or cannot be read or changed; or if the order has
    /// two readings.
    pub fn plan(&self, order: &Order) -> Result<Plan, Refusal> {
        let root = self.root_of(order);
        let scope = match self.scope(root, &order.without, order.is_correction()) {
            Err(_) if !order.with_consumers => Default::default(),
            scope => scope?,
        };
        let mut steps = vec![root];
        if order.with_consumers {
            steps.extend(&scope.steps);
        }
        self.check_without(order, root, &scope)?;
        self.require_newest_runs(order, &steps)?;
        if !order.accepts {
            self.require_no_rivals(&steps[1..])?;
        }
        let mut planner = Planner::new(self, order.is_correction());
        planner.accepts = order.accepts;
        planner.local = order.local.clone();
        match &order.kind {
            Kind::Correction { changes, sheet } => {
                planner.correct(self, order, changes, sheet.as_ref(), &steps)?;
            }
            Kind::Rerun {
                job,
                is_repair,
                only_adds,
            } => {
                planner.rerun_named(self, order, job, *is_repair)?;
                if *is_repair || order.with_consumers {
                    planner.check_consumers(self, order, job, &scope.steps)?;
                }
                planner.rerun_consumers(self, order.job, job, *only_adds, &steps[1..])?;
            }
        }
        if order.with_consumers {
            planner.check_forgotten_consumers(self, &steps)?;
            for (step, reason) in &scope.left_out {
                let title = self.known(*step)?.title();
                planner.note(format!("{title} stays out: {reason}"));
            }
        } else if let Some(last) = scope.steps.last() {
            let title = self.known(*last)?.title();
            planner.note(format!(
                "{title} is not repeated; --with-consumers would repeat it"
            ));
        }
        steps.retain(|step| order.is_correction() || planner.successors.contains_key(step));
        Ok(planner.finish(&steps))
    }

    fn root_of(&self, order: &Order) -> JobId {
        if order.is_correction() {
            self.newest(order.job)
        } else {
            self.step_of(order.job)
        }
    }

    pub(super) fn known(&self, id: JobId) -> Result<&StudyJob, Refusal> {
        self.job(id).ok_or_else(|| {
            Refusal::new(
                format!("job {id} has been purged from the history, or you may not read it"),
                "submit the study again",
            )
        })
    }

    /// Fails unless all jobs of the step have finished.
    pub(super) fn finished_tasks(&self, step: JobId) -> Result<Vec<Task<'_>>, Refusal> {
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
    fn new(study: &Study, is_correction: bool) -> Planner {
        Planner {
            study: study.clone(),
            successors: BTreeMap::new(),
            is_correction,
            accepts: false,
            local: LocalFiles::default(),
            plan: Plan::default(),
            bytes: 0,
            comparisons: 0,
        }
    }

    fn note(&mut self, note: String) {
        if !self.plan.notes.contains(&note) {
            self.plan.notes.push(note);
        }
    }

    /// The state forgets the oldest consumers of a job.
    fn check_forgotten_consumers(&self, study: &Study, steps: &[JobId]) -> Result<(), Refusal> {
        for (job, own) in &study.relatives {
            if own.consumers.len() >= CONSUMERS_MAX && steps.contains(&study.newest(*job)) {
                let message = format!(
                    "the cluster knows only the last {CONSUMERS_MAX} jobs that take results of job \
                     {job}"
                );
                self.doubt(message, "correct the steps one by one")?;
            }
        }
        Ok(())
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
    pub(super) fn new(message: String, hint: impl Into<String>) -> Refusal {
        Refusal {
            message,
            hint: hint.into(),
        }
    }

    fn limit(limit: &str) -> Refusal {
        Refusal::new(
            format!("the plan has more than {limit}"),
            "repeat the consumers one by one",
        )
    }
}

/// The position of a planned job.
fn position_of(id: JobId) -> Option<u32> {
    u32::try_from(id.0.checked_sub(FIRST_PLANNED)?).ok()
}

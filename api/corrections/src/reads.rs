//! Which results a task has read, and which it would read now.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use model::files::lineage::{ResultInput, ResultTasks};
use model::jobs::index_set::IndexSet;
use model::{JobId, TaskId};
use sha2::{Digest, Sha256};

use super::sheet_index::{self, Holder};
use super::{Sheet, Study, StudyJob};

/// Finds what tasks have read, and would read now. `None` means that the cluster cannot tell.
pub(super) struct Reads<'a> {
    study: &'a Study,
    /// A cache of the results of whole steps, and of groups of their tasks.
    wholes: BTreeMap<(Sources, Option<Group>), Rc<Whole>>,
}

/// A column, and the digest of a value in it.
type Group = (String, sheet_index::Digest);

/// The jobs of a step in which a consumer looks for each task, in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Sources {
    step: JobId,
    jobs: Vec<JobId>,
    /// True if it takes the files of a task without any success.
    with_failed: bool,
}

/// What one input delivers to one task.
pub(super) enum Taken {
    Nothing,
    One {
        /// The task in the job that delivers it.
        task: TaskId,
        /// The task that has computed it.
        run: TaskId,
    },
    All(Rc<Whole>),
}

/// The results of all tasks of a step, or of a group of them.
pub(super) struct Whole {
    /// Identifies it among the wholes of one [`Reads`].
    pub(super) number: usize,
    /// Each task in the job that delivers its result, or else in the last job in which it has
    /// failed.
    pub(super) tasks: Vec<TaskId>,
    jobs: BTreeSet<JobId>,
    /// The number of all tasks, also of those without a result.
    size: u64,
    /// The digest of the indices, which are in the names of the folders, and of the runs.
    digest: [u8; 32],
}

impl<'a> Reads<'a> {
    pub(super) fn new(study: &'a Study) -> Reads<'a> {
        Reads {
            study,
            wholes: BTreeMap::new(),
        }
    }

    /// What a task has read. An inherited one has read what it would have got had it run.
    pub(super) fn past(&mut self, job: &StudyJob, position: usize, index: u32) -> Option<Taken> {
        let study = self.study;
        let input = job.lineage.inputs.get(position)?;
        let step = input.producer()?;
        let mut sources = Vec::from_iter(study.members(step).filter(|id| *id < job.id));
        let relatives = study.relatives.get(&job.id);
        if job.lineage.records_readings {
            let readings = relatives.map_or(&[][..], |own| &own.readings);
            let mut readings = readings.iter().filter(|one| one.input as usize == position);
            if let Some(reading) = readings.find(|one| one.tasks.contains(index)) {
                sources = reading.sources.clone()?;
            }
        } else {
            for later in study.members(step).filter(|id| *id > job.id) {
                let repair = study.job(later)?;
                let was_in_time = job.finished_at.is_none_or(|end| repair.submitted_at <= end);
                if was_in_time && !repair.succeeded.is_empty() {
                    return None;
                }
            }
        }
        let sources = Sources {
            step,
            jobs: sources,
            with_failed: job.lineage.allows_failed,
        };
        self.taken(sources, &input.tasks, &job.sheet, index)
    }

    /// What the task with this row would read in a new job.
    pub(super) fn current(
        &mut self,
        input: &ResultInput,
        with_failed: bool,
        sheet: &Sheet,
        index: u32,
    ) -> Option<Taken> {
        let step = input.producer()?;
        let sources = Sources {
            step,
            jobs: self.study.members(step).collect(),
            with_failed,
        };
        self.taken(sources, &input.tasks, sheet, index)
    }

    fn taken(
        &mut self,
        sources: Sources,
        tasks: &ResultTasks,
        sheet: &Sheet,
        index: u32,
    ) -> Option<Taken> {
        let study = self.study;
        let with_failed = sources.with_failed;
        let jobs: Vec<_> = sources
            .jobs
            .iter()
            .map(|id| study.job(*id))
            .collect::<Option<_>>()?;
        let wanted = match tasks {
            ResultTasks::All => {
                let main = study.job(sources.step)?;
                let number = self.wholes.len();
                let new = || Whole::new(number, &main.tasks, &jobs, with_failed).into();
                let whole = self.wholes.entry((sources, None)).or_insert_with(new);
                return Some(Taken::All(whole.clone()));
            }
            ResultTasks::Group(column) => {
                let own = sheet.by_column.get(column)?;
                let key = (sources, Some((column.clone(), own.sample(index)?)));
                let holders = jobs.iter().map(|job| holder(job, column));
                let holders = holders.collect::<Option<Vec<_>>>()?;
                let number = self.wholes.len();
                let whole = self.wholes.entry(key).or_insert_with(|| {
                    Whole::new(number, &own.group(index, &holders), &jobs, with_failed).into()
                });
                return Some(Taken::All(whole.clone()));
            }
            ResultTasks::One(wanted) => *wanted,
            ResultTasks::Own => match own_index(sheet, &jobs, index)? {
                Ok(wanted) => wanted,
                Err(_) => return Some(Taken::Nothing),
            },
        };
        let Some(job) = deliverer(&jobs, wanted, with_failed) else {
            return Some(Taken::Nothing);
        };
        Some(Taken::One {
            task: job.id.task_at(wanted),
            run: job.run_of(wanted),
        })
    }
}

impl Study {
    /// An input that names the last correction of its producer. A single task is found there by its
    /// row or sample; `None` if it is gone.
    pub(super) fn corrected_input(&self, input: &ResultInput) -> Option<ResultInput> {
        let step = self.step_of(input.producer()?);
        let newest = self.newest(step);
        let mut corrected = input.clone();
        corrected.job = model::jobs::dependency::Parent::Job(newest);
        if let ResultTasks::One(index) = &mut corrected.tasks
            && newest != step
        {
            let earlier = self.jobs_of(step)?;
            let holder = earlier.iter().find(|job| job.tasks.contains(*index))?;
            *index = own_index(&holder.sheet, &self.jobs_of(newest)?, *index)?.ok()?;
        }
        Some(corrected)
    }
}

impl Taken {
    /// True if the current input has the same files under the same names, and no further sample.
    pub(super) fn equals(&self, other: &Taken) -> bool {
        match (self, other) {
            (Taken::Nothing, Taken::Nothing) => true,
            (Taken::One { run, .. }, Taken::One { run: other, .. }) => run == other,
            (Taken::All(own), Taken::All(other)) => {
                own.digest == other.digest && own.size >= other.size
            }
            _ => false,
        }
    }

    /// The jobs that deliver something, in ascending order.
    pub(super) fn jobs(&self) -> Vec<JobId> {
        match self {
            Taken::Nothing => Vec::new(),
            Taken::One { task, .. } => vec![task.job],
            Taken::All(whole) => whole.jobs.iter().copied().collect(),
        }
    }
}

impl Whole {
    fn new(number: usize, indices: &IndexSet, sources: &[&StudyJob], with_failed: bool) -> Whole {
        let mut tasks = Vec::new();
        let mut jobs = BTreeSet::new();
        let mut digest = Sha256::new();
        for index in indices.iter() {
            if let Some(job) = deliverer(sources, index, with_failed) {
                let run = job.run_of(index);
                let numbers = [index.into(), run.job.0, run.index.into()];
                digest.update(numbers.map(u64::to_le_bytes).as_flattened());
                tasks.push(job.id.task_at(index));
                jobs.insert(job.id);
            } else if let Some(job) = deliverer(sources, index, true) {
                tasks.push(job.id.task_at(index));
            }
        }
        Whole {
            number,
            tasks,
            jobs,
            size: indices.len(),
            digest: digest.finalize().into(),
        }
    }
}

fn holder<'a>(job: &'a StudyJob, column: &str) -> Option<Holder<'a>> {
    Some(Holder {
        rows: job.sheet.by_column.get(column)?,
        tasks: &job.tasks,
        succeeded: &job.succeeded,
    })
}

fn deliverer<'a>(jobs: &[&'a StudyJob], index: u32, with_failed: bool) -> Option<&'a StudyJob> {
    let mut found = jobs.iter().find(|job| job.succeeded.contains(index));
    if found.is_none() && with_failed {
        found = jobs.iter().find(|job| job.tasks.contains(index));
    }
    found.copied()
}

/// The task of these jobs with the sample of a row. `None` if a sheet has expired.
fn own_index(sheet: &Sheet, jobs: &[&StudyJob], index: u32) -> Option<Result<u32, usize>> {
    let sheets = jobs.iter().map(|job| job.sheet.index.as_deref());
    match &sheet.index {
        Some(own) if sheets.clone().all(|other| other.is_some()) => {
            Some(own.find_among(sheets.flatten(), index))
        }
        _ if sheet.agrees(&jobs.first()?.sheet, index) => Some(Ok(index)),
        _ => None,
    }
}

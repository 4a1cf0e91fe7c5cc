//! Finds the results that were computed from inputs which have been replaced since.

use std::collections::BTreeMap;
use std::fmt::Display;

use api_types::jobs::rerun::{Provenance, TaskReads};
use model::JobId;
use model::files::lineage::ResultInput;
use model::jobs::index_set::IndexSet;

use super::options::differences;
use super::reads::{Reads, Taken};
use super::samples::{FollowedInput, Samples};
use super::sheet::Names;
use super::{Study, StudyJob};

/// Passes over the jobs. A further one is needed for each input that a later job delivers.
const PASSES_MAX: usize = 8;
/// The causes that are named for one step.
const CAUSES_MAX: usize = 5;

/// Why a result is outdated, the weakest reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// It is not known which results of this step it has read.
    Unknown(JobId),
    /// A step lacks samples of a producer, and it is not known whether that is its own selection.
    MayBeIncomplete { step: JobId, producer: JobId },
    /// Its own row or code has been corrected in this repair, which has not succeeded.
    Unrepaired(JobId),
    /// A step lacks samples of a producer, and a correction of the producer does not add them.
    Incomplete { step: JobId, producer: JobId },
    /// This step has other results now.
    Replaced(JobId),
}

/// The outdated tasks of all jobs. A failed one counts for the consumers that have done without it.
pub(super) struct Outdated<'a> {
    study: &'a Study,
    causes: BTreeMap<JobId, BTreeMap<u32, Cause>>,
    /// The steps that lack samples which a correction of an earlier step has added.
    incomplete: BTreeMap<JobId, Cause>,
}

impl Study {
    /// What is known about the results of a job, or of some of its tasks.
    pub fn provenance(&self, id: JobId, selected: Option<&IndexSet>) -> Provenance {
        let Some(job) = self.job(id) else {
            return Provenance::default();
        };
        let mut found = Provenance::default();
        if !self.is_first_run() {
            found = self.describe_reads(job, selected);
            found.warnings = Outdated::new(self).warnings(self.step_of(id), selected);
        }
        let repairs = self.members(self.step_of(id)).filter(|repair| *repair > id);
        for repair in repairs.filter_map(|repair| self.job(repair)) {
            if repair.finished_at.is_none()
                && repair
                    .tasks
                    .iter()
                    .any(|index| is_selected(selected, index))
            {
                let warning = format!(
                    "job {}, which repeats tasks of job {id}, has not finished",
                    repair.id
                );
                found.warnings.push(warning);
            }
        }
        found.inexact = self.running_repair(job).or(found.inexact);
        for source in job.lineage.source_jobs() {
            let other = self.job(source);
            if other.is_none_or(|other| !differences(&other.options, &job.options).is_empty()) {
                found.inexact = Some(format!(
                    "it has inherited results of job {source}, which had other code or files"
                ));
            }
        }
        found
    }

    /// Why a rerun of these tasks may take other results than they have read.
    pub fn changed_inputs(&self, id: JobId, tasks: &IndexSet) -> Option<String> {
        let job = self.job(id)?;
        self.running_repair(job)
            .or_else(|| self.describe_reads(job, Some(tasks)).inexact)
    }

    /// Names an unfinished repair of a producer of `job`. A rerun would wait for that repair, and
    /// take its results.
    fn running_repair(&self, job: &StudyJob) -> Option<String> {
        let mut inputs = job.lineage.producers().flat_map(|step| self.members(step));
        let repair =
            inputs.find(|id| self.job(*id).is_some_and(|job| job.finished_at.is_none()))?;
        Some(format!(
            "job {repair} is repairing the results that it takes"
        ))
    }

    /// The later repair that has the result of a task.
    pub fn newer_result(&self, task: model::TaskId) -> Option<JobId> {
        let mut later = self
            .members(self.step_of(task.job))
            .filter(|id| *id > task.job);
        later.find(|id| {
            self.job(*id)
                .is_some_and(|job| job.succeeded.contains(task.index))
        })
    }

    /// The warnings for jobs that are about to take the results of `producers`. Changes by hand
    /// matter only for the jobs in `editable`.
    pub fn warnings_for(
        &self,
        producers: &BTreeMap<JobId, Option<IndexSet>>,
        editable: &[JobId],
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.is_first_run() {
            let outdated = Outdated::new(self);
            for (job, selected) in producers {
                warnings.extend(outdated.warnings(self.step_of(*job), selected.as_ref()));
            }
        }
        for job in editable {
            let own = self.relatives.get(&self.step_of(*job));
            if own.is_some_and(|own| own.edited_before.is_some()) {
                warnings.push(format!(
                    "files of job {job} were changed or removed by hand, and are taken as they are \
                     now"
                ));
            }
        }
        warnings.truncate(CAUSES_MAX);
        warnings
    }

    fn describe_reads(&self, job: &StudyJob, selected: Option<&IndexSet>) -> Provenance {
        let inputs = &job.lineage.inputs;
        let mut found = Provenance::default();
        let mut reads = Reads::new(self);
        let mut groups = BTreeMap::<_, Vec<u32>>::new();
        for index in job
            .tasks
            .iter()
            .filter(|index| is_selected(selected, *index))
        {
            let mut sources = Vec::new();
            for (position, input) in inputs.iter().enumerate() {
                let step = input.producer().unwrap_or_default();
                if self.members(step).count() == 1 {
                    sources.push(Some(Vec::new()));
                    continue;
                }
                let past = reads.past(job, position, index);
                if found.inexact.is_none() {
                    let current =
                        reads.current(input, job.lineage.allows_failed, &job.sheet, index);
                    found.inexact = difference(step, past.as_ref(), current.as_ref());
                }
                sources.push(
                    past.map(|past| {
                        Vec::from_iter(past.jobs().into_iter().filter(|id| *id != step))
                    }),
                );
            }
            if sources.iter().any(|jobs| *jobs != Some(Vec::new())) {
                groups.entry(sources).or_default().push(index);
            }
        }
        for (sources, tasks) in groups {
            let texts = inputs
                .iter()
                .zip(sources)
                .map(|(input, jobs)| describe(input, jobs));
            found.reads.push(TaskReads {
                tasks: IndexSet::from_iter(tasks).to_string(),
                results_of: texts.collect(),
            });
        }
        found
    }
}

impl<'a> Outdated<'a> {
    pub(super) fn new(study: &'a Study) -> Outdated<'a> {
        Outdated::with_samples_for(study, &[])
    }

    /// The same if the steps in `completed` had all samples.
    pub(super) fn with_samples_for(study: &'a Study, completed: &[JobId]) -> Outdated<'a> {
        let mut outdated = Outdated {
            study,
            causes: BTreeMap::new(),
            incomplete: BTreeMap::new(),
        };
        let mut reads = Reads::new(study);
        let mut followed = study.followed_inputs();
        followed.retain(|input| !completed.contains(&input.step));
        for _ in 0..PASSES_MAX {
            let before = outdated.count();
            for input in &followed {
                if let Some(cause) = outdated.added_samples(input) {
                    let known = outdated.incomplete.entry(input.step).or_insert(cause);
                    if matches!(known, Cause::MayBeIncomplete { .. }) {
                        *known = cause.max(*known);
                    }
                }
            }
            for job in study.jobs.values() {
                let causes = outdated.causes_of(job, &mut reads);
                outdated.causes.insert(job.id, causes);
            }
            if outdated.count() == before {
                break;
            }
        }
        outdated
    }

    /// Names the outdated results of a step.
    pub(super) fn warnings(&self, step: JobId, selected: Option<&IndexSet>) -> Vec<String> {
        let study = self.study;
        let newest = study.newest(step);
        if newest != step {
            return vec![format!(
                "the results of job {step} are outdated: job {newest} has corrected it"
            )];
        }
        let mut by_cause = BTreeMap::<_, Names>::new();
        for task in study.tasks(step).unwrap_or_default() {
            if let Some(job) = task.result
                && is_selected(selected, task.index)
                && let Some(cause) = self.cause_of(job.id.task_at(task.index))
            {
                by_cause
                    .entry(cause)
                    .or_default()
                    .add(&job.sheet, task.index);
            }
        }
        if by_cause.is_empty()
            && selected.is_none()
            && let Some(cause) = self.incomplete.get(&step)
        {
            return vec![cause.message(study, step, &format!("the results of job {step}"))];
        }
        let is_array = study
            .job(step)
            .is_some_and(|job| job.sheet.indices.is_some());
        let warnings = by_cause.into_iter().rev().map(|(cause, names)| {
            let mut subject = format!("the results of job {step}");
            if is_array {
                subject += &format!(" for {names}");
            }
            cause.message(study, step, &subject)
        });
        warnings.take(CAUSES_MAX).collect()
    }

    fn count(&self) -> usize {
        self.incomplete.len() + self.causes.values().map(BTreeMap::len).sum::<usize>()
    }

    fn causes_of(&self, job: &StudyJob, reads: &mut Reads<'_>) -> BTreeMap<u32, Cause> {
        let study = self.study;
        let mut causes = self.unrepaired(job);
        for (position, input) in job.lineage.inputs.iter().enumerate() {
            let step = input.producer().unwrap_or_default();
            let newest = study.newest(step);
            // A job may continue from its own earlier run.
            if newest == study.newest(job.id) {
                continue;
            }
            let may_differ = newest != step || study.members(step).any(|id| id > job.id);
            let mut upstream = study.members(step).filter_map(|id| self.causes.get(&id));
            let is_behind = upstream.any(|causes| !causes.is_empty());
            let corrected = study.corrected_input(input);
            let mut of_wholes = BTreeMap::new();
            for index in job.tasks.iter() {
                let current = match &corrected {
                    Some(input) => {
                        reads.current(input, job.lineage.allows_failed, &job.sheet, index)
                    }
                    None => Some(Taken::Nothing),
                };
                let cause = match reads.past(job, position, index).zip(current) {
                    None if may_differ || is_behind => Some(Cause::Unknown(newest)),
                    None => None,
                    Some((past, current)) if !past.equals(&current) => {
                        Some(Cause::Replaced(newest))
                    }
                    Some((_, Taken::Nothing)) => None,
                    Some((_, Taken::One { task, .. })) => self.cause_of(task),
                    Some((_, Taken::All(whole))) => {
                        *of_wholes.entry(whole.number).or_insert_with(|| {
                            whole
                                .tasks
                                .iter()
                                .filter_map(|task| self.cause_of(*task))
                                .chain(self.incomplete.get(&newest).copied())
                                .max()
                        })
                    }
                };
                if let Some(cause) = cause {
                    let known = causes.entry(index).or_insert(cause);
                    *known = cause.max(*known);
                }
            }
        }
        causes
    }

    /// Why a step lacks samples that were added to its producer, or to a step before that.
    fn added_samples(&self, input: &FollowedInput) -> Option<Cause> {
        let FollowedInput { step, producer, .. } = *input;
        match input.samples {
            Samples::Complete => self.incomplete.get(&producer).copied(),
            Samples::Doubtful => Some(Cause::MayBeIncomplete { step, producer }),
            Samples::Lacking if input.shares_sheet => Some(Cause::Replaced(producer)),
            Samples::Lacking => Some(Cause::Incomplete { step, producer }),
        }
    }

    /// The results that count only because a repair with another row or code has failed.
    fn unrepaired(&self, job: &StudyJob) -> BTreeMap<u32, Cause> {
        let study = self.study;
        let mut causes = BTreeMap::new();
        let later = study
            .members(study.step_of(job.id))
            .filter(|id| *id > job.id);
        for repair in later.filter_map(|id| study.job(id)) {
            if repair.finished_at.is_none() {
                continue;
            }
            let failed = repair
                .tasks
                .difference(&repair.succeeded)
                .difference(&repair.cancelled);
            let has_other_code = !differences(&job.options, &repair.options).is_empty();
            for index in failed.iter() {
                if job.succeeded.contains(index)
                    && (has_other_code || !job.sheet.agrees(&repair.sheet, index))
                {
                    causes.entry(index).or_insert(Cause::Unrepaired(repair.id));
                }
            }
        }
        causes
    }

    fn cause_of(&self, task: model::TaskId) -> Option<Cause> {
        self.causes.get(&task.job)?.get(&task.index).copied()
    }
}

impl Cause {
    /// What brings the results of the step `outdated` up to date.
    fn remedy(self, study: &Study, outdated: JobId) -> String {
        let is_own = |id| study.job(id).is_some_and(|job| job.is_own);
        let is_of_other_user = |id| is_own(outdated) && !is_own(id);
        match self {
            Cause::Unknown(job) | Cause::Replaced(job) if is_of_other_user(job) => {
                "use goctl rerun --changed JOB \
                --with-consumers for your job that takes them, once you may read them"
                    .into()
            }
            Cause::Incomplete { step, .. } | Cause::MayBeIncomplete { step, .. }
                if is_of_other_user(step) =>
            {
                format!("only the owner of job {step} can add them")
            }
            Cause::Unknown(job) | Cause::Unrepaired(job) | Cause::Replaced(job) => {
                format!("use goctl rerun --changed {job} --with-consumers")
            }
            Cause::Incomplete { step, .. } => remedy_for_samples(study, step, step),
            Cause::MayBeIncomplete { step, .. } => {
                format!(
                    "if they belong to it, {}",
                    remedy_for_samples(study, step, step)
                )
            }
        }
    }

    fn message(self, study: &Study, outdated: JobId, subject: &str) -> String {
        let state = match self {
            Cause::Unknown(job) => format!(
                "may be outdated: the cluster cannot tell which results of job {job} they come from"
            ),
            Cause::MayBeIncomplete { step, producer } => format!(
                "may be outdated: job {step} may lack samples of job {producer}, and the cluster \
                 cannot compare all their earlier versions"
            ),
            Cause::Unrepaired(job) => {
                format!("are outdated: they come from tasks whose repair, job {job}, has failed")
            }
            Cause::Incomplete { step, producer } => {
                format!("are outdated: job {step} lacks samples that job {producer} has got")
            }
            Cause::Replaced(job) => {
                format!("are outdated: they do not come from the current results of job {job}")
            }
        };
        format!("{subject} {state}; {}", self.remedy(study, outdated))
    }
}

/// What gives further samples to a step, which the command calls `name`.
pub(super) fn remedy_for_samples(study: &Study, step: JobId, name: impl Display) -> String {
    match study.job(step) {
        Some(job) if job.sheet.has_rows() => {
            let option = job.sheet.option();
            format!("use goctl rerun --changed {name} {option} --with-consumers")
        }
        Some(_) | None => format!("submit job {step} with more indices, and then its consumers"),
    }
}

fn is_selected(selected: Option<&IndexSet>, index: u32) -> bool {
    selected.is_none_or(|tasks| tasks.contains(index))
}

/// Why a rerun would read something else.
fn difference(step: JobId, past: Option<&Taken>, current: Option<&Taken>) -> Option<String> {
    let Some((past, current)) = past.zip(current) else {
        return Some(format!(
            "the cluster cannot tell which repairs of job {step} it has read"
        ));
    };
    if past.equals(current) {
        return None;
    }
    let repair = current.jobs().pop().unwrap_or(step);
    Some(format!(
        "job {repair} has since repaired the results of job {step}"
    ))
}

fn describe(input: &ResultInput, repairs: Option<Vec<JobId>>) -> String {
    let Some(repairs) = repairs else {
        return format!("{input}, and the cluster cannot tell with which repairs");
    };
    if repairs.is_empty() {
        return input.to_string();
    }
    let repairs = Vec::from_iter(repairs.iter().map(JobId::to_string));
    format!("{input}, repaired by job {}", repairs.join(", "))
}

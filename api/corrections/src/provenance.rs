//! Finds the results that were computed from inputs which have been replaced since.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::rerun::{Provenance, TaskReads};
use model::JobId;
use model::files::lineage::{ResultInput, ResultTasks};
use model::jobs::index_set::IndexSet;

use super::options::differences;
use super::reads::{Reads, Taken};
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
    /// Its own row or code has been corrected in this repair, which has not succeeded.
    Unrepaired(JobId),
    /// A step had all samples of a producer, which has got further ones.
    Incomplete { step: JobId, producer: JobId },
    /// This step has other results now.
    Replaced(JobId),
    /// The study of this job has a newer version.
    Superseded(JobId),
}

/// Why results are outdated, or may be. Each text has its remedy.
#[derive(Default)]
pub struct Findings {
    /// They are.
    pub certain: Vec<String>,
    /// What the cluster cannot tell, and what else a user must know.
    pub others: Vec<String>,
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
            let findings = Outdated::new(self).findings(self.step_of(id), selected);
            let is_superseded = job.membership.as_ref().is_some_and(|own| !own.is_current);
            let is_newest = self.newest(id) == self.step_of(id) && !is_superseded;
            let is_allowed = job.lineage.allows_outdated && is_newest;
            found.is_outdated = !findings.certain.is_empty() && !is_allowed;
            found.warnings = [findings.certain, findings.others].concat();
        }
        found.warnings.extend(partial(job));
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

    /// The findings for jobs that are about to take the results of `producers`. Changes by hand
    /// matter only for the jobs in `editable`.
    pub fn findings_for(
        &self,
        producers: &BTreeMap<JobId, Option<IndexSet>>,
        editable: &[JobId],
    ) -> Findings {
        let mut all = Findings::default();
        if !self.is_first_run() {
            let outdated = Outdated::new(self);
            for (job, selected) in producers {
                let own = outdated.findings(self.step_of(*job), selected.as_ref());
                all.certain.extend(own.certain);
                all.others.extend(own.others);
            }
        }
        let jobs = producers.keys().filter_map(|job| self.job(*job));
        all.others.extend(jobs.filter_map(partial));
        for job in editable {
            let own = self.relatives.get(&self.step_of(*job));
            if own.is_some_and(|own| own.edited_before.is_some()) {
                all.others.push(format!(
                    "files of job {job} were changed or removed by hand, and are taken as they are \
                     now"
                ));
            }
        }
        all.certain.truncate(CAUSES_MAX);
        all.others.truncate(CAUSES_MAX);
        all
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
        let mut outdated = Outdated {
            study,
            causes: BTreeMap::new(),
            incomplete: BTreeMap::new(),
        };
        let mut reads = Reads::new(study);
        for _ in 0..PASSES_MAX {
            let before = outdated.count();
            // A declared study knows by itself which of its jobs are current.
            for job in study.jobs.values().filter(|job| job.membership.is_none()) {
                if let Some(cause) = outdated.added_samples(job) {
                    outdated.incomplete.insert(job.id, cause);
                }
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
    pub(super) fn findings(&self, step: JobId, selected: Option<&IndexSet>) -> Findings {
        let study = self.study;
        let certain = |text| Findings {
            certain: vec![text],
            others: Vec::new(),
        };
        let subject = format!("the results of job {step}");
        match study.job(step).and_then(|job| job.membership.as_ref()) {
            Some(membership) if membership.is_current => return Findings::default(),
            Some(_) => return certain(Cause::Superseded(step).message(study, step, &subject)),
            None => {}
        }
        let newest = study.newest(step);
        if newest != step {
            return certain(format!(
                "{subject} are outdated: job {newest} has corrected it"
            ));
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
            return certain(cause.message(study, step, &subject));
        }
        let is_array = study
            .job(step)
            .is_some_and(|job| job.sheet.indices.is_some());
        let mut findings = Findings::default();
        for (cause, names) in by_cause.into_iter().rev().take(CAUSES_MAX) {
            let mut subject = subject.clone();
            if is_array {
                subject += &format!(" for {names}");
            }
            let texts = match cause {
                Cause::Unknown(_) => &mut findings.others,
                _ => &mut findings.certain,
            };
            texts.push(cause.message(study, step, &subject));
        }
        findings
    }

    /// True if nothing speaks against the result of a task.
    pub(super) fn is_current(&self, task: model::TaskId) -> bool {
        self.cause_of(task).is_none()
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

    /// Why a job lacks samples that were added to its producer, or to a step before that.
    fn added_samples(&self, job: &StudyJob) -> Option<Cause> {
        let study = self.study;
        job.lineage.inputs.iter().find_map(|input| {
            let named = study.job(input.producer()?)?;
            let newest = study.job(study.newest(named.id))?;
            let is_unchanged = newest.id == named.id && !self.incomplete.contains_key(&named.id);
            if is_unchanged || !has_all_samples(job, input, named) {
                return None;
            }
            if has_all_samples(job, input, newest) {
                return self.incomplete.get(&newest.id).copied();
            }
            Some(Cause::Incomplete {
                step: job.id,
                producer: newest.id,
            })
        })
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
        let membership = self.study.job(task.job)?.membership.as_ref();
        if membership.is_some_and(|own| !own.is_current) {
            return Some(Cause::Superseded(task.job));
        }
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
            Cause::Incomplete { step, .. } if is_of_other_user(step) => {
                format!("only the owner of job {step} can add them")
            }
            Cause::Unknown(job) | Cause::Unrepaired(job) | Cause::Replaced(job) => {
                format!("use goctl rerun --changed {job} --with-consumers")
            }
            Cause::Incomplete { step, .. } => match study.job(step) {
                Some(job) if job.sheet.has_rows() => {
                    let option = job.sheet.option();
                    format!("use goctl rerun --changed {step} {option} --with-consumers")
                }
                Some(_) | None => {
                    format!("submit job {step} with more indices, and then its consumers")
                }
            },
            Cause::Superseded(job) => {
                let job = study.job(job);
                let membership = job.and_then(|job| job.membership.as_ref());
                let name = membership.map_or("STUDY", |own| &own.study);
                let step = job.map_or("STEP", StudyJob::name);
                format!("the current ones are those of {name}/{step:.80}")
            }
        }
    }

    fn message(self, study: &Study, outdated: JobId, subject: &str) -> String {
        let state = match self {
            Cause::Unknown(job) => format!(
                "may be outdated: the cluster cannot tell which results of job {job} they come from"
            ),
            Cause::Superseded(job) => {
                format!("are outdated: job {job} is of an earlier version of its study")
            }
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

/// True if a job has a task for each sample or group of a producer, and takes them one by one.
fn has_all_samples(job: &StudyJob, input: &ResultInput, producer: &StudyJob) -> bool {
    let sheets = [job, producer].map(|it| match &input.tasks {
        ResultTasks::Group(column) => it.sheet.by_column.get(column),
        _ => it.sheet.index.as_ref().filter(|rows| rows.row_count() > 0),
    });
    match (&input.tasks, sheets) {
        (ResultTasks::All | ResultTasks::One(_), _) => false,
        (ResultTasks::Own, _) if job.tasks.len() < producer.tasks.len() => false,
        (_, [Some(own), Some(other)]) => {
            let samples = BTreeSet::from_iter(job.tasks.iter().map(|index| own.sample(index)));
            let mut tasks = producer.tasks.iter();
            tasks.all(|index| samples.contains(&other.sample(index)))
        }
        // Without rows, a task takes the result with its index.
        (tasks, _) => *tasks == ResultTasks::Own,
    }
}

fn partial(job: &StudyJob) -> Option<String> {
    let step = job.lineage.step.as_ref().filter(|step| step.is_partial)?;
    Some(format!(
        "the results of job {} are partial: they have only the samples of a pilot of study {}",
        job.id, step.study
    ))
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

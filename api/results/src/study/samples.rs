//! Finds the steps that had all samples of a producer, and lack those that it has got since.
//!
//! A step that never had all of them has its own selection, and so has one whose correction has
//! dropped a sample. A rerun names the newest producer, so only its earlier versions can tell.

use std::collections::{BTreeMap, BTreeSet};

use model::JobId;
use model::files::lineage::{ResultInput, ResultTasks};

use super::{Study, StudyJob};

/// What a step may need a task for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unit<'a> {
    /// Each task of the producer.
    Task,
    /// Each value of this column in the sheet of the producer.
    Group(&'a str),
}

/// The families of the producers whose units a step has had in full.
type Followed<'a> = BTreeSet<(JobId, Unit<'a>)>;

/// An input of a step that has had all samples of its producer.
pub(super) struct FollowedInput {
    pub(super) step: JobId,
    /// The newest version of the producer.
    pub(super) producer: JobId,
    pub(super) lacks_samples: bool,
    /// True if a correction of the producer with its consumers gives its rows to the step.
    pub(super) shares_sheet: bool,
}

impl Study {
    /// The repeated steps whose earlier versions belong into [`Study::history`].
    pub fn steps_in_need_of_history(&self) -> Vec<JobId> {
        let mut steps = Vec::new();
        for job in self.newest_steps() {
            let lacks_units = |input| {
                let producer = self.producer_of(input);
                let mut units = units_of(input).into_iter();
                producer.is_some_and(|named| units.any(|unit| !has_all(job, named, unit)))
            };
            if job.lineage.rerun_of.is_some() && job.lineage.inputs.iter().any(lacks_units) {
                steps.push(job.id);
            }
        }
        steps
    }

    /// True if a step and its producer have both run again, and differ in their rows or tasks.
    pub(super) fn has_reruns_with_other_rows(&self) -> bool {
        let mut reruns = self
            .jobs
            .values()
            .filter(|job| job.lineage.rerun_of.is_some());
        reruns.any(|job| {
            let inputs = job.lineage.inputs.iter();
            let inputs = inputs.filter(|input| !units_of(input).is_empty());
            let mut producers = inputs.filter_map(|input| self.producer_of(input));
            producers.any(|producer| {
                let is_equal = job.tasks == producer.tasks && job.sheet.is_copy_of(&producer.sheet);
                producer.lineage.rerun_of.is_some() && !is_equal
            })
        })
    }

    /// The inputs by which the newest steps follow the samples of their producers.
    pub(super) fn followed_inputs(&self) -> Vec<FollowedInput> {
        let followed = self.followed_units();
        let mut found = Vec::new();
        for job in self.newest_steps() {
            for input in &job.lineage.inputs {
                let Some(named) = self.producer_of(input) else {
                    continue;
                };
                let Some(newest) = self.job(self.newest(named.id)) else {
                    continue;
                };
                let mut units = units_of(input);
                units.retain(|unit| followed[&job.id].contains(&(named.family(), *unit)));
                if units.is_empty() {
                    continue;
                }
                let has_its_rows = job.sheet.has_rows_of(&named.sheet) || !job.sheet.has_rows();
                found.push(FollowedInput {
                    step: job.id,
                    producer: newest.id,
                    lacks_samples: units.iter().any(|unit| !has_all(job, newest, *unit)),
                    shares_sheet: has_its_rows && follows(job, input, named, Unit::Task),
                });
            }
        }
        found
    }

    /// What each version of a step follows. It inherits that from the version before, for as long
    /// as it has the same samples.
    fn followed_units(&self) -> BTreeMap<JobId, Followed<'_>> {
        let mut versions = BTreeMap::from_iter(&self.jobs);
        // Among the jobs of the study, an earlier version has no rows.
        versions.extend(&self.history);
        versions.retain(|_, job| job.lineage.repairs.is_none());
        let mut followed = BTreeMap::<JobId, Followed<'_>>::new();
        let mut last_with_samples = BTreeMap::new();
        for job in versions.values() {
            // A rerun does not record which version it repeats.
            let mut earlier = last_with_samples.insert((job.family(), samples_of(job)), job.id);
            let corrects = job.lineage.planned.as_ref().and_then(|own| own.corrects);
            if let Some(corrected) = corrects.and_then(|id| versions.get(&id))
                && corrected.sheet.index.is_some()
            {
                earlier = (samples_of(corrected) == samples_of(job)).then_some(corrected.id);
            }
            let inherited = earlier.and_then(|id| followed.get(&id));
            let mut own = inherited.cloned().unwrap_or_default();
            for input in &job.lineage.inputs {
                let Some(producer) = self.producer_of(input) else {
                    continue;
                };
                for unit in units_of(input) {
                    if follows(job, input, producer, unit) {
                        own.insert((producer.family(), unit));
                    }
                }
            }
            followed.insert(job.id, own);
        }
        followed
    }

    fn newest_steps(&self) -> impl Iterator<Item = &StudyJob> {
        let jobs = self.jobs.values().map(AsRef::as_ref);
        jobs.filter(|job| job.lineage.repairs.is_none() && self.newest(job.id) == job.id)
    }

    fn producer_of(&self, input: &ResultInput) -> Option<&StudyJob> {
        let id = input.producer()?;
        let job = self.history.get(&id).or(self.jobs.get(&id));
        job.map(AsRef::as_ref)
    }
}

fn units_of(input: &ResultInput) -> Vec<Unit<'_>> {
    match &input.tasks {
        ResultTasks::Own => vec![Unit::Task],
        ResultTasks::Group(column) => vec![Unit::Task, Unit::Group(column)],
        ResultTasks::All | ResultTasks::One(_) => Vec::new(),
    }
}

/// True if `job` has all units of the producer, and not by chance: a sheet of groups has a row for
/// each task of the producer if each group has one lane.
fn follows(job: &StudyJob, input: &ResultInput, producer: &StudyJob, unit: Unit<'_>) -> bool {
    let needs_same_file = input.column().is_some() && unit == Unit::Task;
    (!needs_same_file || job.has_sheet_name_of(producer)) && has_all(job, producer, unit)
}

fn has_all(job: &StudyJob, producer: &StudyJob, unit: Unit<'_>) -> bool {
    let (own, other) = match unit {
        Unit::Task if job.tasks.len() < producer.tasks.len() => return false,
        Unit::Task => (job.sheet.index.as_ref(), producer.sheet.index.as_ref()),
        Unit::Group(_) if job.has_selected_tasks() => return false,
        Unit::Group(column) => (
            job.sheet.by_column.get(column),
            producer.sheet.by_column.get(column),
        ),
    };
    match own.zip(other) {
        Some((own, other)) if own.row_count() > 0 && other.row_count() > 0 => {
            let mut tasks = producer.tasks.iter();
            own.sum_of_samples() == other.sum_of_samples()
                || tasks.all(|index| other.has_sample_in(index, own))
        }
        // Without rows, a task takes the result with its index.
        Some(_) | None => unit == Unit::Task,
    }
}

/// Equal for jobs with the same samples, in any order.
fn samples_of(job: &StudyJob) -> (u64, Option<u128>) {
    let rows = job.sheet.index.as_ref();
    (job.tasks.len(), rows.map(|rows| rows.sum_of_samples()))
}

//! Finds the steps that had all samples of a producer, and lack those that it has got since.
//!
//! A step that never had all of them has its own selection, and so has one whose correction has
//! dropped a sample that the producer still has. A rerun names the newest producer, so only its
//! earlier versions can tell.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::JobId;
use model::files::lineage::{ResultInput, ResultTasks};

use super::sheet_index::{Digest, SheetIndex};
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

/// A family and a unit, with the sum of the samples of a sheet and the number of its tasks.
type SamplesKey<'a> = (JobId, Unit<'a>, Option<u128>, Option<u64>);

/// Whether a step has the samples that its producer has now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Samples {
    Complete,
    /// It lacks some, and only a version that was not read can have had all.
    Doubtful,
    Lacking,
}

/// An input of a step that has had all samples of its producer, or may have.
pub(super) struct FollowedInput {
    pub(super) step: JobId,
    /// The newest version of the producer.
    pub(super) producer: JobId,
    pub(super) samples: Samples,
    /// True if a correction of the producer with its consumers gives its rows to the step.
    pub(super) shares_sheet: bool,
}

impl StudyJob {
    /// The jobs of which it takes a result for each sample, or for each group.
    pub fn producers_of_samples(&self) -> impl Iterator<Item = JobId> {
        let inputs = self.lineage.inputs.iter();
        let by_sample = inputs.filter(|input| !units_of(input).is_empty());
        by_sample.filter_map(ResultInput::producer)
    }
}

impl Study {
    /// The steps whose earlier versions belong into [`Study::history`]: those that lack samples of
    /// the producer that they name, and these producers.
    pub fn steps_in_need_of_history(&self) -> BTreeSet<JobId> {
        let mut steps = BTreeSet::new();
        for job in self.newest_steps() {
            for input in &job.lineage.inputs {
                let Some(named) = self.producer_of(input) else {
                    continue;
                };
                let mut units = units_of(input).into_iter();
                if units.any(|unit| !has_all(job, named, unit)) {
                    steps.extend([job.id, self.newest(named.id)]);
                }
            }
        }
        steps.retain(|step| self.job(*step).is_some_and(|job| job.family() != *step));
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
        let repaired = self.repaired_steps();
        let followed = self.followed_units(&repaired);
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
                let doubtful = self.doubtful_units(job, input, named);
                if units.is_empty() && doubtful.is_empty() {
                    continue;
                }
                let [own, other] = [job, newest].map(|one| repaired.get(&one.id).unwrap_or(one));
                let is_lacking = |unit: &Unit<'_>| !has_all(own, other, *unit);
                let samples = if units.iter().any(is_lacking) {
                    Samples::Lacking
                } else if doubtful.iter().any(is_lacking) {
                    Samples::Doubtful
                } else {
                    Samples::Complete
                };
                let has_its_sheet =
                    job.sheet.has_rows_of(&named.sheet) && job.sheet.is_read_like(&named.sheet);
                let has_its_rows = has_its_sheet || !job.sheet.has_rows();
                let gets_its_rows = has_its_rows && follows(job, input, named, Unit::Task);
                found.push(FollowedInput {
                    step: job.id,
                    producer: newest.id,
                    samples,
                    shares_sheet: gets_its_rows && newest.is_own,
                });
            }
        }
        found
    }

    /// The units that a step lacks, if a version of it or of its producer was not read.
    fn doubtful_units<'a>(
        &self,
        job: &StudyJob,
        input: &'a ResultInput,
        named: &StudyJob,
    ) -> Vec<Unit<'a>> {
        // The versions of the producer from before the step do not matter.
        let start = named.id.min(job.family());
        let of_producer = self.last_unread.get(&named.family());
        let lacks_version = self.last_unread.contains_key(&job.family())
            || of_producer.is_some_and(|version| *version > start);
        if !lacks_version {
            return Vec::new();
        }
        let mut units = units_of(input);
        units.retain(|unit| can_follow(job, input, named, *unit) && !has_all(job, named, *unit));
        units
    }

    /// The steps in which a repair has moved a row to another group, with their present groups.
    fn repaired_steps(&self) -> BTreeMap<JobId, StudyJob> {
        let mut repaired = BTreeMap::new();
        for job in self.jobs.values() {
            if job.sheet.by_column.is_empty() || self.members(job.id).count() == 1 {
                continue;
            }
            let tasks = self.tasks(job.id).unwrap_or_default();
            for (column, rows) in &job.sheet.by_column {
                let moved = Vec::from_iter(tasks.iter().filter_map(|task| {
                    let value = task
                        .result?
                        .sheet
                        .by_column
                        .get(column)?
                        .sample(task.index)?;
                    (Some(value) != rows.sample(task.index)).then_some((task.index, value))
                }));
                if !moved.is_empty() {
                    let step = repaired.entry(job.id).or_insert(StudyJob::clone(job));
                    let by_column = &mut Arc::make_mut(&mut step.sheet).by_column;
                    by_column.insert(column.clone(), rows.with_samples(&moved).into());
                }
            }
        }
        repaired
    }

    /// What each version of a step follows. It inherits that from the version before, unless it has
    /// dropped a sample that the producer has had ever since.
    fn followed_units<'a>(
        &'a self,
        repaired: &'a BTreeMap<JobId, StudyJob>,
    ) -> BTreeMap<JobId, Followed<'a>> {
        let versions = self.versions();
        let mut followed = BTreeMap::<JobId, Followed<'_>>::new();
        let mut last_of_family = BTreeMap::new();
        let mut last_with_samples = BTreeMap::new();
        let mut by_family = BTreeMap::<_, Vec<&StudyJob>>::new();
        for &job in versions.values() {
            let own = by_family.entry(job.family()).or_default();
            own.push(job);
            own.extend(repaired.get(&job.id));
        }
        let by_samples = index_by_samples(&by_family);
        for &job in versions.values() {
            let corrects = job.lineage.planned.as_ref().and_then(|own| own.corrects);
            let corrected = corrects.and_then(|id| versions.get(&id).copied());
            // A rerun does not record which version it repeats.
            let similar = last_with_samples.insert(key(job.family(), job, Unit::Task), job);
            let last = last_of_family.insert(job.family(), job);
            let mut own = Followed::new();
            if let Some(earlier) = corrected.or(similar).or(last) {
                for &(family, unit) in followed.get(&earlier.id).into_iter().flatten() {
                    let all = by_family.get(&family).map_or(&[][..], Vec::as_slice);
                    let producers = versions_since_input(job, all);
                    if !producers.is_empty() && !has_dropped(job, earlier, producers, unit) {
                        own.insert((family, unit));
                    }
                }
            }
            for input in &job.lineage.inputs {
                let Some(named) = self.producer_of(input) else {
                    continue;
                };
                for unit in units_of(input) {
                    // The producer may have dropped the other samples later.
                    let equal = by_samples.get(&key(named.family(), job, unit)).copied();
                    let later = equal.filter(|version| version.id > named.id);
                    let mut producers = [named]
                        .into_iter()
                        .chain(repaired.get(&named.id))
                        .chain(later);
                    if producers.any(|producer| follows(job, input, producer, unit)) {
                        own.insert((named.family(), unit));
                    }
                }
            }
            followed.insert(job.id, own);
        }
        followed
    }

    /// The steps of the study and of its history. Those whose rows were not read are left out.
    fn versions(&self) -> BTreeMap<JobId, &StudyJob> {
        let mut versions = BTreeMap::new();
        for job in self.jobs.values().chain(self.history.values()) {
            let is_read = job.sheet.index.is_some() || self.newest(job.id) == job.id;
            if job.lineage.repairs.is_none() && is_read {
                versions.insert(job.id, job.as_ref());
            }
        }
        versions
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

fn follows(job: &StudyJob, input: &ResultInput, producer: &StudyJob, unit: Unit<'_>) -> bool {
    can_follow(job, input, producer, unit) && has_all(job, producer, unit)
}

/// False if `job` would have all units of the producer only by chance: a sheet of groups has a row
/// for each task of the producer if each group has one lane.
fn can_follow(job: &StudyJob, input: &ResultInput, producer: &StudyJob, unit: Unit<'_>) -> bool {
    let needs_same_file = input.column().is_some() && unit == Unit::Task;
    !needs_same_file || job.has_sheet_name_of(producer)
}

fn has_all(job: &StudyJob, producer: &StudyJob, unit: Unit<'_>) -> bool {
    if unit == Unit::Task && job.tasks.len() < producer.tasks.len() {
        return false;
    }
    let Some((own, other)) = rows_of(job, unit).zip(rows_of(producer, unit)) else {
        // Without rows, a task takes the result with its index.
        return unit == Unit::Task;
    };
    let has_all_rows = job.tasks.len() == own.row_count() as u64;
    if has_all_rows && own.sum_of_samples() == other.sum_of_samples() {
        return true;
    }
    let samples = BTreeSet::from_iter(job.tasks.iter().map(|index| own.sample(index)));
    let mut tasks = producer.tasks.iter();
    tasks.all(|index| samples.contains(&other.sample(index)))
}

/// Of the versions of a producer, the one that a job takes and the later ones; or else the last.
fn versions_since_input<'a, 'b>(job: &StudyJob, all: &'a [&'b StudyJob]) -> &'a [&'b StudyJob] {
    let is_taken = |version: &&StudyJob| job.lineage.producers().any(|id| id == version.id);
    let first = all.iter().position(is_taken);
    &all[first.unwrap_or(all.len().saturating_sub(1))..]
}

/// True if `job` lacks a unit that its earlier version and all these producers have.
fn has_dropped(
    job: &StudyJob,
    earlier: &StudyJob,
    producers: &[&StudyJob],
    unit: Unit<'_>,
) -> bool {
    let others: Option<Vec<_>> = producers.iter().map(|one| rows_of(one, unit)).collect();
    let (Some(own), Some(old), Some(others)) = (rows_of(job, unit), rows_of(earlier, unit), others)
    else {
        let mut all = producers.iter().chain([&earlier]);
        return all.all(|other| job.tasks.len() < other.tasks.len());
    };
    if job.tasks == earlier.tasks && own.has_rows_of(old) {
        return false;
    }
    let kept = count_tasks(job, own);
    count_tasks(earlier, old).iter().any(|(sample, before)| {
        let now = kept.get(sample).copied().unwrap_or(0);
        // One task takes a whole group.
        let has_fewer = now < *before && (unit == Unit::Task || now == 0);
        has_fewer && others.iter().rev().all(|rows| now < rows.count_of(sample))
    })
}

/// The number of the tasks of a job for each sample.
fn count_tasks(job: &StudyJob, rows: &SheetIndex) -> BTreeMap<Digest, usize> {
    let mut counts = BTreeMap::new();
    for sample in job.tasks.iter().filter_map(|index| rows.sample(index)) {
        *counts.entry(sample).or_default() += 1;
    }
    counts
}

fn rows_of<'a>(job: &'a StudyJob, unit: Unit<'_>) -> Option<&'a SheetIndex> {
    let rows = match unit {
        Unit::Task => job.sheet.index.as_deref()?,
        Unit::Group(column) => job.sheet.by_column.get(column)?,
    };
    (rows.row_count() > 0).then_some(rows)
}

fn key<'a>(family: JobId, job: &StudyJob, unit: Unit<'a>) -> SamplesKey<'a> {
    let samples = rows_of(job, unit).map(SheetIndex::sum_of_samples);
    let count = (unit == Unit::Task).then(|| job.tasks.len());
    (family, unit, samples, count)
}

/// The last version of each family with certain samples.
fn index_by_samples<'a>(
    by_family: &BTreeMap<JobId, Vec<&'a StudyJob>>,
) -> BTreeMap<SamplesKey<'a>, &'a StudyJob> {
    let mut index = BTreeMap::new();
    for &job in by_family.values().flatten() {
        let groups = job.sheet.by_column.keys().map(|column| Unit::Group(column));
        for unit in groups.chain([Unit::Task]) {
            index.insert(key(job.family(), job, unit), job);
        }
    }
    index
}

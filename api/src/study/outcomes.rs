//! Finds what has become of the tasks that the keys of a study name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::JobState;
use api_types::studies::StudyMode;
use model::files::fingerprint::ExpectedInputs;
use model::files::lineage::Relatives;
use model::jobs::attempt::AttemptResult;
use model::jobs::dependency::Parent;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::{JobId, State, Timestamp};
use study::{Declaration, File, Keys, Outcome, Place, Plan, Reason, Runs, Verdict};

use super::files::{is_after, shared_detail, with_other_inputs};
use crate::files::consumers::availability::{Needs, unavailable_tasks};
use crate::jobs::record::StoredJob;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The tasks of a step whose durations stand for all that it repeats.
const TIMED_TASKS_MAX: usize = 64;
/// The runs whose records are read at once.
const COMPARED_RUNS_MAX: usize = 1_000;

/// The jobs of a study that the cluster still knows.
#[derive(Clone, Default)]
pub(super) struct Outcomes {
    jobs: BTreeMap<u64, Arc<Known>>,
    /// The runs whose results were looked for, and those of them that are lost.
    examined: BTreeSet<Place>,
    lost: BTreeSet<Place>,
    /// The runs that have read other inputs than their keys name.
    misread: BTreeSet<Place>,
    /// The runs whose output folders were compared, each with whether these are others now.
    has_other_folders: BTreeMap<Place, bool>,
}

/// What tells whether a run may have read other inputs than its key names.
pub(super) struct OnVolumes {
    /// How many files of the declaration are on volumes.
    pub(super) files: usize,
    /// The newest change of a folder above any path, in nanoseconds.
    pub(super) folders_changed_at: i64,
    /// When the newest version was made. Each plan has checked the runs that it has reused.
    pub(super) planned_at: Timestamp,
}

struct Known {
    spec: Arc<JobSpec>,
    finished_at: Option<Timestamp>,
    /// How long it has run, unless it is an array.
    millis: u64,
    tasks: BTreeMap<JobState, IndexSet>,
    submitted_at: Timestamp,
    relatives: Option<Relatives>,
}

impl Outcomes {
    /// Reads those of these jobs that it lacks.
    pub(super) async fn add(
        &mut self,
        caller: &Caller,
        snapshot: &Snapshot,
        mut ids: BTreeSet<u64>,
    ) -> Result<(), Error> {
        let state = &snapshot.data;
        ids.retain(|id| !self.jobs.contains_key(id));
        for id in ids {
            let record = match caller.find_results(snapshot, JobId(id).into()).await {
                Ok(record) if record.owner() == caller.name() => record,
                Err(error) if !matches!(error.code, Code::NotFound | Code::Purged) => {
                    return Err(error);
                }
                Ok(_) | Err(_) => continue,
            };
            let (spec, submitted_at, finished) = match &record.job {
                StoredJob::Active(job) => (job.spec.clone(), job.submitted_at, None),
                StoredJob::Finished(job) => (job.spec.clone(), job.submitted_at, Some(job)),
            };
            let mut tasks = record.tasks_by_state(state);
            if spec.placement().nodes.is_some() {
                let whole = record.to_api(state, caller.service.now()).state;
                tasks = [(whole, 0.into())].into();
            }
            let known = Known {
                spec,
                finished_at: finished.map(|job| job.finished_at),
                millis: finished.map_or(0, |job| millis_of(&job.attempts)),
                tasks,
                submitted_at,
                relatives: state.relatives_of(JobId(id)).cloned(),
            };
            self.jobs.insert(id, known.into());
        }
        Ok(())
    }

    pub(super) fn spec(&self, job: u64) -> Option<&JobSpec> {
        Some(&self.jobs.get(&job)?.spec)
    }

    /// When a job has finished; `None` while it runs.
    pub(super) fn finished_at(&self, job: u64) -> Option<Timestamp> {
        self.jobs.get(&job)?.finished_at
    }

    /// See [`api_types::studies::StudyPlan::repeated_seconds`].
    pub(super) async fn repeated_seconds(
        &self,
        caller: &Caller,
        plan: &Plan,
    ) -> Result<u64, Error> {
        let mut all = 0_u64;
        for places in plan.steps.iter().map(|step| &step.repeated) {
            let stride = places.len().div_ceil(TIMED_TASKS_MAX).max(1);
            let timed = Vec::from_iter(places.iter().step_by(stride));
            let mut millis = 0;
            let mut tasks = Vec::new();
            for place in &timed {
                match self.jobs.get(&place.job) {
                    Some(job) if job.spec.array.is_none() => millis += job.millis,
                    Some(_) | None => tasks.push(JobId(place.job).task_at(place.index)),
                }
            }
            if !tasks.is_empty() {
                let records = caller.service.results.finished_tasks(&tasks).await?;
                let records = records.iter().flatten();
                millis += records.map(|task| millis_of(&task.attempts)).sum::<u64>();
            }
            let mean = millis / timed.len().max(1) as u64;
            all = all.saturating_add(mean.saturating_mul(places.len() as u64));
        }
        Ok(all / 1_000)
    }

    /// A node notices a change of an input, but not that another folder has taken the place of one
    /// above it for a while. Returns true if it has found new runs that have read such a folder.
    pub(super) async fn find_misread(
        &mut self,
        caller: &Caller,
        study: &Declaration,
        keys: &Keys,
        inputs: &OnVolumes,
        plan: &Plan,
    ) -> Result<bool, Error> {
        let may_have_misread = |job: &Known| is_after(inputs.folders_changed_at, job.submitted_at);
        if !self.jobs.values().any(|job| may_have_misread(job)) {
            return Ok(false);
        }
        let state = caller.service.local_snapshot().data;
        let planned = keys.last_planned(inputs.planned_at.0);
        let is_unchecked = |place: Place| {
            self.jobs.get(&place.job).is_some_and(|job| {
                let is_checked = planned
                    .get(&place)
                    .is_some_and(|at| job.submitted_at.0 < *at);
                may_have_misread(job) && !is_checked
            })
        };
        let mut expected = Vec::new();
        let mut places = BTreeMap::new();
        for (step, own) in study.steps.iter().zip(&plan.steps) {
            for (task, verdict) in step.tasks.iter().zip(&own.verdicts) {
                if let Verdict::Reuse(place) = *verdict
                    && !step.accepts_files
                    && is_unchecked(place)
                    && let Some(spec) = self.spec(place.job)
                {
                    // The one task of a gang has the inputs of all its ranks.
                    let ranks = spec.width().max(1) as usize;
                    let of_ranks = task.inputs.chunks(task.inputs.len().div_ceil(ranks).max(1));
                    for (index, own) in (place.index..).zip(of_ranks) {
                        let run = JobId(place.job).task_at(index);
                        let digest = digest_of(&state, spec, &study.files[..inputs.files], own);
                        expected.extend(digest.map(|digest| (run, digest)));
                        places.insert(run, place);
                    }
                }
            }
        }
        let misread = with_other_inputs(caller, &expected).await?;
        self.misread.extend(misread.iter().map(|run| places[run]));
        Ok(!misread.is_empty())
    }

    /// No output changes if another folder takes the place of one above it. Returns true if it has
    /// found new runs to which that has happened.
    pub(super) async fn find_other_folders(
        &mut self,
        caller: &Caller,
        study: &Declaration,
        volumes: &OnVolumes,
        plan: &Plan,
    ) -> Result<bool, Error> {
        let mut suspects = Vec::new();
        for (step, own) in study.steps.iter().zip(&plan.steps) {
            for (task, verdict) in step.tasks.iter().zip(&own.verdicts) {
                if let Verdict::Reuse(place) = *verdict
                    && let Some(job) = self.jobs.get(&place.job)
                    && is_after(volumes.folders_changed_at, job.submitted_at)
                    && matches!(self.outcome(place), Outcome::Succeeded | Outcome::Lost)
                    && !self.has_other_folders.contains_key(&place)
                    && let marks = study.output_marks(task)
                    && !marks.is_empty()
                {
                    // The one task of a gang has the outputs of all its ranks.
                    suspects.push((place, job.spec.width().max(1), marks));
                }
            }
        }
        let mut has_found = false;
        for part in suspects.chunks(COMPARED_RUNS_MAX) {
            let ranks = part.iter().flat_map(|(place, width, _)| {
                (place.index..place.index + width).map(|index| JobId(place.job).task_at(index))
            });
            let ranks = Vec::from_iter(ranks);
            let mut attempts = caller
                .service
                .results
                .final_attempts(&ranks)
                .await?
                .into_iter();
            for (place, width, marks) in part {
                let own = attempts.by_ref().take(*width as usize);
                let results = own.filter_map(|attempt| attempt?.results);
                let recorded = BTreeSet::from_iter(results.flat_map(|it| it.output_marks));
                let is_other = !marks.is_subset(&recorded);
                self.has_other_folders.insert(*place, is_other);
                has_found |= is_other;
            }
        }
        Ok(has_found)
    }

    /// Looks for the results that a plan reuses. Returns true if it has found new losses.
    pub(super) async fn find_losses(
        &mut self,
        caller: &Caller,
        snapshot: &Snapshot,
        specs: &[JobSpec],
        plan: &Plan,
        mode: StudyMode,
    ) -> Result<bool, Error> {
        let known = self.lost.len();
        let suspects = taken_by(specs, plan, |it| {
            matches!(it, Verdict::Run(Reason::Unsuccessful(_)))
        });
        let needed = taken_by(specs, plan, |it| matches!(it, Verdict::Run(_)));
        for (position, step) in (0..).zip(&plan.steps) {
            // Only the status names the losses that change nothing.
            if mode != StudyMode::Status
                && is_intermediate(specs, position)
                && !needed.contains(&position)
            {
                continue;
            }
            let mut by_job = BTreeMap::<u64, Vec<u32>>::new();
            for verdict in &step.verdicts {
                if let Verdict::Reuse(place) = *verdict
                    && self
                        .jobs
                        .get(&place.job)
                        .is_some_and(|job| job.finished_at.is_some())
                    && self.examined.insert(place)
                {
                    by_job.entry(place.job).or_default().push(place.index);
                }
            }
            for (job, mut indices) in by_job {
                indices.sort_unstable();
                let runs = indices.iter().map(|it| (*it, JobId(job).task_at(*it)));
                let needs = Needs {
                    paths: needed_paths(specs, position),
                    runs: runs.collect(),
                    is_suspect: suspects.contains(&position),
                    is_intermediate: is_intermediate(specs, position),
                };
                let mut lost = unavailable_tasks(caller, snapshot, JobId(job), needs).await?;
                if specs[position as usize].placement().nodes.is_some() && !lost.is_empty() {
                    lost.insert(0);
                }
                indices.retain(|index| lost.contains(index));
                let places = indices.into_iter().map(|index| Place { job, index });
                self.lost.extend(places);
            }
        }
        Ok(self.lost.len() > known)
    }
}

/// What a task of a job would record. `None` without paths on volumes, or if one is gone.
fn digest_of(
    state: &State,
    job: &JobSpec,
    on_volumes: &[File],
    inputs: &[usize],
) -> Option<ExpectedInputs> {
    let step = job.attachments().lineage().step.as_ref()?;
    let mut all = None::<ExpectedInputs>;
    for file in inputs.iter().filter_map(|file| on_volumes.get(*file)) {
        if !step.is_written(&file.path) {
            let detail = shared_detail(state, &file.path);
            all = Some(all.unwrap_or_default().then(file.fingerprint?, detail));
        }
    }
    all
}

/// All attempts count, since a task may have gone on from a checkpoint.
fn millis_of(attempts: &[AttemptResult]) -> u64 {
    let millis =
        |attempt: &AttemptResult| attempt.finished_at.0.saturating_sub(attempt.placed_at.0);
    attempts.iter().map(millis).sum()
}

/// The positions of the steps whose results are taken by a step with such a verdict.
fn taken_by(specs: &[JobSpec], plan: &Plan, is_wanted: fn(&Verdict) -> bool) -> BTreeSet<u32> {
    let steps = specs.iter().zip(&plan.steps);
    let wanted = steps.filter(|(_, step)| step.verdicts.iter().any(is_wanted));
    wanted.flat_map(|(spec, _)| taken_steps(spec)).collect()
}

/// True if other steps take the results of a step, and nothing of it is kept.
fn is_intermediate(specs: &[JobSpec], step: u32) -> bool {
    let is_taken = specs.iter().flat_map(taken_steps).any(|it| it == step);
    is_taken && specs[step as usize].attachments().lineage().keep.is_empty()
}

fn taken_steps(spec: &JobSpec) -> impl Iterator<Item = u32> {
    let inputs = spec.attachments().lineage().inputs.iter();
    inputs.filter_map(|input| match input.job {
        Parent::BatchIndex(step) => Some(step),
        Parent::Job(_) => None,
    })
}

/// What is kept or taken of a step, each with whether every task must have written it.
fn needed_paths(specs: &[JobSpec], step: u32) -> BTreeMap<String, bool> {
    let kept = &specs[step as usize].attachments().lineage().keep;
    let mut paths = BTreeMap::from_iter(kept.iter().map(|path| (path.clone(), false)));
    for lineage in specs.iter().map(|spec| spec.attachments().lineage()) {
        let inputs = lineage.inputs.iter();
        for input in inputs.filter(|input| input.job == Parent::BatchIndex(step)) {
            let is_required = !lineage.allows_missing && !lineage.allows_empty;
            *paths.entry(input.path.clone()).or_default() |= is_required;
        }
    }
    paths
}

impl Runs for Outcomes {
    fn outcome(&self, place: Place) -> Outcome {
        let job = self.jobs.get(&place.job);
        let mut groups = job.into_iter().flat_map(|job| &job.tasks);
        match groups.find(|(_, tasks)| tasks.contains(place.index)) {
            None => Outcome::Forgotten,
            Some(_) if self.misread.contains(&place) => Outcome::Misread,
            Some((JobState::Succeeded, _)) if self.lost.contains(&place) => Outcome::Lost,
            Some((JobState::Succeeded, _)) => Outcome::Succeeded,
            Some((state, _)) if state.is_finished() => Outcome::Unsuccessful(state.as_str().into()),
            Some(_) => Outcome::Running,
        }
    }

    fn edits(&self, place: Place) -> u64 {
        let edited = |job: &Arc<Known>| {
            let own = job.relatives.as_ref()?;
            match job.spec.placement().nodes {
                Some(_) => own.edited_before,
                None => own.task_edited_before(place.index),
            }
        };
        let edited = self.jobs.get(&place.job).and_then(edited);
        edited.map_or(0, |job| job.0)
    }

    fn has_other_folders(&self, place: Place) -> bool {
        self.has_other_folders.get(&place) == Some(&true)
    }

    fn end(&self, job: u64) -> Option<u64> {
        Some(self.finished_at(job)?.0)
    }
}

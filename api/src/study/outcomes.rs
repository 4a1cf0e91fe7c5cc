//! Finds what has become of the tasks that the keys of a study name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::JobState;
use model::JobId;
use model::jobs::dependency::Parent;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use study::{Outcome, Place, Plan, Runs, Verdict};

use crate::files::availability::{Needs, unavailable_tasks};
use crate::jobs::record::StoredJob;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The jobs of a study that the cluster still knows.
#[derive(Clone, Default)]
pub(super) struct Outcomes {
    jobs: BTreeMap<u64, Arc<Known>>,
    /// The runs whose results were looked for, and those of them that are lost.
    examined: BTreeSet<Place>,
    lost: BTreeSet<Place>,
}

struct Known {
    spec: Arc<JobSpec>,
    is_finished: bool,
    tasks: BTreeMap<JobState, IndexSet>,
    edits: u64,
}

impl Outcomes {
    pub(super) async fn read(
        caller: &Caller,
        snapshot: &Snapshot,
        ids: BTreeSet<u64>,
    ) -> Result<Outcomes, Error> {
        let state = &snapshot.data;
        let mut outcomes = Outcomes::default();
        for id in ids {
            let record = match caller.find_results(snapshot, JobId(id).into()).await {
                Ok(record) if record.owner() == caller.name() => record,
                Err(error) if !matches!(error.code, Code::NotFound | Code::Purged) => {
                    return Err(error);
                }
                Ok(_) | Err(_) => continue,
            };
            let (spec, is_finished) = match &record.job {
                StoredJob::Active(job) => (job.spec.clone(), false),
                StoredJob::Finished(job) => (job.spec.clone(), true),
            };
            let mut tasks = record.tasks_by_state(state);
            if spec.placement().nodes.is_some() {
                let whole = record.to_api(state, caller.service.now()).state;
                tasks = [(whole, 0.into())].into();
            }
            let edited = state
                .relatives_of(JobId(id))
                .and_then(|it| it.edited_before);
            let known = Known {
                spec,
                is_finished,
                tasks,
                edits: edited.map_or(0, |job| job.0),
            };
            outcomes.jobs.insert(id, known.into());
        }
        Ok(outcomes)
    }

    pub(super) fn spec(&self, job: u64) -> Option<&JobSpec> {
        Some(&self.jobs.get(&job)?.spec)
    }

    /// Looks for the results that a plan reuses. Returns true if it has found new losses.
    pub(super) async fn find_losses(
        &mut self,
        caller: &Caller,
        snapshot: &Snapshot,
        specs: &[JobSpec],
        plan: &Plan,
    ) -> Result<bool, Error> {
        let known = self.lost.len();
        for (position, step) in (0..).zip(&plan.steps) {
            let mut by_job = BTreeMap::<u64, Vec<u32>>::new();
            for verdict in &step.verdicts {
                if let Verdict::Reuse(place) = *verdict
                    && self.jobs.get(&place.job).is_some_and(|job| job.is_finished)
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
                    is_suspect: false,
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
            Some((JobState::Succeeded, _)) if self.lost.contains(&place) => Outcome::Lost,
            Some((JobState::Succeeded, _)) => Outcome::Succeeded,
            Some((state, _)) if state.is_finished() => Outcome::Unsuccessful(state.as_str().into()),
            Some(_) => Outcome::Running,
        }
    }

    fn edits(&self, job: u64) -> u64 {
        self.jobs.get(&job).map_or(0, |job| job.edits)
    }
}

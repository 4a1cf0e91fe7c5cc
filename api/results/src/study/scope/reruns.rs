//! Decides which reruns take the place of a consumer.

use std::collections::{BTreeMap, BTreeSet};

use model::JobId;

use super::Consumer;
use super::cycles::add_reachable;
use crate::study::options::changes_between;
use crate::study::{Study, StudyJob};

impl Study {
    /// The reruns that stay out and replace nothing, each with the reason.
    pub(super) fn dismissed_reruns(
        &self,
        consumers: &[Consumer<'_>],
        without: &BTreeSet<JobId>,
        is_correction: bool,
    ) -> BTreeMap<JobId, String> {
        let mut reruns = Vec::from_iter(consumers);
        reruns.retain(|one| one.main.lineage.rerun_of.is_some() && !one.main.is_correction());
        reruns.sort_by_key(|one| one.main.id);
        let mut dismissed = BTreeMap::new();
        for rerun in reruns {
            let job = rerun.main;
            let reason = if self.is_partial_rerun(job) {
                format!("it repeats only some tasks of job {}", self.family(job.id))
            } else if self.has_followed_its_producer(job) {
                let mut producers = job.lineage.producers();
                let Some(other) = producers.find(|id| dismissed.contains_key(id)) else {
                    continue;
                };
                format!("it takes results of job {other}")
            } else if without.contains(&job.id) {
                "you have left it out".into()
            } else if is_correction && rerun.is_cancelled {
                "it was cancelled".into()
            } else if let Some(correction) = self.lacking_correction(job) {
                format!("it lacks the corrections of job {correction}")
            } else {
                continue;
            };
            dismissed.insert(job.id, reason);
        }
        dismissed
    }

    /// The consumers that a rerun has replaced, each with that rerun.
    pub(super) fn reruns_among(
        &self,
        consumers: &[Consumer<'_>],
        dismissed: &BTreeMap<JobId, String>,
    ) -> BTreeMap<JobId, JobId> {
        let mut candidates = Vec::from_iter(consumers);
        candidates.retain(|one| !dismissed.contains_key(&one.main.id));
        let mut reruns = BTreeMap::new();
        let mut takers = BTreeMap::<JobId, Vec<JobId>>::new();
        for consumer in &candidates {
            if let Some(rerun) = self.rerun_of(consumer, &candidates) {
                reruns.insert(consumer.main.id, rerun);
            }
            for producer in &consumer.producers {
                takers.entry(*producer).or_default().push(consumer.main.id);
            }
        }
        let needed = needed_runs(&reruns, &takers);
        reruns.retain(|step, _| !needed.contains(step));
        reruns
    }

    /// The last rerun of a consumer, for the same producers.
    fn rerun_of(&self, consumer: &Consumer<'_>, all: &[&Consumer<'_>]) -> Option<JobId> {
        let own = consumer.main.id;
        let family = self.family(own);
        let reruns = all.iter().filter(|other| {
            other.main.lineage.rerun_of == Some(family) && other.families == consumer.families
        });
        reruns
            .map(|other| other.main.id)
            .max()
            .filter(|id| *id > own)
    }

    /// True if a plan has submitted the job as a consumer, and not because the user has named it.
    fn has_followed_its_producer(&self, job: &StudyJob) -> bool {
        let mut earlier = self.jobs.range(..job.id);
        earlier.any(|(_, other)| other.has_plan_of(job))
    }

    /// The last correction of its family before a rerun, if the rerun has gone back to a value that
    /// was corrected. A job does not record which version it repeats.
    fn lacking_correction(&self, rerun: &StudyJob) -> Option<JobId> {
        let family = self.family(rerun.id);
        let mut earlier = Vec::from_iter(self.jobs.range(..rerun.id).map(|(_, job)| &**job));
        earlier.retain(|job| self.family(job.id) == family && job.lineage.repairs.is_none());
        let correction = earlier.iter().rfind(|job| job.is_correction())?;
        let changed = changes_between(correction, rerun);
        let is_restored = |version: &&StudyJob| {
            version.id < correction.id
                && self.newest(version.id) == self.newest(correction.id)
                && !changed.is_subset(&changes_between(version, rerun))
        };
        earlier.iter().any(is_restored).then_some(correction.id)
    }
}

/// The runs that no rerun can replace, since a step uses them together with another run of the same
/// job. It may compare the two, or be a run that continues from an earlier one.
fn needed_runs(
    reruns: &BTreeMap<JobId, JobId>,
    takers: &BTreeMap<JobId, Vec<JobId>>,
) -> BTreeSet<JobId> {
    let runs = BTreeSet::from_iter(reruns.keys().chain(reruns.values()).copied());
    let users = BTreeMap::from_iter(runs.into_iter().map(|run| (run, users_of(run, takers))));
    let mut used_runs = BTreeMap::new();
    let mut joint_runs = BTreeSet::new();
    let mut joint_users = BTreeSet::new();
    for (run, steps) in &users {
        let last_run = reruns.get(run).unwrap_or(run);
        for step in steps.iter().filter(|step| !reruns.contains_key(step)) {
            if let Some(other) = used_runs.insert((step, last_run), run) {
                joint_runs.extend([other, run]);
                joint_users.insert(*step);
            }
        }
    }
    // The steps between these runs and their joint users are needed too.
    let mut needed = BTreeSet::new();
    for run in joint_runs {
        needed.extend(&users[run]);
    }
    needed.retain(|run| {
        let steps = users.get(run);
        steps.is_some_and(|steps| !steps.is_disjoint(&joint_users))
    });
    needed
}

/// A step and all that depend on its results. `takers` has the direct ones of each step.
fn users_of(step: JobId, takers: &BTreeMap<JobId, Vec<JobId>>) -> BTreeSet<JobId> {
    let mut found = BTreeSet::new();
    add_reachable(step, takers, &mut found);
    found
}

//! A cache of the first job of each pending class.
//!
//! A pass ranks all classes. Reading their jobs from the state would take longer than the rest of
//! the pass, because of CPU cache misses. The cache has compact copies, lasts between passes, and
//! reads only the jobs that have changed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;

use model::jobs::Job;
use model::jobs::spec::JobSpec;
use model::scheduling::class::JobClass;
use model::users::UserName;
use model::{JobId, Millis, Resources, State, Timestamp};

/// A schedulable job, as a policy sees it.
#[derive(Clone, Copy, Debug)]
pub struct PendingJob<'a> {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: &'a UserName,
    /// See [`JobSpec::project`].
    pub project: &'a str,
    /// See [`JobSpec::queue`].
    pub queue: &'a str,
    /// The fields that a pass reads of every class.
    pub summary: JobSummary,
    /// The spec of a job of its class. Reading it is slow compared with the other fields.
    pub spec: &'a Arc<JobSpec>,
}

/// Copies of the fields of a job that decide its priority and whether it may fit.
#[derive(Clone, Copy, Debug)]
pub struct JobSummary {
    /// See [`Job::submitted_at`].
    pub submitted_at: Timestamp,
    /// See [`Job::eligible_at`].
    pub eligible_at: Timestamp,
    /// See [`Job::aging_since`].
    pub aging_since: Timestamp,
    /// See [`JobSpec::nice`].
    pub nice: u16,
    /// See [`JobSpec::resources`].
    pub resources: Resources,
    /// See [`JobSpec::width`].
    pub width: u32,
    /// See [`model::scheduling::placement::PlacementSpec::exclusive`].
    pub is_exclusive: bool,
    /// See [`JobSpec::planned_runtime`].
    pub planned_runtime: Option<Millis>,
}

/// The first job of each pending class.
#[derive(Default)]
pub(crate) struct ClassCache {
    /// No inner map is empty.
    first_jobs: BTreeMap<Arc<OwnerProjectQueue>, BTreeMap<JobId, FirstJob>>,
    names_of: BTreeMap<JobId, Arc<OwnerProjectQueue>>,
    /// The revision of [`State::class_changes`] that was read last.
    revision: Option<usize>,
}

/// The names that several classes share.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OwnerProjectQueue {
    owner: UserName,
    project: String,
    queue: String,
}

struct FirstJob {
    summary: JobSummary,
    spec: Arc<JobSpec>,
}

impl ClassCache {
    /// A cache with the classes of this state.
    pub(crate) fn of(state: &State) -> ClassCache {
        let mut classes = ClassCache::default();
        classes.update(state);
        classes
    }

    /// Updates the cache to `state`, which must be the state of the last call or a later one.
    pub(crate) fn update(&mut self, state: &State) {
        let journal = state.class_changes();
        match self.revision.and_then(|revision| journal.since(revision)) {
            Some(changed) => {
                for id in changed.collect::<BTreeSet<_>>() {
                    self.remove(id);
                    if let Some(job) = state.job(id).filter(|job| is_first(state, job)) {
                        self.insert(job);
                    }
                }
            }
            None => {
                *self = ClassCache::default();
                state
                    .first_jobs_of_classes()
                    .for_each(|job| self.insert(job));
            }
        }
        self.revision = Some(journal.revision());
    }

    /// The first job of each class, ordered by owner and project.
    pub(crate) fn first_jobs(&self) -> impl Iterator<Item = PendingJob<'_>> {
        self.first_jobs.iter().flat_map(|(names, jobs)| {
            jobs.iter()
                .map(|(id, FirstJob { summary, spec })| PendingJob {
                    id: *id,
                    owner: &names.owner,
                    project: &names.project,
                    queue: &names.queue,
                    summary: *summary,
                    spec,
                })
        })
    }

    /// The owners and projects of the classes, in order, with repetitions.
    pub(crate) fn associations(&self) -> impl Iterator<Item = (&UserName, &str)> {
        (self.first_jobs.keys()).map(|names| (&names.owner, names.project.as_str()))
    }

    pub(crate) fn len(&self) -> usize {
        self.names_of.len()
    }

    fn insert(&mut self, job: &Job) {
        let entry = self.first_jobs.entry(Arc::new(OwnerProjectQueue {
            owner: job.owner.clone(),
            project: job.spec.project.clone(),
            queue: job.spec.queue.clone(),
        }));
        self.names_of.insert(job.id, Arc::clone(entry.key()));
        let first = FirstJob {
            summary: JobSummary::of(job),
            spec: Arc::clone(&job.spec),
        };
        entry.or_default().insert(job.id, first);
    }

    fn remove(&mut self, id: JobId) {
        if let Some(names) = self.names_of.remove(&id)
            && let Some(jobs) = self.first_jobs.get_mut(&names)
        {
            jobs.remove(&id);
            if jobs.is_empty() {
                self.first_jobs.remove(&names);
            }
        }
    }
}

fn is_first(state: &State, job: &Job) -> bool {
    let first = || state.jobs_of_class(&JobClass::of(job))?.first();
    job.is_schedulable() && first() == Some(job.id)
}

impl PendingJob<'_> {
    /// Its class.
    pub fn class(&self) -> JobClass {
        JobClass {
            owner: self.owner.clone(),
            spec: Arc::clone(self.spec),
        }
    }
}

impl<'a> From<&'a Job> for PendingJob<'a> {
    fn from(job: &'a Job) -> PendingJob<'a> {
        PendingJob {
            id: job.id,
            owner: &job.owner,
            project: &job.spec.project,
            queue: &job.spec.queue,
            summary: JobSummary::of(job),
            spec: &job.spec,
        }
    }
}

impl JobSummary {
    fn of(job: &Job) -> JobSummary {
        JobSummary {
            submitted_at: job.submitted_at,
            eligible_at: job.eligible_at,
            aging_since: job.aging_since(),
            nice: job.spec.nice,
            resources: job.spec.resources,
            width: job.spec.width(),
            is_exclusive: job.spec.placement().exclusive,
            planned_runtime: job.spec.planned_runtime(),
        }
    }
}

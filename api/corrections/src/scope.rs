//! Finds the consumers that a plan covers, in their order, and those that stay out.

use std::collections::{BTreeMap, BTreeSet};

use model::JobId;

use super::plan::Refusal;
use super::{Study, StudyJob};

/// The steps after the one that is repeated.
#[derive(Default)]
pub(super) struct Scope {
    /// The consumers to repeat. Each comes after the steps whose results it takes.
    pub(super) steps: Vec<JobId>,
    /// The other consumers, each with the reason why it stays out.
    pub(super) left_out: BTreeMap<JobId, String>,
}

/// A step that takes results.
struct Consumer<'a> {
    main: &'a StudyJob,
    /// The steps that the newest requests of its tasks name.
    producers: BTreeSet<JobId>,
    /// These, and the steps that it waits for with a dependency.
    awaited: BTreeSet<JobId>,
    is_cancelled: bool,
}

impl Study {
    /// Finds the consumers of `root`. Those in `without` stay out, and in a correction so do the
    /// cancelled ones.
    pub(super) fn scope(
        &self,
        root: JobId,
        without: &BTreeSet<JobId>,
        is_correction: bool,
    ) -> Result<Scope, Refusal> {
        let steps = self.jobs.keys().copied();
        let steps = steps.filter(|id| *id != root && self.newest(*id) == *id);
        let consumers = downstream(root, steps.filter_map(|step| self.consumer(step)).collect());
        let without = BTreeSet::from_iter(without.iter().map(|job| self.newest(*job)));
        let mut scope = Scope::default();
        let mut waiting = Vec::new();
        for consumer in consumers {
            let step = consumer.main.id;
            if without.contains(&step) {
                scope.left_out.insert(step, "you have left it out".into());
            } else if is_correction && consumer.is_cancelled {
                scope.left_out.insert(step, "it was cancelled".into());
            } else {
                waiting.push(consumer);
            }
        }
        waiting.sort_by_key(|one| (one.main.family(), one.main.id));
        let mut undecided = BTreeSet::from_iter(waiting.iter().map(|one| one.main.id));
        while let Some(first) = waiting.first() {
            let is_ready = |one: &Consumer<'_>| one.awaited.is_disjoint(&undecided);
            let Some(position) = waiting.iter().position(is_ready) else {
                let message = format!(
                    "{} and other consumers wait for each other",
                    first.main.title()
                );
                return Err(Refusal::new(message, "leave one out with --without JOB"));
            };
            let consumer = waiting.remove(position);
            let step = consumer.main.id;
            undecided.remove(&step);
            let mut producers = consumer.producers.iter();
            match producers.find(|id| scope.left_out.contains_key(id)) {
                Some(other) => {
                    let reason = format!("it takes results of job {other}");
                    scope.left_out.insert(step, reason);
                }
                None => scope.steps.push(step),
            }
        }
        Ok(scope)
    }

    /// The steps before these whose results they take, also through others.
    pub(super) fn steps_before(&self, steps: &[JobId]) -> Vec<&StudyJob> {
        let mut visited = BTreeSet::from_iter(steps.iter().copied());
        let mut unvisited = Vec::from(steps);
        let mut earlier = Vec::new();
        while let Some(step) = unvisited.pop() {
            let producers = self.consumer(step).into_iter().flat_map(|it| it.producers);
            for producer in producers.filter(|producer| visited.insert(*producer)) {
                unvisited.push(producer);
                earlier.extend(self.job(producer).filter(|job| job.is_own));
            }
        }
        earlier
    }

    /// The newest versions of the first step and of [`Study::steps_before`], unless they wait for a
    /// job, which may have written their inputs.
    pub fn steps_with_raw_inputs(&self, steps: &[JobId]) -> Vec<JobId> {
        let before = self.steps_before(steps).into_iter();
        let first = steps.first().and_then(|step| self.job(*step));
        let own = before
            .chain(first)
            .filter(|job| job.options.dependency.is_none());
        own.map(|job| self.newest(job.id)).collect()
    }

    fn consumer(&self, step: JobId) -> Option<Consumer<'_>> {
        let main = self.job(step).filter(|job| job.is_own)?;
        let tasks = self.tasks(step).unwrap_or_default();
        let mut holders = BTreeMap::new();
        holders.extend(tasks.iter().map(|task| (task.newest.id, task.newest)));
        if holders.is_empty() {
            holders.insert(step, main);
        }
        // It may have stayed current through a correction of its producer.
        let producers = holders.values().flat_map(|job| job.lineage.producers());
        let mut producers = BTreeSet::from_iter(producers.map(|id| self.newest(id)));
        producers.remove(&step);
        let mut awaited = producers.clone();
        for job in holders.values() {
            awaited.extend(job.dependencies().into_iter().map(|id| self.newest(id)));
        }
        awaited.remove(&step);
        let is_cancelled = tasks
            .iter()
            .any(|task| task.newest.is_cancelled && task.newest.cancelled.contains(task.index));
        Some(Consumer {
            main,
            awaited,
            producers,
            is_cancelled: is_cancelled && !self.was_cancelled_with_its_plan(main),
        })
    }

    /// True if its producer in the same plan was cancelled, so that the user has stopped the plan.
    fn was_cancelled_with_its_plan(&self, job: &StudyJob) -> bool {
        let mut producers = job.lineage.producers().filter_map(|id| self.job(id));
        producers.any(|other| other.is_cancelled && other.has_plan_of(job))
    }
}

/// The consumers that take results of `root`, directly or through other consumers.
fn downstream(root: JobId, mut others: Vec<Consumer<'_>>) -> Vec<Consumer<'_>> {
    let mut found = Vec::new();
    let mut unvisited = vec![root];
    while let Some(step) = unvisited.pop() {
        for consumer in others.extract_if(.., |one| one.producers.contains(&step)) {
            unvisited.push(consumer.main.id);
            found.push(consumer);
        }
    }
    found
}

//! Finds the consumers that a plan covers, in their order, and those that stay out.

mod cycles;
mod reruns;

use std::collections::{BTreeMap, BTreeSet};

use model::JobId;

use super::{Study, StudyJob};

/// The steps after the one that is repeated.
#[derive(Default)]
pub(super) struct Scope {
    /// The consumers to repeat. Each comes after the steps whose results it takes.
    pub(super) steps: Vec<JobId>,
    /// Why steps are no longer wanted. They are among `steps` only outside a correction.
    pub(super) abandoned: BTreeMap<JobId, String>,
    /// The steps that were rerun as a whole, each with its last rerun.
    pub(super) reruns: BTreeMap<JobId, JobId>,
    /// The reruns that stay out and replace nothing, each with the reason.
    pub(super) dismissed: BTreeMap<JobId, String>,
}

/// A step that takes results.
struct Consumer<'a> {
    main: &'a StudyJob,
    /// The steps that the newest requests of its tasks name.
    producers: BTreeSet<JobId>,
    /// These, and the steps that it waits for with a dependency.
    awaited: BTreeSet<JobId>,
    /// The family of each producer.
    families: BTreeSet<JobId>,
    has_results: bool,
    is_complete: bool,
    is_cancelled: bool,
}

impl Study {
    /// Finds the consumers of `root`. A correction follows earlier corrections, and leaves out the
    /// consumers that are abandoned.
    pub(super) fn scope(
        &self,
        root: JobId,
        without: &BTreeSet<JobId>,
        is_correction: bool,
    ) -> Scope {
        let steps = self.jobs.keys().copied();
        let steps = steps.filter(|id| *id != root && self.newest(*id) == *id);
        let consumers = steps.filter_map(|step| self.consumer(step, is_correction));
        let consumers = downstream(root, consumers.collect());
        let without = BTreeSet::from_iter(without.iter().map(|job| self.newest(*job)));
        let mut waiting = BTreeMap::new();
        for consumer in &consumers {
            let id = consumer.main.id;
            let rank = if is_correction { self.family(id) } else { id };
            waiting.insert((rank, id), consumer);
        }
        let mut undecided = BTreeSet::from_iter(consumers.iter().map(|one| one.main.id));
        let mut covered = BTreeSet::from([root]);
        let dismissed = self.dismissed_reruns(&consumers, &without, is_correction);
        let mut scope = Scope {
            reruns: self.reruns_among(&consumers, &dismissed),
            dismissed,
            ..Scope::default()
        };
        while let Some(key) = self.next_step(&waiting, &undecided) {
            let Some(consumer) = waiting.remove(&key) else {
                break;
            };
            let step = consumer.main.id;
            undecided.remove(&step);
            let mut producers = consumer.producers.iter();
            let lacking =
                producers.find(|id| scope.abandoned.contains_key(id) && !covered.contains(id));
            let is_reached = !consumer.producers.is_disjoint(&covered);
            let reason = if without.contains(&step) {
                "you have left it out".into()
            } else if let Some(rerun) = scope.reruns.get(&step) {
                format!("job {rerun} has replaced it")
            } else if let Some(reason) = scope.dismissed.get(&step) {
                reason.clone()
            } else if let Some(other) = lacking
                && (is_correction || !is_reached)
            {
                format!("it takes results of job {other}")
            } else {
                let reason = self.why_abandoned(consumer, &consumers);
                if reason.is_none() || !is_correction {
                    scope.steps.push(step);
                    covered.insert(step);
                }
                let Some(reason) = reason else { continue };
                reason
            };
            scope.abandoned.insert(step, reason);
        }
        scope
    }

    /// The key of the first consumer that waits for no undecided step. If each one does, it is that
    /// of a step in a cycle: a rerun may have waited for a step that now takes its results, and
    /// repairs can make two steps take results of each other.
    fn next_step(
        &self,
        waiting: &BTreeMap<(JobId, JobId), &Consumer<'_>>,
        undecided: &BTreeSet<JobId>,
    ) -> Option<(JobId, JobId)> {
        let mut awaited = BTreeMap::new();
        for (key, one) in waiting {
            let others = Vec::from_iter(one.awaited.intersection(undecided).copied());
            if others.is_empty() {
                return Some(*key);
            }
            awaited.insert(one.main.id, others);
        }
        let cycle = cycles::first_cycle(&awaited);
        let members = waiting
            .iter()
            .filter(|(_, one)| cycle.contains(&one.main.id));
        // The first runs of these steps had no cycle, so their order decides.
        let (key, _) = members.min_by_key(|(_, one)| {
            let lacks_inputs = !one.producers.is_disjoint(undecided);
            (lacks_inputs, self.family(one.main.id))
        })?;
        Some(*key)
    }

    fn consumer(&self, step: JobId, is_correction: bool) -> Option<Consumer<'_>> {
        let main = self.job(step).filter(|job| job.is_own)?;
        let tasks = self.tasks(step).unwrap_or_default();
        let mut holders = BTreeMap::new();
        holders.extend(tasks.iter().map(|task| (task.newest.id, task.newest)));
        if holders.is_empty() {
            holders.insert(step, main);
        }
        let mut producers = BTreeSet::new();
        for producer in holders.values().flat_map(|job| job.lineage.producers()) {
            // It may have stayed current through a correction of its producer.
            producers.insert(self.newest(producer));
            if !is_correction {
                producers.insert(producer);
            }
        }
        producers.remove(&step);
        let mut awaited = producers.clone();
        for job in holders.values() {
            awaited.extend(job.dependencies().into_iter().map(|id| self.newest(id)));
        }
        awaited.remove(&step);
        Some(Consumer {
            main,
            awaited,
            families: producers.iter().map(|id| self.family(*id)).collect(),
            producers,
            has_results: tasks.iter().any(|task| task.result.is_some()),
            is_complete: tasks.iter().all(|task| task.result.is_some()),
            is_cancelled: tasks
                .iter()
                .any(|task| task.newest.is_cancelled && task.newest.cancelled.contains(task.index)),
        })
    }

    fn why_abandoned(&self, consumer: &Consumer<'_>, all: &[Consumer<'_>]) -> Option<String> {
        if consumer.is_cancelled && !self.was_cancelled_with_its_plan(consumer.main) {
            return Some("it was cancelled".into());
        }
        let main = consumer.main;
        // A plan repeats only what is wanted, so its jobs are no first tries.
        if consumer.has_results || main.lineage.planned.is_some() {
            return None;
        }
        let end = self.job(self.members(main.id).next()?)?.finished_at?;
        let successor = all.iter().find(|other| {
            let first = self.job(self.family(other.main.id)).unwrap_or(other.main);
            // Another analysis of the same results replaces nothing.
            (main.could_not_run || first.options.name == main.options.name)
                && first.id > main.id
                && first.submitted_at >= end
                && (other.is_complete || !first.succeeded.is_empty())
                && other.families == consumer.families
                && first.sheet.indices.is_some() == main.sheet.indices.is_some()
        })?;
        let mut producers = main.lineage.producers();
        let had_inputs = producers.all(|step| self.was_complete_before(step, main.id));
        if !had_inputs {
            return None;
        }
        Some(format!(
            "it has failed, and job {} has replaced it",
            successor.main.id
        ))
    }

    /// True if its producer in the same plan was cancelled, so that the user has stopped the plan.
    fn was_cancelled_with_its_plan(&self, job: &StudyJob) -> bool {
        let mut producers = job.lineage.producers().filter_map(|id| self.job(id));
        producers.any(|other| other.is_cancelled && other.has_plan_of(job))
    }

    fn was_complete_before(&self, step: JobId, consumer: JobId) -> bool {
        let mut jobs = self.jobs_of(step).unwrap_or_default();
        jobs.retain(|job| job.id < consumer);
        let has_result = |index| jobs.iter().any(|job| job.succeeded.contains(index));
        jobs.last()
            .is_some_and(|main| main.tasks.iter().all(has_result))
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

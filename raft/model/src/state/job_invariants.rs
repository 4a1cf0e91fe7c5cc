//! Invariants of jobs, tasks and their indexes.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use crate::id::{JobId, NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::attempt::Outcome;
use crate::jobs::dependency::Trigger;
use crate::jobs::task::Task;
use crate::nodes::NodeStatus;
use crate::nodes::allocation::Allocation;
use crate::projects::quota_usage::QuotaUsage;
use crate::resource::Resources;
use crate::users::UserName;

impl State {
    /// Job ids are below the counter, and the indexes match the jobs.
    pub(super) fn check_jobs(&self) -> Result<(), String> {
        for (id, job) in self.jobs.iter() {
            if *id != job.id || !self.was_issued(*id) || self.is_unsuccessful(*id) {
                return Err(format!("job {id} is stored under a wrong id"));
            }
            check_tasks(job)?;
            super::prefetch::check_chains(job)?;
            let index = self
                .user_indexes
                .get(&job.owner)
                .filter(|index| index.jobs.contains(*id));
            let named = index.and_then(|index| index.names.get(&job.spec.name));
            if !named.is_some_and(|jobs| jobs.contains(*id)) {
                return Err(format!("job {id} is missing from its owner's index"));
            }
        }
        let indexes = || self.user_indexes.values();
        let by_owner: usize = indexes().map(|index| index.jobs.len()).sum();
        let by_name: usize = indexes()
            .flat_map(|index| index.names.values())
            .map(|jobs| jobs.len())
            .sum();
        let requeued = self.tasks().filter(|(_, task)| task.attempt().is_none());
        let by_class: usize = indexes().flat_map(|index| index.classes.values()).sum();
        if [by_owner, by_name, by_class] != [self.jobs.size(); 3]
            || !requeued.map(|(_, task)| &task.id).eq(&self.requeued_tasks)
        {
            return Err(String::from("an index of the jobs differs from the jobs"));
        }
        self.check_classes()?;
        self.check_job_groups()?;
        self.check_waiting_jobs()?;
        self.check_spec_bytes()?;
        self.check_usage()?;
        self.check_controls()?;
        self.check_gpus_and_licenses()?;
        self.check_allocations()
    }

    /// The indexes of waiting jobs match them, and exactly the needed finished parents are kept.
    fn check_waiting_jobs(&self) -> Result<(), String> {
        let (mut dependents, mut timers) = (BTreeSet::new(), BTreeSet::new());
        for job in self.jobs() {
            let Some(wait) = &job.wait else { continue };
            let parents = job.spec.parents();
            dependents.extend(parents.map(|(parent, after)| ((parent, after.trigger()), job.id)));
            timers.extend(wait.until.map(|until| (until, job.id)));
        }
        let indexed = self
            .dependents
            .iter()
            .flat_map(|(key, jobs)| jobs.iter().map(|id| (*key, id)));
        let is_waiting = |id| self.job(id).is_some_and(|job| job.wait.is_some());
        if !indexed.eq(dependents)
            || !timers.iter().eq(&self.wait_timers)
            || !self.unevaluated.iter().all(is_waiting)
        {
            return Err(String::from(
                "an index of the waiting jobs differs from them",
            ));
        }
        let needed = self
            .dependents
            .keys()
            .filter(|(id, trigger)| *trigger != Trigger::End && self.job(*id).is_none());
        let needed: BTreeSet<&JobId> = needed.map(|(id, _)| id).collect();
        if !self.finished_parents.keys().eq(needed) {
            return Err(String::from("a finished parent is missing or not needed"));
        }
        Ok(())
    }

    /// The indexed memory of specs matches the unfinished jobs.
    fn check_spec_bytes(&self) -> Result<(), String> {
        let mut users: BTreeMap<&UserName, usize> = BTreeMap::new();
        for job in self.jobs() {
            *users.entry(&job.owner).or_default() += job.spec.reserved_bytes();
        }
        let total: usize = users.values().sum();
        let indexed = self.user_indexes.iter();
        let indexed = indexed.map(|(user, index)| (user, index.spec_bytes));
        if total == self.spec_bytes && users.into_iter().eq(indexed) {
            return Ok(());
        }
        Err(String::from(
            "the indexed memory of specs differs from the unfinished jobs",
        ))
    }

    /// The indexed usage of users, queues and projects matches the unfinished jobs, whose projects
    /// and queues exist.
    fn check_usage(&self) -> Result<(), String> {
        let mut users: BTreeMap<&UserName, QuotaUsage> = BTreeMap::new();
        let mut queues: BTreeMap<(&UserName, &str), QuotaUsage> = BTreeMap::new();
        let mut projects: BTreeMap<&str, QuotaUsage> = BTreeMap::new();
        let mut queue_sizes: BTreeMap<&str, usize> = BTreeMap::new();
        let mut volumes: BTreeMap<String, Vec<JobId>> = BTreeMap::new();
        for job in self.jobs() {
            let (spec, usage) = (&job.spec, QuotaUsage::of(job));
            if self.project(&spec.project).is_none() || self.queue(&spec.queue).is_none() {
                return Err(format!(
                    "the project or queue of job {} does not exist",
                    job.id
                ));
            }
            add(users.entry(&job.owner).or_default(), &usage);
            add(queues.entry((&job.owner, &spec.queue)).or_default(), &usage);
            add(projects.entry(&spec.project).or_default(), &usage);
            *queue_sizes.entry(&spec.queue).or_default() += 1;
            for volume in spec.volume_names() {
                volumes.entry(volume).or_default().push(job.id);
            }
        }
        let indexed_users = self
            .user_indexes
            .iter()
            .map(|(user, index)| (user, index.usage));
        let indexed_queues = self.user_indexes.iter().flat_map(|(user, index)| {
            let queues = index.queues.iter();
            queues.map(move |(queue, usage)| ((user, queue.as_str()), *usage))
        });
        let indexed_projects = self
            .project_usages
            .iter()
            .map(|(name, usage)| (name.as_str(), *usage));
        let indexed_queue_sizes = self
            .queue_sizes
            .iter()
            .map(|(name, count)| (name.as_str(), *count));
        let indexed_volumes = self.volume_jobs.iter();
        let indexed_volumes =
            indexed_volumes.map(|(name, jobs)| (name.clone(), jobs.iter().collect()));
        if users.into_iter().eq(indexed_users)
            && volumes.into_iter().eq(indexed_volumes)
            && queues.into_iter().eq(indexed_queues)
            && projects.into_iter().eq(indexed_projects)
            && queue_sizes.into_iter().eq(indexed_queue_sizes)
        {
            return Ok(());
        }
        Err(String::from(
            "the indexed usage differs from the unfinished jobs",
        ))
    }

    /// The allocated resources of a node are the sum of its attempts, and a node that is down has
    /// no attempts that may be requeued. Allocations may exceed a node's capacity: a node can
    /// return with less than before and keeps its attempts. `apply` places nothing beyond the
    /// capacity.
    fn check_allocations(&self) -> Result<(), String> {
        let mut allocations: BTreeMap<NodeId, (Resources, BTreeMap<TaskId, _>)> = BTreeMap::new();
        for (job, task) in self.tasks() {
            if let Some(attempt) = task.attempt() {
                let entry = allocations.entry(attempt.node).or_default();
                entry.0 = entry.0.plus(&job.resources_of(Some(task)));
                entry
                    .1
                    .extend(Allocation::of(job, task).map(|it| (task.id, it)));
            }
        }
        if allocations.len() != self.allocations.size() {
            return Err(String::from(
                "the allocation index differs from the attempts",
            ));
        }
        for (node, (total, tasks)) in allocations {
            let allocation = self.allocations.get(&node);
            let matches = allocation.is_some_and(|allocation| {
                allocation.allocated == total && allocation.tasks.iter().eq(&tasks)
            });
            if !matches {
                return Err(format!(
                    "the allocation of node {node} differs from its attempts"
                ));
            }
            let Some(record) = self.nodes.get(&node) else {
                return Err(format!("node {node} has attempts but does not exist"));
            };
            let may_requeue = |id: &TaskId| {
                let job = self.job(id.job);
                job.is_some_and(|job| job.spec.requeue)
            };
            match record.status {
                NodeStatus::Initializing => {
                    return Err(format!("node {node} has attempts but never connected"));
                }
                NodeStatus::Down if tasks.keys().any(may_requeue) => {
                    return Err(format!(
                        "node {node} is down but has attempts that may be requeued"
                    ));
                }
                NodeStatus::Ready
                | NodeStatus::NotReady
                | NodeStatus::Suspect
                | NodeStatus::Down => {}
            }
        }
        Ok(())
    }
}

/// Every task of a job is in one state, and the counts match.
fn check_tasks(job: &Job) -> Result<(), String> {
    let id = job.id;
    if job.cancel.is_some() && job.pending_count() > job.prefetched_count() {
        return Err(format!("job {id} is pending although it is cancelled"));
    }
    if job.tasks.values().filter_map(Task::attempt).count() != job.placed_count as usize {
        return Err(format!("job {id} has a wrong count of placed tasks"));
    }
    if let Some(array) = &job.array {
        let unfinished = job.unfinished();
        let sum = array.waiting.len()
            + array.eligible.len()
            + array.prefetched.len()
            + job.tasks.size() as u64;
        if [sum, unfinished.len()] != [array.unfinished; 2]
            || sum == 0
            || array.waiting.is_empty() != job.wait.is_none()
            || !unfinished
                .intersection(&array.all_unsuccessful())
                .is_empty()
        {
            return Err(format!(
                "a task of job {id} is in several states or in none"
            ));
        }
    }
    let extra = job.tasks.values().map(|task| job.extra_resources_of(task));
    if extra.fold(Resources::default(), |sum, it| sum.plus(&it)) != job.extra_resources() {
        return Err(format!("job {id} has a wrong sum of extra resources"));
    }
    let runs_partly = |task: &Task| task.attempt().is_some_and(|it| it.stop().is_none());
    if job.is_gang() && job.pending_count() > 0 && job.tasks.values().any(runs_partly) {
        return Err(format!("gang {id} runs with only some of its tasks"));
    }
    let mut tasks = job.tasks.values();
    tasks.try_for_each(|task| check_attempts(job, task))
}

fn add(total: &mut QuotaUsage, usage: &QuotaUsage) {
    *total = total.plus(usage);
}

/// Finished attempts lack only the omitted numbers, and each of them allowed a requeue.
fn check_attempts(job: &Job, task: &Task) -> Result<(), String> {
    for (index, result) in task.finished_attempts.iter().enumerate() {
        let earlier = &task.finished_attempts[..index];
        let may_requeue = job.is_gang()
            || result.outcome == Outcome::Requeued
            || job.spec.backoff(earlier, result).is_some();
        if result.number <= earlier.last().map_or(0, |last| last.number) || !may_requeue {
            return Err(format!(
                "attempt {} of task {} is out of order",
                result.number, task.id
            ));
        }
    }
    let omitted = task
        .finished_attempts
        .last()
        .and_then(|last| last.omitted());
    let next = u32::try_from(task.finished_attempts.len())
        .unwrap_or(u32::MAX)
        .saturating_add(omitted.unwrap_or_default().count + 1);
    match task.attempt() {
        Some(attempt) if attempt.number != next => Err(format!(
            "task {} skipped an attempt before {}",
            task.id, attempt.number
        )),
        Some(attempt) if attempt.fencing_token.0 == 0 => {
            Err(format!("task {} has no fencing token", task.id))
        }
        Some(_) | None => Ok(()),
    }
}

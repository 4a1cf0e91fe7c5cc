//! Write access to jobs and tasks, which keeps the derived indexes consistent with them.

use alloc::string::String;

use super::indexes::entry;
use super::{GroupStatus, JobGroup, JobIdBitmap, Map, State};
use crate::id::{JobId, TaskId};
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::jobs::{Job, Wait};
use crate::nodes::allocation::Allocation;
use crate::projects::quota_usage::QuotaUsage;
use crate::resource::Resources;
use crate::scheduling::class::JobClass;
use crate::unit::Timestamp;

/// What the indexes contain of the parts of a job that change. The default is for no job.
#[derive(Default, PartialEq)]
struct Indexed {
    usage: QuotaUsage,
    /// [`Job::eligible_at`] and [`Job::aging_since`], if the job is in its class.
    schedulable_since: Option<[Timestamp; 2]>,
    wait: Option<Wait>,
    status: Option<GroupStatus>,
}

impl Indexed {
    fn of(job: &Job) -> Indexed {
        Indexed {
            usage: QuotaUsage::of(job),
            schedulable_since: job
                .is_schedulable()
                .then_some([job.eligible_at, job.aging_since()]),
            wait: job.wait.as_deref().copied(),
            status: Some(GroupStatus::of(job)),
        }
    }
}

impl State {
    /// Adds a job that has no placed tasks.
    pub(crate) fn insert_job(&mut self, job: Job) {
        self.reindex(
            job.id,
            &JobClass::of(&job),
            &Indexed::default(),
            &Indexed::of(&job),
        );
        let bytes = job.spec.reserved_bytes();
        let index = entry(&mut self.user_indexes, &job.owner);
        index.jobs.insert(job.id);
        *entry(&mut index.classes, &JobClass::of(&job)) += 1;
        entry(&mut index.names, &job.spec.name).insert(job.id);
        index.spec_bytes += bytes;
        self.spec_bytes += bytes;
        *entry(&mut self.queue_sizes, &job.spec.queue) += 1;
        for upload in job.spec.attachments().needed(&job.owner) {
            entry(&mut self.upload_jobs, &upload).insert(job.id);
        }
        if let Some(name) = &job.spec.images().save_as {
            entry(&mut self.saving_jobs, name).insert(job.id);
        }
        let lineage = job.spec.attachments().lineage();
        for producer in lineage.producers().chain(lineage.source_jobs()) {
            entry(&mut self.consumer_jobs, &producer).insert(job.id);
        }
        for volume in &job.spec.volume_names() {
            entry(&mut self.volume_jobs, volume).insert(job.id);
        }
        self.jobs.insert_mut(job.id, job);
    }

    /// Changes a job in place, except for its tasks; `None` if it does not exist.
    pub(crate) fn update_job<T>(
        &mut self,
        id: JobId,
        change: impl FnOnce(&mut Job) -> T,
    ) -> Option<T> {
        let job = self.jobs.get_mut(&id)?;
        let before = Indexed::of(job);
        let result = change(job);
        let after = Indexed::of(job);
        if before != after {
            let class = JobClass::of(&*job);
            self.reindex(id, &class, &before, &after);
        }
        Some(result)
    }

    /// Removes a job with its tasks.
    pub(crate) fn remove_job(&mut self, id: JobId) -> Option<Job> {
        let job = self.jobs.get(&id)?.clone();
        self.jobs.remove_mut(&id);
        self.reindex(
            id,
            &JobClass::of(&job),
            &Indexed::of(&job),
            &Indexed::default(),
        );
        let (spec, bytes) = (&job.spec, job.spec.reserved_bytes());
        for task in job.tasks.values() {
            self.unindex_gpus_and_licenses(task, spec);
            self.unindex_task(task, &job.resources_of(Some(task)));
            self.reindex_control(task.id);
        }
        self.spec_bytes -= bytes;
        let index = entry(&mut self.user_indexes, &job.owner);
        index.jobs.remove(id);
        let class = JobClass::of(&job);
        let count = entry(&mut index.classes, &class);
        *count -= 1;
        if *count == 0 {
            index.classes.remove_mut(&class);
        }
        remove_from(&mut index.names, &spec.name, id);
        index.spec_bytes -= bytes;
        if index.jobs.is_empty() {
            self.user_indexes.remove_mut(&job.owner);
        }
        let queue_size = entry(&mut self.queue_sizes, &spec.queue);
        *queue_size -= 1;
        if *queue_size == 0 {
            self.queue_sizes.remove_mut(&spec.queue);
        }
        for upload in spec.attachments().needed(&job.owner) {
            remove_from(&mut self.upload_jobs, &upload, id);
        }
        if let Some(name) = &spec.images().save_as {
            remove_from(&mut self.saving_jobs, name, id);
        }
        let lineage = spec.attachments().lineage();
        for producer in lineage.producers().chain(lineage.source_jobs()) {
            remove_from(&mut self.consumer_jobs, &producer, id);
        }
        for volume in &spec.volume_names() {
            remove_from(&mut self.volume_jobs, volume, id);
        }
        Some(job)
    }

    /// Replaces the spec of a job, on which most indexes depend.
    pub(crate) fn replace_spec(&mut self, id: JobId, spec: JobSpec) {
        let tasks = self
            .job(id)
            .map(|job| job.tasks.clone())
            .unwrap_or_default();
        tasks.values().for_each(|task| self.remove_task(task.id));
        if let Some(job) = self.remove_job(id) {
            let spec = spec.into();
            self.insert_job(Job { spec, ..job });
        }
        tasks.values().for_each(|task| self.put_task(task.clone()));
    }

    /// Adds or replaces a task of an existing job.
    pub(crate) fn put_task(&mut self, task: Task) {
        let Some(job) = self.job(task.id.job) else {
            return;
        };
        let node_of = |task: &Task| task.attempt().map(|attempt| attempt.node);
        let (id, resources, node) = (task.id, job.resources_of(Some(&task)), node_of(&task));
        let previous = job.tasks.get(&id.index).map(node_of);
        let (has_moved, allocation) = (previous != Some(node), Allocation::of(job, &task));
        if has_moved {
            let spec = job.spec.clone();
            self.remove_task(id);
            self.index_gpus_and_licenses(&task, &spec);
            if let Some(node) = node {
                let allocation = entry(&mut self.allocations, &node);
                allocation.allocated = allocation.allocated.plus(&resources);
            } else {
                self.requeued_tasks.insert_mut(id);
            }
        }
        if let Some((node, allocation)) = node.zip(allocation) {
            let tasks = &mut entry(&mut self.allocations, &node).tasks;
            tasks.insert_mut(id, allocation);
            self.node_changes.record(node);
        }
        self.update_job(id.job, |job| {
            job.placed_count += u32::from(has_moved && node.is_some());
            if has_moved {
                job.update_extra_resources(&task, Resources::plus);
            }
            job.tasks.insert_mut(id.index, task);
        });
        self.reindex_control(id);
    }

    pub(crate) fn remove_task(&mut self, id: TaskId) {
        let Some((job, task)) = self.task(id) else {
            return;
        };
        let (resources, task) = (job.resources_of(Some(task)), task.clone());
        self.unindex_gpus_and_licenses(&task, &job.spec.clone());
        self.unindex_task(&task, &resources);
        self.update_job(id.job, |job| {
            job.placed_count -= u32::from(task.attempt().is_some());
            job.update_extra_resources(&task, Resources::minus);
            job.tasks.remove_mut(&id.index);
        });
        self.reindex_control(id);
    }

    fn unindex_task(&mut self, task: &Task, resources: &Resources) {
        let Some(attempt) = task.attempt() else {
            self.requeued_tasks.remove_mut(&task.id);
            return;
        };
        let allocation = entry(&mut self.allocations, &attempt.node);
        allocation.allocated = allocation.allocated.minus(resources);
        allocation.tasks.remove_mut(&task.id);
        self.node_changes.record(attempt.node);
        if allocation.tasks.is_empty() {
            self.allocations.remove_mut(&attempt.node);
        }
    }

    fn reindex(&mut self, id: JobId, class: &JobClass, before: &Indexed, after: &Indexed) {
        let update = |total: &QuotaUsage| total.minus(&before.usage).plus(&after.usage);
        let index = entry(&mut self.user_indexes, &class.owner);
        index.usage = update(&index.usage);
        update_in(&mut index.queues, &class.spec.queue, update);
        let is_pending = after.usage.pending > 0;
        if class.spec.sizing.is_some() && is_pending != (before.usage.pending > 0) {
            let key = class.spec.profile_key();
            if is_pending {
                entry(&mut index.resizable, &key).insert(id);
            } else {
                remove_from(&mut index.resizable, &key, id);
            }
        }
        if before.status != after.status {
            let group = |status| JobGroup {
                status,
                project: class.spec.project.clone(),
                queue: class.spec.queue.clone(),
            };
            if let Some(status) = before.status {
                remove_from(&mut index.groups, &group(status), id);
            }
            if let Some(status) = after.status {
                entry(&mut index.groups, &group(status)).insert(id);
            }
        }
        update_in(&mut self.project_usages, &class.spec.project, update);
        match after.schedulable_since {
            _ if before.schedulable_since == after.schedulable_since => {}
            Some(_) => self.put_in_class(class, id),
            None => self.remove_from_class(class, id),
        }
        if let Some(until) = before.wait.and_then(|wait| wait.until) {
            self.wait_timers.remove_mut(&(until, id));
        }
        if let Some(until) = after.wait.and_then(|wait| wait.until) {
            self.wait_timers.insert_mut((until, id));
        }
        let triggers = class
            .spec
            .parents()
            .map(|(parent, after)| (parent, after.trigger()));
        match (before.wait, after.wait) {
            (None, Some(_)) => {
                triggers.for_each(|key| entry(&mut self.dependents, &key).insert(id));
                self.unevaluated.insert(id);
            }
            (Some(_), None) => {
                triggers.for_each(|key| remove_from(&mut self.dependents, &key, id));
                self.unevaluated.remove(id);
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
    }
}

/// Removes a job from one set of a map, and the set if it is empty.
pub(super) fn remove_from<K: Ord + Clone>(map: &mut Map<K, JobIdBitmap>, key: &K, id: JobId) {
    if let Some(jobs) = map.get_mut(key) {
        jobs.remove(id);
        if jobs.is_empty() {
            map.remove_mut(key);
        }
    }
}

/// Updates one usage of a map, and removes it if it is zero.
fn update_in(
    map: &mut Map<String, QuotaUsage>,
    name: &String,
    update: impl Fn(&QuotaUsage) -> QuotaUsage,
) {
    let total = entry(map, name);
    *total = update(total);
    if *total == QuotaUsage::default() {
        map.remove_mut(name);
    }
}

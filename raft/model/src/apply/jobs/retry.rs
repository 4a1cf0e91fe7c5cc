//! Decides whether a task is requeued after an attempt, and with how much memory.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::jobs::Job;
use crate::jobs::assignment::PROLOG_FAILED;
use crate::jobs::attempt::{AttemptResult, Outcome};
use crate::jobs::retry::MemoryGrowth;
use crate::jobs::task::Task;
use crate::limits;
use crate::nodes::Node;
use crate::resource::Resources;
use crate::state::State;
use crate::unit::{Bytes, Millis};

impl State {
    /// Returns the backoff of a task that is retried after `result`, and grows its memory if the
    /// job asks for that. If the memory cannot grow, the task is not retried and `result` says why.
    pub(in crate::apply) fn prepare_retry(
        &self,
        job: &Job,
        task: &mut Task,
        result: &mut AttemptResult,
    ) -> Option<Millis> {
        if job.cancel_of(task).is_some() || job.is_incomplete_gang() {
            return None;
        }
        if result.outcome == Outcome::Requeued {
            return Some(Millis(0));
        }
        if job.is_gang() {
            return gang_backoff(job, result, self.is_before_barrier(job, result));
        }
        let backoff = job.spec.backoff(&task.finished_attempts, result)?;
        let growth = job.spec.retry.as_ref().and_then(|retry| retry.memory);
        if let Some(growth) = growth.filter(|_| result.outcome == Outcome::OutOfMemory) {
            match self.grown_memory(job, job.resources_of(Some(task)), growth) {
                Ok(memory) => task.grown_memory = Some(memory),
                Err(limit) => {
                    result.message = format!("not retried: more memory would exceed {limit}");
                    return None;
                }
            }
        }
        Some(backoff)
    }

    /// True if a failed prolog has ended the attempt, for which the other ranks still wait.
    fn is_before_barrier(&self, job: &Job, result: &AttemptResult) -> bool {
        let mut attempts = job.tasks.values().filter_map(Task::attempt);
        self.meta().version >= 2
            && result.message.starts_with(PROLOG_FAILED)
            && attempts.all(|attempt| !self.is_down(attempt.node))
    }

    /// Returns the memory of the next attempt, which never exceeds what the job could be given.
    /// The error names the limit that allows no more than `current`.
    fn grown_memory(
        &self,
        job: &Job,
        current: Resources,
        growth: MemoryGrowth,
    ) -> Result<Bytes, String> {
        let spec = &job.spec;
        let wanted = growth.multiply(current.memory).min(limits::MEMORY_MAX);
        let queue = self.queue(&spec.queue).and_then(|queue| queue.max_memory);
        let project = self.project(&spec.project).and_then(|p| p.quota.memory);
        let limits = [
            (growth.max, "the maximum of the job"),
            (queue, "the limit of the queue"),
            (self.quota_of(&job.owner).memory, "the quota of the user"),
            (project, "the quota of the project"),
            (self.node_limit(job, wanted), "the largest node"),
            (Some(wanted), "the limit for all jobs"),
        ];
        let limits = limits
            .into_iter()
            .filter_map(|(max, name)| Some((max?, name)));
        let (memory, name) = limits.min_by_key(|(max, _)| *max).unwrap_or_default();
        if memory <= current.memory {
            return Err(format!("{name}, {memory}"));
        }
        let grown = Resources { memory, ..current };
        match self.exceeds_alone(&job.owner, spec, grown) {
            Some((_, reason)) => Err(format!("a quota: {reason}")),
            None => Ok(memory),
        }
    }

    /// The most memory of the nodes that can run the job, if that is less than `wanted`. Nodes that
    /// are down or drained count, because they may return.
    fn node_limit(&self, job: &Job, wanted: Bytes) -> Option<Bytes> {
        let mut largest = Bytes(0);
        let can_run = |node: &&Node| node.can_run(&job.spec, &job.spec.resources);
        for node in self.nodes().filter(can_run) {
            largest = largest.max(node.capacity().memory);
            if largest >= wanted {
                return None;
            }
        }
        Some(largest)
    }
}

/// The first task that ends decides whether a gang starts again. Each placement of the gang counts
/// as one attempt, with the result of the task that failed first.
fn gang_backoff(job: &Job, result: &AttemptResult, is_before_barrier: bool) -> Option<Millis> {
    if job.pending_count() > 0 {
        return Some(Millis(0));
    }
    // The other tasks may have started.
    if result.outcome == Outcome::NotStarted && !job.spec.requeue && !is_before_barrier {
        return None;
    }
    let mut failures = BTreeMap::new();
    let results = job.tasks.values().flat_map(|task| &task.finished_attempts);
    for earlier in results.filter(|it| job.spec.backoff(&[], it).is_some()) {
        let first: &mut &AttemptResult = failures.entry(earlier.number).or_insert(earlier);
        if earlier.finished_at < first.finished_at {
            *first = earlier;
        }
    }
    let failures: Vec<AttemptResult> = failures.into_values().cloned().collect();
    job.spec.backoff(&failures, result)
}

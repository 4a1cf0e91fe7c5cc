//! Decides whether a task is requeued after an attempt, and with how much memory.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::jobs::Job;
use crate::jobs::assignment::NotStarted;
use crate::jobs::attempt::{AttemptResult, Outcome};
use crate::jobs::sizing::{AutoMemory, with_room_to_grow};
use crate::jobs::spec::JobSpec;
use crate::since;
use crate::users::UserName;

use crate::jobs::task::Task;
use crate::limits;
use crate::nodes::Node;
use crate::resource::Resources;
use crate::state::State;
use crate::unit::{Bytes, Millis};

const JOB_MAXIMUM: &str = "the maximum of the job";
/// Multiplies automatic memory that has run out.
const RERUN_FACTOR: u64 = 3;

impl State {
    /// Returns the backoff of a task that is retried after `result`, and grows its memory if the
    /// job asks for that. If the memory cannot grow, the task is not retried and `result` says why.
    pub(in crate::apply) fn prepare_retry(
        &self,
        job: &Job,
        task: &mut Task,
        result: &mut AttemptResult,
        cause: Option<NotStarted>,
    ) -> Option<Millis> {
        if job.cancel_of(task).is_some() || job.is_incomplete_gang() {
            return None;
        }
        if job.spec.auto_memory().is_some() && result.outcome != Outcome::OutOfMemory {
            task.grown_memory
                .take_if(|memory| *memory <= job.spec.resources.memory);
        }
        if result.outcome == Outcome::Requeued {
            return Some(requeue_backoff(task, result));
        }
        if job.is_gang() {
            return gang_backoff(job, result, self.is_before_barrier(job, cause));
        }
        let Some(backoff) = job.spec.backoff(&task.finished_attempts, result) else {
            explain_no_rerun(job, result);
            return None;
        };
        if let Some(auto) = job
            .spec
            .auto_memory()
            .filter(|_| result.outcome == Outcome::OutOfMemory)
        {
            self.grow_auto_memory(job, auto, task, result)?;
        }
        let growth = job.spec.retry.as_ref().and_then(|retry| retry.memory);
        if let Some(growth) = growth.filter(|_| result.outcome == Outcome::OutOfMemory) {
            let wanted = growth.multiply(job.resources_of(Some(task)).memory);
            self.grow_for_retry(job, task, result, wanted, growth.max)?;
        }
        Some(backoff)
    }

    /// Like [`State::grow_for_retry`]. The last attempt gets the maximum.
    fn grow_auto_memory(
        &self,
        job: &Job,
        auto: AutoMemory,
        task: &mut Task,
        result: &mut AttemptResult,
    ) -> Option<()> {
        let reruns = task
            .finished_attempts
            .iter()
            .filter(|earlier| earlier.outcome == Outcome::OutOfMemory)
            .count();
        let peak = result.usage.memory_peak;
        // It may have reached the limit of its cgroup before its node could report that.
        let has_reached_max = result.exit.oom_killed && peak.0 >= auto.max.0 - auto.max.0 / 16;
        if has_reached_max || result.memory_limit >= auto.max {
            let limit = if auto.is_max_given {
                JOB_MAXIMUM
            } else {
                "what queue, quotas and nodes allow"
            };
            result.message = format!(
                "not retried: more memory would exceed {limit}, {}",
                auto.max
            );
            return None;
        }
        let wanted = if reruns + 1 < limits::MEMORY_RERUNS_MAX {
            auto.initial.max(Bytes::mebi(
                RERUN_FACTOR * result.memory_limit.max(peak).0.div_ceil(1 << 20),
            ))
        } else {
            auto.max
        };
        let needed = with_room_to_grow(result.memory_limit.max(peak));
        let wanted = self.within_reach(&job.owner, &job.spec, needed, wanted);
        self.grow_for_retry(job, task, result, wanted, Some(auto.max))
    }

    /// Gives up as much of the margin above `needed` as would keep a task from starting.
    pub(super) fn within_reach(
        &self,
        owner: &UserName,
        spec: &JobSpec,
        needed: Bytes,
        wanted: Bytes,
    ) -> Bytes {
        let sizes = || {
            self.nodes()
                .filter(|node| node.is_schedulable() && node.can_run(spec, &spec.least_resources()))
                .map(|node| node.capacity().memory)
        };
        let memory = if sizes().any(|size| size >= wanted) {
            wanted
        } else {
            sizes()
                .max()
                .filter(|largest| *largest >= needed)
                .unwrap_or(wanted)
        };
        match self.exceeds_alone(
            owner,
            spec,
            Resources {
                memory,
                ..spec.resources
            },
        ) {
            Some(_) => memory.min(needed),
            None => memory,
        }
    }

    /// `None` if a limit allows no more memory. `result` then names it.
    fn grow_for_retry(
        &self,
        job: &Job,
        task: &mut Task,
        result: &mut AttemptResult,
        wanted: Bytes,
        max: Option<Bytes>,
    ) -> Option<()> {
        match self.grown_memory(
            &job.owner,
            &job.spec,
            job.resources_of(Some(task)),
            wanted,
            max,
        ) {
            Ok(memory) => {
                task.grown_memory = Some(memory);
                Some(())
            }
            Err(limit) => {
                result.message = format!("not retried: more memory would exceed {limit}");
                None
            }
        }
    }

    /// True if a node has returned a task for a cause that costs no retry, and is no fault.
    pub(super) fn is_free_return(&self, job: &Job, task: &Task, cause: Option<NotStarted>) -> bool {
        matches!(cause, Some(NotStarted::LacksImage | NotStarted::Withheld))
            && task
                .attempt()
                .is_some_and(|attempt| attempt.started().is_none())
            && (!job.is_gang() || job.spec.requeue || self.is_before_barrier(job, cause))
    }

    /// True if the attempt has ended at a stage for which the other ranks still wait.
    fn is_before_barrier(&self, job: &Job, cause: Option<NotStarted>) -> bool {
        let mut attempts = job.tasks.values().filter_map(Task::attempt);
        self.has(since::BARRIERS)
            && matches!(
                cause,
                Some(NotStarted::PrologFailed | NotStarted::LacksImage | NotStarted::Withheld)
            )
            && attempts.all(|attempt| {
                // The barrier does not wait for a node that was down for a while.
                let has_passed = self.has(since::WHOLE_GANGS) && attempt.started().is_some();
                !has_passed && !self.is_down(attempt.node)
            })
    }

    /// Returns as much of `wanted` as a task of the job could ever be given.
    /// The error names the limit that allows no more than `current`.
    pub(super) fn grown_memory(
        &self,
        owner: &UserName,
        spec: &JobSpec,
        current: Resources,
        wanted: Bytes,
        max: Option<Bytes>,
    ) -> Result<Bytes, String> {
        let wanted = wanted.min(limits::MEMORY_MAX);
        let queue = self.queue(&spec.queue).and_then(|queue| queue.max_memory);
        let project = self.project(&spec.project).and_then(|p| p.quota.memory);
        let limits = [
            (max, JOB_MAXIMUM),
            (queue, "the limit of the queue"),
            (self.quota_of(owner).memory, "the quota of the user"),
            (project, "the quota of the project"),
            (self.node_limit(spec, wanted), "the largest node"),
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
        match self.exceeds_alone(owner, spec, grown) {
            Some((_, reason)) => Err(format!("a quota: {reason}")),
            None => Ok(memory),
        }
    }

    /// The most memory of the nodes that can run the job, if that is less than `wanted`. Nodes that
    /// are down or drained count, because they may return.
    pub(super) fn node_limit(&self, spec: &JobSpec, wanted: Bytes) -> Option<Bytes> {
        let mut largest = Bytes(0);
        let can_run = |node: &&Node| node.can_run(spec, &spec.least_resources());
        for node in self.nodes().filter(can_run) {
            largest = largest.max(node.capacity().memory);
            if largest >= wanted {
                return None;
            }
        }
        Some(largest)
    }
}

/// Slows down a task that is requeued in a tight loop. Results before version 3 do not count.
fn requeue_backoff(task: &Task, last: &AttemptResult) -> Millis {
    let newest_first = task.finished_attempts.iter().chain([last]).rev();
    let quick = newest_first.take_while(|result| {
        result.record.is_some()
            && result.outcome == Outcome::Requeued
            && result.elapsed() < limits::QUICK_REQUEUE_TIME
    });
    let excess = quick.skip(limits::QUICK_REQUEUES_MAX);
    excess.fold(Millis(0), |time, _| {
        time.plus(time)
            .clamp(limits::REQUEUE_BACKOFF, limits::QUICK_REQUEUE_BACKOFF_MAX)
    })
}

/// Says why a task ends as out of memory below the maximum of its job.
fn explain_no_rerun(job: &Job, result: &mut AttemptResult) {
    let auto = job.spec.auto_memory().filter(|auto| auto.no_rerun);
    if result.outcome == Outcome::OutOfMemory
        && auto.is_some_and(|auto| result.memory_limit < auto.max)
    {
        result.message = format!(
            "its memory could not grow beyond {}, and --no-requeue forbids a second start",
            result.memory_limit
        );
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

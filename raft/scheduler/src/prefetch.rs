//! Decides behind which attempts tasks are prefetched, and when their node must give them back.
//!
//! A chain keeps resources without a pass. So it is extended only while no other job could use
//! them, and a pass would give them to the same array under any order. Arrays of short tasks take
//! turns: each placement gets one chain, after which a pass decides again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use model::jobs::attempt::Attempt;

use model::jobs::Job;
use model::jobs::array::Array;
use model::jobs::prefetch::{CHAIN_TASKS_MAX, Prefetch, SHORT_TASK};
use model::jobs::task::Task;
use model::limits::PLAN_MAX;
use model::scheduling::policy::PolicyKind;
use model::{NodeId, State, Timestamp};

/// Maximum number of prefetched tasks of an array on a node.
const NODE_TASKS_MAX: usize = 1_024;
/// With more classes, looking for jobs that compete would slow every pass down.
const CLASSES_MAX: usize = 64;
/// Tasks are prefetched after this many short tasks of their array in a row.
const SHORT_RUN_MIN: u8 = 4;
/// Shorter chains would need a plan for each task.
const CHAIN_TASKS_MIN: usize = 4;

/// Returns [`model::command::CommitPlan::prefetches`]: fills the chains that are half empty.
pub fn plan(state: &State, now: Timestamp) -> Vec<Prefetch> {
    let mut prefetches = Vec::new();
    for job in state.first_jobs_of_classes().take(CLASSES_MAX) {
        let Some(array) = job.array.as_ref().filter(|_| has_short_tasks(job)) else {
            continue;
        };
        // Towards the end, each task goes to the first resources that are free, also those of
        // another array.
        for (node, mut tasks) in placed_tasks(job, now) {
            let ending = state
                .tasks_on(node)
                .filter(|(other, _)| other.id != job.id && has_short_tasks(other));
            let share =
                array.eligible.len() / (u64::from(job.placed_count.max(1)) + ending.count() as u64);
            let share = usize::try_from(share)
                .unwrap_or(usize::MAX)
                .min(CHAIN_TASKS_MAX);
            let length = share.min(NODE_TASKS_MAX / tasks.len());
            if length < CHAIN_TASKS_MIN || !may_continue(state, job, node, now) {
                continue;
            }
            if competitors(state, job, node).next().is_some() {
                tasks.retain(|task| {
                    task.attempt()
                        .is_some_and(|attempt| attempt.chain.is_none())
                });
            }
            if tasks
                .iter()
                .all(|task| task.prefetched().len() > length / 2)
            {
                continue;
            }
            // All chains of the node at once, so that it stores them with one sync.
            prefetches.extend(tasks.iter().filter_map(|task| {
                let count = u8::try_from(length.saturating_sub(task.prefetched().len())).ok()?;
                (count > 0).then_some(Prefetch {
                    node,
                    chain: task.chain()?,
                    count,
                })
            }));
        }
    }
    prefetches.truncate(PLAN_MAX);
    prefetches
}

/// The tasks that may be followed, by node. None while a retry needs resources.
fn placed_tasks(job: &Job, now: Timestamp) -> BTreeMap<NodeId, Vec<&Task>> {
    let mut by_node: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for task in job.tasks.values() {
        if task.not_before().is_some_and(|time| time <= now) {
            return BTreeMap::new();
        }
        if let Some(attempt) = task.attempt()
            && attempt.may_be_followed()
            && attempt.elapsed(now) <= SHORT_TASK
        {
            by_node.entry(attempt.node).or_default().push(task);
        }
    }
    by_node
}

/// False if the node must give back the prefetched tasks of a job.
pub(crate) fn may_continue(state: &State, job: &Job, node: NodeId, now: Timestamp) -> bool {
    let Some(node) = state.node(node) else {
        return false;
    };
    !matches!(state.policy().scheduler.kind, PolicyKind::Exec(_))
        && state.pending_classes().nth(CLASSES_MAX).is_none()
        && competitors(state, job, node.id)
            .all(|other| takes_turns(other) && other.spec.queue == job.spec.queue)
        && !state.tasks_on(node.id).any(|(_, task)| {
            task.attempt()
                .and_then(Attempt::suspension)
                .is_some_and(|suspension| suspension.cpu_released)
        })
        && state.may_prefetch(job, node, now)
}

/// The pending jobs that could use the node, or a quota of the job.
fn competitors<'a>(state: &'a State, job: &'a Job, node: NodeId) -> impl Iterator<Item = &'a Job> {
    let node = state.node(node);
    let has_project_quota = state
        .project(&job.spec.project)
        .is_some_and(|project| project.quota.applies_at_start());
    state.first_jobs_of_classes().filter(move |other| {
        other.id != job.id
            && (node.is_some_and(|node| node.can_run(&other.spec, &other.spec.resources))
                || other.owner == job.owner
                || has_project_quota && other.spec.project == job.spec.project)
    })
}

/// True for an array whose tasks are short, or may be. The policy can keep one waiting for long.
fn takes_turns(job: &Job) -> bool {
    let is_untried =
        |array: &Array| u64::from(array.short_tasks) + array.unfinished == job.spec.task_count();
    has_short_tasks(job) || !job.is_gang() && job.array.as_deref().is_some_and(is_untried)
}

fn has_short_tasks(job: &Job) -> bool {
    job.array
        .as_ref()
        .is_some_and(|array| array.short_tasks >= SHORT_RUN_MIN)
}

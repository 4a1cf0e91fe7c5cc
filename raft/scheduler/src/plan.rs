//! Plans which pending tasks start now, and on which nodes.
//!
//! Jobs are considered in the order of [`crate::priority`]. A job that cannot start is skipped, so
//! that smaller jobs behind it can start first. During a plan free resources only shrink and usage
//! only grows: what blocks one job blocks its whole equivalence class ([`model::class::JobClass`]),
//! which is then skipped. The length of the queue therefore needs no limit. A task whose memory has
//! grown requests more than its class, so if it cannot start, only that task is skipped.

use alloc::collections::BTreeSet;

use model::blocked::BlockedReason;
use model::command::{CommitPlan, Placement};
use model::policy::QuotaExceededAction;
use model::{State, TaskId, Timestamp, limits};

use crate::capacity::Capacity;
use crate::priority::PriorityQueue;
use crate::quota_tracker::QuotaTracker;

/// Places pending tasks, except those in backoff ([`crate::backoff::BackoffTracker::in_backoff`]).
/// `now` is the leader's wall clock, for begin times and for quotas over a window of days.
pub fn plan(state: &State, in_backoff: &BTreeSet<TaskId>, now: Timestamp) -> CommitPlan {
    let mut plan = CommitPlan {
        evaluate: state.jobs_to_evaluate(now).take(limits::PLAN_MAX).collect(),
        resume: state.tasks_to_resume(now).take(limits::PLAN_MAX).collect(),
        ..CommitPlan::default()
    };
    let mut capacity = Capacity::new(state);
    if capacity.is_full() {
        return plan;
    }
    let mut quotas = QuotaTracker::of(state, now);
    // Jobs over quota fail as soon as any node has free capacity, even if too little for them.
    let fail_over_quota = state.policy().jobs.on_quota_exceeded == QuotaExceededAction::Fail;
    let mut queue = PriorityQueue::new(state, |class| {
        fail_over_quota || capacity.may_fit(&class.spec, class.spec.resources)
    });
    'classes: while !capacity.is_full() && plan.placements.len() < limits::PLAN_MAX {
        let Some(candidate) = queue.pop() else { break };
        let Some(job) = state.job(candidate.job) else {
            continue;
        };
        let tasks = state
            .placeable_tasks(job)
            .filter(|task| !in_backoff.contains(task));
        let room = (job.placements_left() as usize).min(limits::PLAN_MAX - plan.placements.len());
        let end = plan.placements.len() + room;
        for task in tasks {
            if plan.placements.len() == end {
                break;
            }
            let requeued = job.tasks.get(&task.index);
            let resources = job.resources_of(requeued);
            let blocked = quotas.blocked_by(job, resources);
            if blocked.is_none()
                && let Some(node) = capacity.take(job, requeued)
            {
                plan.placements.push(Placement { task, node });
                quotas.add(job, resources);
            } else if resources == job.spec.resources {
                if fail_over_quota && matches!(blocked, Some(BlockedReason::Quota { .. })) {
                    let remaining = limits::PLAN_MAX - plan.over_quota.len();
                    plan.over_quota.extend(candidate.rest().take(remaining));
                }
                continue 'classes;
            }
        }
        queue.resume(&candidate);
    }
    plan
}

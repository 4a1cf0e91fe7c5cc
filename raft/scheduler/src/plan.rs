//! Plans which pending jobs start now, and on which nodes.
//!
//! Jobs are considered in the order of [`crate::priority`]. A job that cannot start is skipped, so
//! that smaller jobs behind it can start first. During a plan free resources only shrink and usage
//! only grows: what blocks one job blocks its whole equivalence class ([`model::class::JobClass`]),
//! which is then skipped. The length of the queue therefore needs no limit.

use alloc::collections::BTreeSet;

use model::blocked::BlockedReason;
use model::command::{CommitPlan, Placement};
use model::policy::QuotaExceededAction;
use model::{JobId, State, Timestamp, limits};

use crate::capacity::Capacity;
use crate::priority::PriorityQueue;
use crate::quota_tracker::QuotaTracker;

/// Places pending tasks, except those of jobs in backoff ([`crate::backoff::Backoff::in_backoff`]).
/// `now` is the leader's wall clock, for quotas over a window of days.
pub fn plan(state: &State, in_backoff: &BTreeSet<JobId>, now: Timestamp) -> CommitPlan {
    let mut plan = CommitPlan::default();
    let mut capacity = Capacity::new(state);
    if capacity.is_full() {
        return plan;
    }
    let mut quotas = QuotaTracker::of(state, now);
    // Jobs over quota fail as soon as any node has free capacity, even if too little for them.
    let fail_over_quota = state.policy().jobs.on_quota_exceeded == QuotaExceededAction::Fail;
    let mut queue = PriorityQueue::new(state, |class| {
        fail_over_quota || capacity.may_fit(&class.spec)
    });
    while !capacity.is_full() && plan.placements.len() < limits::PLAN_MAX {
        let Some(candidate) = queue.pop() else { break };
        let Some(job) = state.job(candidate.job) else {
            continue;
        };
        match quotas.blocked_by(job) {
            Some(BlockedReason::Quota { .. }) if fail_over_quota => {
                let remaining = limits::PLAN_MAX - plan.over_quota.len();
                plan.over_quota.extend(candidate.rest().take(remaining));
                continue;
            }
            Some(_) => continue,
            None => {}
        }
        if !in_backoff.contains(&job.id) {
            let Some(node) = capacity.take(job) else {
                continue;
            };
            let task = job.task_id();
            plan.placements.push(Placement { task, node });
            quotas.add(job);
        }
        queue.resume(&candidate);
    }
    plan
}

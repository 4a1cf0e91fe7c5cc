//! Reason codes of pending jobs.

use api_types::job::ReasonCode;
use model::State;
use model::blocked::BlockedReason;
use model::job::Job;
use scheduler::pending_reason::PendingReason;

/// The reason code for a pending reason.
pub(super) fn code(state: &State, job: &Job, reason: &PendingReason) -> ReasonCode {
    match reason {
        PendingReason::Held(_) => ReasonCode::Held,
        PendingReason::Dependency(_) => ReasonCode::Dependency,
        PendingReason::BeginTime(_) => ReasonCode::BeginTime,
        PendingReason::ArrayLimit(_) => ReasonCode::ArrayLimit,
        PendingReason::Backoff { .. } => ReasonCode::Backoff,
        PendingReason::Blocked(blocked) => blocked_code(blocked),
        PendingReason::NodesUnavailable { .. } => ReasonCode::NodesUnavailable,
        PendingReason::WrongRuntime { .. } | PendingReason::Unsatisfiable { .. } => {
            if any_node_is_large_enough(state, job) {
                ReasonCode::NodesUnavailable
            } else {
                ReasonCode::Unsatisfiable
            }
        }
        PendingReason::Resources { .. } => ReasonCode::Resources,
        PendingReason::Priority => ReasonCode::Priority,
    }
}

fn blocked_code(blocked: &BlockedReason) -> ReasonCode {
    match blocked {
        BlockedReason::QueueStopped(_) => ReasonCode::QueueStopped,
        BlockedReason::Denied(_) => ReasonCode::Denied,
        // The job alone exceeds the limit, whatever else runs.
        blocked if blocked.is_unsatisfiable() => ReasonCode::Unsatisfiable,
        BlockedReason::TimeLimitRequired(_)
        | BlockedReason::QueueRunning { .. }
        | BlockedReason::Quota { .. } => ReasonCode::Quota,
    }
}

/// True if any node could run the job, including nodes that are down or drained.
fn any_node_is_large_enough(state: &State, job: &Job) -> bool {
    state
        .nodes()
        .any(|node| node.supports(&job.spec) && node.capacity().fits(&job.spec.resources))
}

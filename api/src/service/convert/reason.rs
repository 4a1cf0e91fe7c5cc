//! Reason codes of pending jobs.

use api_types::jobs::ReasonCode;
use model::jobs::Job;
use model::scheduling::blocked::BlockedReason;
use model::{Resources, State};
use scheduler::pending_reason::PendingReason;

/// The reason code for a pending reason.
pub(super) fn code(state: &State, job: &Job, reason: &PendingReason) -> ReasonCode {
    match reason {
        PendingReason::Held(_) | PendingReason::Suspended => ReasonCode::Held,
        PendingReason::Dependency(_) => ReasonCode::Dependency,
        PendingReason::BeginTime(_) => ReasonCode::BeginTime,
        PendingReason::ArrayLimit(_) => ReasonCode::ArrayLimit,
        PendingReason::Backoff { .. }
        | PendingReason::TooManyRequeued
        | PendingReason::GangRestart => ReasonCode::Backoff,
        PendingReason::Blocked(blocked) => blocked_code(blocked),
        PendingReason::NodesUnavailable { .. } => ReasonCode::NodesUnavailable,
        PendingReason::WrongRuntime { .. }
        | PendingReason::MissingLabel(_)
        | PendingReason::MissingGpus { .. }
        | PendingReason::TooFewNodes { .. } => no_node_code(state, job, &job.spec.resources),
        PendingReason::Unsatisfiable { requested, .. } => no_node_code(state, job, requested),
        PendingReason::NodesTooLarge(true) => ReasonCode::Unsatisfiable,
        PendingReason::NodesTooLarge(false) => ReasonCode::Quota,
        PendingReason::Reservation(_) => ReasonCode::Reservation,
        PendingReason::Resources(_) | PendingReason::Preempting(_) => ReasonCode::Resources,
        PendingReason::Priority => ReasonCode::Priority,
    }
}

fn blocked_code(blocked: &BlockedReason) -> ReasonCode {
    match blocked {
        BlockedReason::QueueStopped(_) => ReasonCode::QueueStopped,
        BlockedReason::Denied(_) => ReasonCode::Denied,
        // The job alone exceeds the limit, whatever else runs.
        blocked if blocked.is_unsatisfiable() => ReasonCode::Unsatisfiable,
        BlockedReason::License { .. } => ReasonCode::Licenses,
        BlockedReason::TimeLimitRequired(_)
        | BlockedReason::QueueRunning { .. }
        | BlockedReason::Quota { .. } => ReasonCode::Quota,
    }
}

/// The code for a request that too few ready nodes can run. It depends on the other nodes.
fn no_node_code(state: &State, job: &Job, requested: &Resources) -> ReasonCode {
    let nodes = state
        .nodes()
        .filter(|node| node.can_run(&job.spec, requested));
    let needed = job.spec.width() as usize;
    match nodes.take(needed).count() == needed {
        true => ReasonCode::NodesUnavailable,
        false => ReasonCode::Unsatisfiable,
    }
}

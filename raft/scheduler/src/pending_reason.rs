//! Explains why a job is pending, with the same comparisons as the plan.

use core::fmt;

use model::blocked::BlockedReason;
use model::job::{Job, TaskState};
use model::unit::Timestamp;
use model::{Resources, State};

use crate::quota_tracker::QuotaTracker;

/// Why a job is pending.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PendingReason {
    /// Its node failed, and the requeue backoff has not passed yet.
    Backoff {
        /// When it may be placed.
        at: Timestamp,
    },
    /// Blocked by a quota, its queue or a permission.
    Blocked(BlockedReason),
    /// No node is schedulable.
    NodesUnavailable {
        /// Number of nodes that run jobs when they are ready and not drained.
        total: usize,
    },
    /// It has an image but no schedulable node runs containers, or the other way round.
    WrongRuntime {
        /// True if the job has an image.
        image: bool,
    },
    /// It requests more than any schedulable node has.
    Unsatisfiable {
        /// The requested resources.
        requested: Resources,
        /// The maximum CPU and the maximum memory of these nodes, which may be different nodes.
        largest: Resources,
    },
    /// All nodes that are large enough are busy.
    Resources {
        /// The requested resources.
        requested: Resources,
        /// Number of nodes that are large enough.
        large_enough: usize,
    },
    /// It fits on a node now and is placed when it is its turn.
    Priority,
}

/// Explains why a job is pending; `None` if it is not.
pub fn explain(state: &State, job: &Job, now: Timestamp) -> Option<PendingReason> {
    let TaskState::Pending { since, not_before } = job.task else {
        return None;
    };
    let requested = job.spec.resources;
    if not_before > now && not_before > since {
        return Some(PendingReason::Backoff { at: not_before });
    }
    if let Some(reason) = QuotaTracker::of(state, now).blocked_by(job) {
        return Some(PendingReason::Blocked(reason));
    }
    let schedulable = || state.nodes().filter(|node| node.is_schedulable());
    if schedulable().next().is_none() {
        let total = state
            .nodes()
            .filter(|node| node.info.capacity.is_some())
            .count();
        return Some(PendingReason::NodesUnavailable { total });
    }
    let (mut largest, mut large_enough, mut fits_now) = (Resources::default(), 0, false);
    let mut supported = schedulable()
        .filter(|node| node.supports(&job.spec))
        .peekable();
    if supported.peek().is_none() {
        let image = !job.spec.image.is_empty();
        return Some(PendingReason::WrongRuntime { image });
    }
    for node in supported {
        let capacity = node.capacity();
        largest.cpu = largest.cpu.max(capacity.cpu);
        largest.memory = largest.memory.max(capacity.memory);
        large_enough += usize::from(capacity.fits(&requested));
        fits_now |= state.available(node).fits(&requested);
    }
    Some(match (large_enough, fits_now) {
        (0, _) => PendingReason::Unsatisfiable { requested, largest },
        (_, false) => PendingReason::Resources {
            requested,
            large_enough,
        },
        (_, true) => PendingReason::Priority,
    })
}

impl fmt::Display for PendingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PendingReason::Backoff { .. } => write!(f, "node failure, retrying shortly"),
            PendingReason::Blocked(reason) => reason.fmt(f),
            PendingReason::NodesUnavailable { total: 0 } => write!(f, "no node runs jobs"),
            PendingReason::NodesUnavailable { total } => {
                write!(f, "none of {total} nodes is available")
            }
            PendingReason::WrongRuntime { image: true } => {
                write!(f, "has an image, but no ready node runs containers")
            }
            PendingReason::WrongRuntime { image: false } => {
                write!(f, "has no image, but all ready nodes require one")
            }
            PendingReason::Unsatisfiable { requested, largest } if largest.fits(requested) => {
                write!(f, "requests {requested}; no ready node has both")
            }
            PendingReason::Unsatisfiable { requested, largest } => {
                write!(
                    f,
                    "requests {requested}; ready nodes have at most {largest}"
                )
            }
            PendingReason::Resources {
                requested,
                large_enough: 1,
            } => {
                write!(
                    f,
                    "waiting for {requested} on the only node that is large enough"
                )
            }
            PendingReason::Resources {
                requested,
                large_enough,
            } => {
                write!(f, "waiting for {requested} on one of {large_enough} nodes")
            }
            PendingReason::Priority => write!(f, "about to be placed"),
        }
    }
}

//! Explains why a job is pending, with the same comparisons as the plan.

use alloc::string::String;
use core::fmt;

use model::account::UserName;
use model::attempt::Outcome;
use model::blocked::BlockedReason;
use model::dependency::{After, Condition, Parent};
use model::job::Job;
use model::limits::REQUEUED_TASKS_MAX;
use model::state::DependencyStatus;
use model::task::{Task, TaskState};
use model::unit::{Millis, Timestamp};
use model::{Resources, State};

use crate::quota_tracker::QuotaTracker;

/// Why a job is pending.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PendingReason {
    /// This user holds it.
    Held(UserName),
    /// Its array is suspended.
    Suspended,
    /// This condition of its dependency is not satisfied yet.
    Dependency(Condition),
    /// It may start after this time.
    BeginTime(Millis),
    /// Its array runs at most this many tasks at once.
    ArrayLimit(u32),
    /// Its last attempt failed, and the backoff has not passed yet.
    Backoff {
        /// The outcome of that attempt.
        outcome: Outcome,
        /// The rest of the backoff.
        left: Millis,
    },
    /// Its array starts no new tasks while [`REQUEUED_TASKS_MAX`] are requeued.
    TooManyRequeued,
    /// Blocked by a quota, its queue, a license or a permission.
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
    /// No schedulable node has this many GPUs of the model.
    MissingGpus {
        /// The requested number.
        count: u32,
        /// The requested model; empty: any.
        model: String,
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

/// Explains why a task is pending, or without an index the next task of a job; `None` if it is not.
pub fn explain(
    state: &State,
    job: &Job,
    index: Option<u32>,
    now: Timestamp,
) -> Option<PendingReason> {
    // A requeued task has reasons of its own, so it represents an array only if no other can.
    let index = index.or_else(|| job.eligible().next());
    let index = index.or_else(|| Some(state.placeable_tasks(job).next()?.index));
    let task = index.and_then(|index| job.tasks.get(&index));
    if job.pending_count() == 0 || task.and_then(Task::attempt).is_some() {
        return None;
    }
    if let Some(user) = job.held_by.as_deref() {
        return Some(PendingReason::Held(user.clone()));
    }
    if job.suspended_by().is_some() {
        return Some(PendingReason::Suspended);
    }
    if index.is_none_or(|index| job.is_waiting(index)) {
        return Some(explain_wait(state, job, now));
    }
    if let Some(TaskState::Requeued { since, not_before }) = task.map(|task| &task.state)
        && *not_before > now.max(*since)
    {
        return Some(PendingReason::Backoff {
            outcome: task?.finished_attempts.last()?.outcome,
            left: not_before.since(now.max(*since)),
        });
    }
    if task.is_none() && job.has_too_many_requeued() {
        return Some(PendingReason::TooManyRequeued);
    }
    if job.placements_left() == 0 {
        return Some(PendingReason::ArrayLimit(
            job.array.as_ref()?.max_running?.get(),
        ));
    }
    Some(explain_request(state, job, job.resources_of(task), now))
}

fn explain_wait(state: &State, job: &Job, now: Timestamp) -> PendingReason {
    let until = match state.dependency_status(job) {
        DependencyStatus::Satisfied(from) => from.max(job.spec.begin_at.unwrap_or(from)),
        DependencyStatus::Undecided(condition) | DependencyStatus::Failed(condition) => {
            return PendingReason::Dependency(condition);
        }
    };
    let mut parents = job.spec.parents();
    match parents.find(|(id, after)| *after == After::Corresponding && state.job(*id).is_some()) {
        _ if until > now => PendingReason::BeginTime(until.since(now)),
        Some((id, after)) => PendingReason::Dependency(Condition::After(Parent::Job(id), after)),
        None => PendingReason::Priority,
    }
}

/// Explains what keeps every task of the job's class pending that requests these resources.
fn explain_request(
    state: &State,
    job: &Job,
    requested: Resources,
    now: Timestamp,
) -> PendingReason {
    if let Some(reason) = QuotaTracker::of(state, now).blocked_by(job, requested) {
        return PendingReason::Blocked(reason);
    }
    let schedulable = || state.nodes().filter(|node| node.is_schedulable());
    if schedulable().next().is_none() {
        let total = state
            .nodes()
            .filter(|node| node.info.capacity.is_some())
            .count();
        return PendingReason::NodesUnavailable { total };
    }
    let (mut largest, mut large_enough, mut fits_now) = (Resources::default(), 0, false);
    let mut supported = schedulable()
        .filter(|node| node.supports(&job.spec))
        .peekable();
    if supported.peek().is_none() {
        let image = !job.spec.image.is_empty();
        return PendingReason::WrongRuntime { image };
    }
    let mut supported = supported
        .filter(|node| node.has_gpus_for(&job.spec))
        .peekable();
    if supported.peek().is_none() {
        let (count, model) = (requested.gpus, job.spec.gpu_model.clone());
        return PendingReason::MissingGpus { count, model };
    }
    largest.gpus = requested.gpus;
    for node in supported {
        let capacity = node.capacity();
        largest.cpu = largest.cpu.max(capacity.cpu);
        largest.memory = largest.memory.max(capacity.memory);
        large_enough += usize::from(capacity.fits(&requested));
        fits_now |=
            state.available(node).fits(&requested) && state.select_gpus(node, &job.spec).is_some();
    }
    match (large_enough, fits_now) {
        (0, _) => PendingReason::Unsatisfiable { requested, largest },
        (_, false) => PendingReason::Resources {
            requested,
            large_enough,
        },
        (_, true) => PendingReason::Priority,
    }
}

impl fmt::Display for PendingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PendingReason::Held(user) => write!(f, "held by {user}"),
            PendingReason::Suspended => write!(f, "the array is suspended"),
            PendingReason::Dependency(condition) => write!(f, "waiting for {condition}"),
            PendingReason::BeginTime(left) => match left.0.div_ceil(60_000) {
                minutes @ ..120 => write!(f, "may begin within {minutes} min"),
                minutes => write!(f, "may begin within {} h", minutes.div_ceil(60)),
            },
            PendingReason::ArrayLimit(limit) => write!(f, "the array runs at most {limit} at once"),
            PendingReason::Backoff { outcome, left } => {
                let (outcome, seconds) = (outcome.as_str(), left.0.div_ceil(1_000));
                write!(f, "last attempt: {outcome}; retrying in {seconds} s")
            }
            PendingReason::TooManyRequeued => {
                write!(
                    f,
                    "{REQUEUED_TASKS_MAX} tasks of the array wait for a retry"
                )
            }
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
            PendingReason::MissingGpus { count, model } => {
                let colon = if model.is_empty() { "" } else { ":" };
                write!(
                    f,
                    "requests {count} gpu{colon}{model}; no ready node has that"
                )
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

//! The reasons why a job is pending, as far as they are known without a pass. Lists show the first
//! one; [`crate::why`] reports all.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use model::Bytes;
use model::nodes::named::NamedResources;

use model::jobs::Job;
use model::jobs::attempt::Outcome;
use model::jobs::dependency::{After, Condition, Parent};
use model::jobs::query::ActiveState;
use model::jobs::spec::JobSpec;
use model::jobs::task::{Task, TaskState};
use model::limits::REQUEUED_TASKS_MAX;
use model::nodes::{Mismatch, Node};
use model::scheduling::blocked::BlockedReason;
use model::state::DependencyStatus;
use model::unit::{Millis, Timestamp};
use model::users::UserName;
use model::{Resources, State};

use crate::quota_tracker::QuotaTracker;
use crate::request::Request;

/// Conditions of a dependency among the reasons of one job.
const NAMED_CONDITIONS_MAX: usize = 20;
/// Entries of [`BusyNodes::withheld`].
const NAMED_WITHHELD_MAX: usize = 3;

const NODES_TOO_LARGE: &str = "a whole node would exceed a quota or a limit of the queue";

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
    /// Its gang starts again once its other tasks have stopped.
    GangRestart,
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
    /// No schedulable node matches this required selector together with the others.
    MissingLabel(String),
    /// Its lists of nodes allow no schedulable node.
    NoListedNode,
    /// No schedulable node can get the image that it has pinned.
    MissingImage,
    /// No schedulable node can use one of its volumes, for this reason.
    MissingVolume(String),
    /// No schedulable node has enough of the named resource.
    MissingResource(String),
    /// No schedulable node has this many GPUs of the model.
    MissingGpus {
        /// The requested number.
        count: u32,
        /// The requested model; empty: any.
        model: String,
        /// The requested memory of each.
        memory: Bytes,
    },
    /// It requests more than any schedulable node has.
    Unsatisfiable {
        /// The requested resources.
        requested: Resources,
        /// The maximum CPU and the maximum memory of these nodes, which may be different nodes.
        largest: Resources,
    },
    /// Fewer schedulable nodes can run it than its gang needs.
    TooFewNodes {
        /// The size of the gang.
        needed: usize,
        /// Number of nodes that can run it.
        found: usize,
    },
    /// It is exclusive, and its queue or a quota allows too few of the nodes as a whole. With
    /// `true`, that holds even if nothing else runs.
    NodesTooLarge(bool),
    /// It would run into the reservation with this name, on the nodes that are large enough.
    Reservation(String),
    /// Too many of the nodes that are large enough are busy.
    Resources(BusyNodes),
    /// It starts once attempts have stopped, of which it has yet to preempt this many.
    Preempting(usize),
    /// Its node has it already.
    Prefetched,
    /// It fits now, and is placed unless jobs with a higher priority need the resources.
    Priority,
}

/// See [`PendingReason::Resources`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BusyNodes {
    /// The resources on each node; `None`: all of them.
    pub requested: Option<Resources>,
    /// The named resources on each node.
    pub named: NamedResources,
    /// Number of nodes that the job needs.
    pub needed: usize,
    /// Number of nodes that are large enough.
    pub large_enough: usize,
    /// The first things that these nodes withhold from the job, for people.
    pub withheld: Vec<String>,
}

/// Explains why a task is pending, or without an index the next task of a job; `None` if it is not.
pub fn explain(
    state: &State,
    job: &Job,
    index: Option<u32>,
    now: Timestamp,
) -> Option<PendingReason> {
    let index = pending_index(state, job, index)?;
    if job.is_prefetched(index) {
        return Some(PendingReason::Prefetched);
    }
    let request = Request::new(job, index);
    let own = own_reasons(state, job, index, now).into_iter().next();
    let reason = own.or_else(|| quota_reasons(state, &request, now).next());
    Some(reason.unwrap_or_else(|| node_reason(state, &request, now)))
}

/// The given task if it is pending, or without an index the task that stands for the job.
pub(crate) fn pending_index(state: &State, job: &Job, index: Option<u32>) -> Option<u32> {
    // A requeued task has reasons of its own, so it represents an array only if no other can.
    let index = index.or_else(|| job.eligible().next());
    let index = index.or_else(|| Some(state.placeable_tasks(job).next()?.index));
    let index = index.or_else(|| {
        let prefetched = &job.array.as_ref()?.prefetched;
        let unknown = prefetched.subset(BTreeSet::from_iter(state.unknown_prefetched(job)));
        prefetched.difference(&unknown).iter().next()
    });
    let first_waiting = || job.array.as_ref()?.waiting.iter().next();
    let index = index.or_else(first_waiting).unwrap_or_default();
    let is_pending = matches!(
        state.task_state(job, index),
        ActiveState::Pending | ActiveState::Held
    );
    (is_pending && job.is_unfinished(index)).then_some(index)
}

/// What keeps a task out of the queue.
pub(crate) fn own_reasons(
    state: &State,
    job: &Job,
    index: u32,
    now: Timestamp,
) -> Vec<PendingReason> {
    let (mut reasons, task) = (Vec::new(), job.tasks.get(&index));
    reasons.extend(job.held_by.as_deref().cloned().map(PendingReason::Held));
    reasons.extend(job.suspended_by().map(|_| PendingReason::Suspended));
    if job.is_waiting(index) {
        reasons.extend(wait_reasons(state, job, now));
    }
    let backoffs = match job.is_gang() {
        true => job.tasks.values().find_map(|task| backoff(task, now)),
        false => task.and_then(|task| backoff(task, now)),
    };
    reasons.extend(backoffs);
    if job.is_gang() && job.placed_count > 0 {
        reasons.push(PendingReason::GangRestart);
    }
    if task.is_none() && job.has_too_many_requeued() {
        reasons.push(PendingReason::TooManyRequeued);
    }
    let limit = job.array.as_ref().and_then(|array| array.max_running);
    let limit = limit.filter(|limit| job.placed_count >= limit.get());
    reasons.extend(limit.map(|limit| PendingReason::ArrayLimit(limit.get())));
    reasons
}

fn backoff(task: &Task, now: Timestamp) -> Option<PendingReason> {
    let TaskState::Requeued { since, not_before } = task.state else {
        return None;
    };
    let outcome = task.finished_attempts.last()?.outcome;
    let left = not_before.since(now.max(since));
    (left > Millis(0)).then_some(PendingReason::Backoff { outcome, left })
}

fn wait_reasons(state: &State, job: &Job, now: Timestamp) -> impl Iterator<Item = PendingReason> {
    let mut parents = job.spec.parents();
    let corresponding =
        parents.find(|(id, after)| *after == After::Corresponding && state.job(*id).is_some());
    let mut parts = job.spec.attachments().lineage().parts(job.id);
    let part = parts.find(|(id, _)| state.job(*id).is_some());
    let corresponding = corresponding.or(part.map(|(id, _)| (id, After::Any)));
    let corresponding = corresponding.map(|(id, after)| Condition::After(Parent::Job(id), after));
    let (condition, from) = match state.dependency_status(job) {
        DependencyStatus::Satisfied(from) => (corresponding, Some(from)),
        DependencyStatus::Undecided(condition) | DependencyStatus::Failed(condition) => {
            (Some(condition), None)
        }
    };
    let until = from.max(job.spec.begin_at).filter(|until| *until > now);
    let begin_time = until.map(|until| PendingReason::BeginTime(until.since(now)));
    let required = job.spec.dependency.iter().filter(|it| !it.any);
    let others = required.flat_map(|it| it.conditions.iter().copied());
    let others = others.filter(move |other| {
        let status = state.condition_status(job, *other);
        Some(*other) != condition && !matches!(status, DependencyStatus::Satisfied(_))
    });
    let conditions = condition
        .into_iter()
        .chain(others)
        .take(NAMED_CONDITIONS_MAX);
    conditions.map(PendingReason::Dependency).chain(begin_time)
}

/// The quotas, limits, licenses and permissions that block a task.
pub(crate) fn quota_reasons(
    state: &State,
    request: &Request<'_>,
    now: Timestamp,
) -> impl Iterator<Item = PendingReason> {
    let reasons = QuotaTracker::of(state, now).blocked_by(request.job, request.resources);
    reasons.into_iter().map(PendingReason::Blocked)
}

/// Why the nodes have no room for a task: the check at which too few of them are left.
pub(crate) fn node_reason(state: &State, request: &Request<'_>, now: Timestamp) -> PendingReason {
    let (job, requested, needed) = (request.job, request.resources, request.width());
    let schedulable = state.nodes().filter(|node| node.is_schedulable());
    let mut nodes: Vec<&Node> =
        (schedulable.filter(|it| it.mismatch(&job.spec, &requested).is_none())).collect();
    let large_enough = nodes.len();
    if large_enough == 0 {
        return mismatch_reason(state, request);
    } else if large_enough < needed {
        return PendingReason::TooFewNodes {
            needed,
            found: large_enough,
        };
    }
    let is_exclusive = job.spec.placement().exclusive;
    let size = |node: &Node| node.charged(&job.spec, &requested).unwrap_or(requested);
    let mut quotas = QuotaTracker::of(state, now);
    if is_exclusive && quotas.blocked_by(job, requested).is_empty() {
        nodes.retain(|node| quotas.ever_allows_whole_node(job, size(node)));
        let is_permanent = nodes.len() < needed;
        nodes.retain(|node| quotas.allows_whole_node(job, size(node)));
        if nodes.len() < needed {
            return PendingReason::NodesTooLarge(is_permanent);
        }
    }
    if job.spec.gpu_share().is_some()
        && quotas.blocked_by(job, requested).is_empty()
        && let Some(least) = nodes
            .iter()
            .map(|node| size(node))
            .min_by_key(|size| size.gpu_parts)
        && let Some(blocked) = quotas.blocked_by(job, least).into_iter().next()
    {
        return PendingReason::Blocked(blocked);
    }
    let (period, mut reservation) = ((now, request.latest_end(now)), None);
    nodes.retain(|node| {
        let against = state.reservations_against(job, node.id, period);
        let first = against.min_by_key(|it| it.starts_at);
        reservation = reservation.or(first);
        first.is_none()
    });
    if let Some(reservation) = reservation.filter(|_| nodes.len() < needed) {
        return PendingReason::Reservation(reservation.name.clone());
    }
    let has_room = |node: &&Node| {
        state.available(node).fits(&size(node))
            && state.select_gpus(node, &job.spec, None).is_some()
            && state.busy_resource(node, &job.spec).is_none()
    };
    match nodes.iter().copied().filter(has_room).nth(needed - 1) {
        Some(_) => PendingReason::Priority,
        None => PendingReason::Resources(BusyNodes {
            requested: (!is_exclusive).then_some(requested),
            named: job.spec.placement().resources.clone(),
            needed,
            large_enough,
            withheld: nodes
                .iter()
                .flat_map(|node| withheld(node, &job.spec))
                .take(NAMED_WITHHELD_MAX)
                .collect(),
        }),
    }
}

fn withheld(node: &Node, spec: &JobSpec) -> impl Iterator<Item = String> {
    let (name, taken) = (&node.name, &node.availability.withheld);
    let accepted = node
        .gpus()
        .filter(|gpu| spec.gpu_count() > 0 && spec.gpu_filter().accepts(gpu));
    let gpus = accepted.filter_map(move |gpu| {
        Some(format!(
            "GPU {} of {name} is {}",
            gpu.id,
            node.gpu_condition(&gpu.id)?.0.as_str()
        ))
    });
    gpus.chain((taken.cpu.0 > 0).then(|| format!("{} cpu of {name} used outside", taken.cpu)))
        .chain((taken.memory.0 > 0).then(|| format!("{} of {name} used outside", taken.memory)))
}

/// Why no schedulable node can run a task: the mismatch of the nodes that come closest.
fn mismatch_reason(state: &State, request: &Request<'_>) -> PendingReason {
    let (spec, requested) = (&request.job.spec, request.resources);
    let (mut closest, mut largest) = (None, Resources::default());
    for node in state.nodes().filter(|node| node.is_schedulable()) {
        let mismatch = node.mismatch(spec, &requested);
        if mismatch == Some(Mismatch::Size) {
            largest = largest.max(&node.capacity());
        }
        closest = closest.max(mismatch);
    }
    largest.gpus = requested.gpus;
    largest.scratch = largest.scratch.min(requested.scratch);
    match closest {
        None => {
            let nodes = state.nodes().filter(|node| node.info.capacity.is_some());
            PendingReason::NodesUnavailable {
                total: nodes.count(),
            }
        }
        Some(Mismatch::Runtime) => PendingReason::WrongRuntime {
            image: !spec.image.is_empty(),
        },
        Some(Mismatch::Label(selector)) => PendingReason::MissingLabel(selector.to_string()),
        Some(Mismatch::Image) => PendingReason::MissingImage,
        Some(Mismatch::Volume(lack, name)) => PendingReason::MissingVolume(lack.describe(name)),
        Some(Mismatch::Name) => PendingReason::NoListedNode,
        Some(Mismatch::Resource(name)) => PendingReason::MissingResource(name.into()),
        Some(Mismatch::Gpus) => PendingReason::MissingGpus {
            count: spec.gpu_count(),
            model: spec.gpu_model.clone(),
            memory: spec.gpu_filter().memory,
        },
        Some(Mismatch::Size) => PendingReason::Unsatisfiable { requested, largest },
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
                let count = REQUEUED_TASKS_MAX;
                write!(f, "{count} tasks of the array wait for a retry")
            }
            PendingReason::GangRestart => f.write_str("waiting for the rest of its gang to stop"),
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
            PendingReason::MissingLabel(selector) => {
                write!(f, "no ready node matches the constraint {selector}")
            }
            PendingReason::MissingImage => {
                f.write_str("no ready node can get the image that it has pinned")
            }
            PendingReason::MissingVolume(why) => write!(f, "no ready node can run it: {why}"),
            PendingReason::NoListedNode => {
                f.write_str("its lists of nodes leave no node that is ready")
            }
            PendingReason::MissingResource(name) => {
                write!(f, "no ready node has enough of the resource {name}")
            }
            PendingReason::MissingGpus {
                count,
                model,
                memory,
            } => {
                let colon = if model.is_empty() { "" } else { ":" };
                write!(f, "requests {count} gpu{colon}{model}")?;
                if memory.0 > 0 {
                    write!(f, " with {memory}")?;
                }
                f.write_str("; no ready node has that")
            }
            PendingReason::Unsatisfiable { requested, largest } => {
                write!(f, "requests {requested}; ")?;
                if requested.scratch.0 > 0 && largest.scratch.0 == 0 {
                    return f.write_str("no ready node offers scratch space");
                }
                match largest.fits(requested) {
                    true => f.write_str("no ready node has both"),
                    false => write!(f, "ready nodes have at most {largest}"),
                }
            }
            PendingReason::TooFewNodes { needed, found } => {
                write!(f, "requests {needed} nodes; ")?;
                write!(f, "ready nodes that can run it: {found}")
            }
            PendingReason::NodesTooLarge(_) => f.write_str(NODES_TOO_LARGE),
            PendingReason::Reservation(name) => write!(f, "would run into reservation {name}"),
            PendingReason::Resources(busy) => busy.fmt(f),
            PendingReason::Preempting(0) => f.write_str("waiting for attempts to stop"),
            PendingReason::Preempting(count) => write!(f, "attempts to preempt first: {count}"),
            PendingReason::Prefetched => {
                f.write_str("on a node, behind other tasks of its array; it may have started")
            }
            PendingReason::Priority => f.write_str("waiting for its turn"),
        }
    }
}

impl fmt::Display for BusyNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.requested {
            Some(requested) => {
                write!(f, "waiting for {requested}")?;
                for (name, count) in &self.named {
                    write!(f, ", {count} {name}")?;
                }
                f.write_str(" on ")?;
            }
            None => f.write_str("waiting for exclusive use of ")?,
        }
        match (self.needed, self.large_enough) {
            (1, 1) => f.write_str("the only node that is large enough"),
            (1, count) => write!(f, "one of {count} nodes"),
            (needed, count) => write!(f, "{needed} of {count} nodes"),
        }?;
        self.withheld
            .iter()
            .try_for_each(|text| write!(f, "; {text}"))
    }
}

//! Explains why a job is pending: runs a pass up to the job, and reports the checks that fail.

mod suggestion;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cmp::Reverse;

use model::jobs::Job;
use model::{State, TaskId, Timestamp};

use crate::pass::Pass;
use crate::pending_reason::{self, PendingReason};
use crate::request::Request;
use crate::{Scheduler, backoff, position};

pub use suggestion::{Change, Suggestion};

/// Why a task is pending. For its start, see [`crate::estimate::start`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    /// The task. For a whole job, it is the next one to start.
    pub task: TaskId,
    /// Everything that blocks it. It starts when all of these are gone, and not before. At most one
    /// is about nodes, and `nodes` has its details.
    pub blockers: Vec<PendingReason>,
    /// The nodes that run jobs, counted by what keeps the task from them; largest count first.
    pub nodes: Vec<NodeCount>,
    /// Its place among the jobs that only wait for nodes or quotas, from 1; `None` if it is not one
    /// of them.
    pub position: Option<u64>,
    /// The smallest change that would start it sooner.
    pub suggestion: Option<Suggestion>,
}

/// Nodes with the same obstacle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeCount {
    /// `free`, `busy`, `planned`, `reserved`, `too_small`, `too_large`, `label`, `runtime`,
    /// `drained` or `unavailable`.
    pub code: &'static str,
    /// The obstacle for people, to follow the count: `3 nodes: drained`.
    pub message: String,
    /// Number of nodes.
    pub count: usize,
}

/// Explains why a task is pending, or without an index the next task of a job; `None` if it is not.
/// Takes about as long as the first plan of a new leader, or twice that with a suggestion.
pub fn explain(
    state: &State,
    job: &Job,
    index: Option<u32>,
    now: Timestamp,
) -> Option<Explanation> {
    let in_backoff = backoff::by_wall_clock(state, now);
    let mut placeable = state.placeable_tasks(job);
    let next = || Some(placeable.find(|task| !in_backoff.contains(task))?.index);
    let index = pending_reason::pending_index(state, job, index.or_else(next))?;
    let request = Request::new(job, if job.is_gang() { 0 } else { index });
    // It competes for nothing, so the queue and the nodes say nothing about it.
    if job.is_prefetched(index) {
        return Some(Explanation {
            task: job.id.task_at(index),
            blockers: Vec::from([PendingReason::Prefetched]),
            nodes: Vec::new(),
            position: None,
            suggestion: None,
        });
    }
    let mut blockers = pending_reason::own_reasons(state, job, index, now);
    let is_queued = blockers.is_empty();
    blockers.extend(pending_reason::quota_reasons(state, &request, now));

    let mut scheduler = Scheduler::default();
    let mut pass = scheduler.pass(state, &in_backoff, now, None);
    let ahead = is_queued.then(|| position::ahead_of(state, &pass.ranking, job, index));
    let classes = pass.classes();
    let is_promoted = classes
        .iter()
        .any(|it| it.is_promoted && it.job.id == job.id);
    pass.run_until(classes, &request, is_promoted);

    let nodes = count_nodes(&mut pass, &request);
    let free = nodes.iter().find(|nodes| nodes.code == FREE);
    if free.is_none_or(|free| free.count < request.width()) {
        let victims = blockers.is_empty().then(|| pass.count_victims(&request));
        blockers.push(match victims.flatten() {
            Some(count) => PendingReason::Preempting(count),
            None => pending_reason::node_reason(state, &request, now),
        });
    } else if blockers.is_empty() && pass.matches(&request).is_empty() {
        // Jobs ahead take the rest of a quota.
        blockers.push(PendingReason::Priority);
    }
    let position = ahead.map(|ahead| if is_promoted { 1 } else { ahead.jobs + 1 });
    let can_change =
        position.filter(|_| !matches!(blockers[..], [] | [PendingReason::Preempting(_)]));
    let suggestion = can_change.and_then(|it| suggestion::find(&mut pass, &request, it));
    drop(pass);
    let suggestion = suggestion.filter(|it| {
        let changed = it.change.applied_to_job(job);
        !it.starts_now
            || changed.spec.resources == job.spec.resources
                && changed.spec.width() == job.spec.width()
            || starts_at_own_turn(scheduler.pass(state, &in_backoff, now, None), &changed)
    });
    Some(Explanation {
        task: job.id.task_at(index),
        blockers,
        nodes,
        position,
        suggestion,
    })
}

const FREE: &str = "free";

/// True if the smaller copy of a job starts now. It can have a lower priority than the job.
fn starts_at_own_turn<'a>(mut pass: Pass<'a>, copy: &'a Job) -> bool {
    let mut classes = pass.classes();
    let own = classes.iter().position(|it| it.job.id == copy.id);
    let is_promoted = own.is_some_and(|at| classes.remove(at).is_promoted);
    pass.run_until(classes, &Request::new(copy, u32::MAX), is_promoted);
    suggestion::start_of(&mut pass, copy) == Some(pass.now)
}

fn count_nodes<'a>(pass: &mut Pass<'a>, request: &Request<'a>) -> Vec<NodeCount> {
    // Quotas that block even the smallest node are blockers of their own.
    let is_over_quota = !(pass.quotas.blocked_by(request.job, request.resources)).is_empty();
    let mut counts = BTreeMap::new();
    for node in pass.state.nodes().filter(|it| it.info.capacity.is_some()) {
        let allows =
            &mut |whole| is_over_quota || pass.quotas.allows_whole_node(request.job, whole);
        let key = match pass.cluster.check(node, request, allows) {
            Ok(_) => (FREE, "has room".into()),
            Err(obstacle) => (obstacle.as_str(), obstacle.to_string()),
        };
        *counts.entry(key).or_default() += 1;
    }
    let counts = counts.into_iter();
    let counts = counts.map(|((code, message), count)| NodeCount {
        code,
        message,
        count,
    });
    let mut counts: Vec<_> = counts.collect();
    counts.sort_by_key(|nodes| Reverse(nodes.count));
    counts
}

//! Plans which pending tasks start now and where, and which attempts are preempted.
//!
//! A pass takes the next task of the class with the highest priority. If nodes and quotas have
//! room, the task is placed. Otherwise it preempts attempts if its queue may, or else the first
//! blocked tasks get a planned start. Later tasks may use the resources that it needs only if
//! they end before (backfill).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use model::cluster::policy::QuotaExceededAction;
use model::command::{CommitPlan, Preemption};
use model::limits::PLAN_MAX;
use model::scheduling::class::JobClass;
use model::{NodeId, State, TaskId, Timestamp};

use crate::class_cache::ClassCache;
use crate::cluster::{Cluster, RESOURCES_MIN, Slot};
use crate::locality::{self, SampleNodes};
use crate::pass::Pass;
use crate::pending_queue::ClassCursor;
use crate::policy::{Fifo, PriorityPolicy};
use crate::request::Request;

/// Makes plans. Its view of the nodes and classes lasts between them, and reads only what has
/// changed, so each call must get the state of the call before or a later one of the same head.
///
/// In all methods, `in_backoff` is from [`crate::backoff::BackoffTracker::in_backoff`], and `now`
/// is the leader's wall clock.
#[derive(Default)]
pub struct Scheduler {
    pub(crate) cluster: Cluster,
    pub(crate) classes: ClassCache,
}

/// A placement that a policy has decided itself: the next task of a class, or its next gang.
#[derive(Clone, Debug)]
pub struct Choice {
    /// The class.
    pub class: JobClass,
    /// One node, or for a gang one for each task.
    pub nodes: Vec<NodeId>,
}

/// Makes one plan with a new [`Scheduler`]. The result is the same as with a used one.
pub fn plan(state: &State, in_backoff: &BTreeSet<TaskId>, now: Timestamp) -> CommitPlan {
    Scheduler::default().plan(state, in_backoff, now)
}

impl Scheduler {
    /// Plans with the cluster's policy; if that is a program, with `multifactor`.
    pub fn plan(
        &mut self,
        state: &State,
        in_backoff: &BTreeSet<TaskId>,
        now: Timestamp,
    ) -> CommitPlan {
        let mut plan = match self.has_work(state, now) {
            true => self.pass(state, in_backoff, now, None).run(),
            false => CommitPlan::default(),
        };
        locality::exchange_tasks(&mut plan.placements, state, &self.cluster.sample_nodes);
        with_timed_changes(plan, state, now)
    }

    /// Where the samples of pending tasks are. The caller reads that from the history.
    pub fn sample_nodes(&mut self) -> &mut SampleNodes {
        &mut self.cluster.sample_nodes
    }

    /// Plans with the order of another policy.
    pub fn plan_with(
        &mut self,
        state: &State,
        in_backoff: &BTreeSet<TaskId>,
        now: Timestamp,
        policy: impl PriorityPolicy,
    ) -> CommitPlan {
        let pass = self.pass(state, in_backoff, now, Some(Box::new(policy)));
        with_timed_changes(pass.run(), state, now)
    }

    /// Plans only the given placements, without backfill and preemption. Also returns the indices
    /// of the choices that are not possible, with the reasons.
    pub fn plan_choices(
        &mut self,
        state: &State,
        in_backoff: &BTreeSet<TaskId>,
        now: Timestamp,
        choices: &[Choice],
    ) -> (CommitPlan, Vec<(usize, String)>) {
        let mut pass = self.pass(state, in_backoff, now, Some(Box::new(Fifo)));
        let (mut cursors, mut rejected) = (BTreeMap::new(), Vec::new());
        for (index, Choice { class, nodes }) in choices.iter().enumerate() {
            if pass.plan.placements.len() + nodes.len().min(PLAN_MAX) > PLAN_MAX {
                break;
            }
            let first = || {
                let job = state.job(state.jobs_of_class(class)?.first()?)?;
                Some(ClassCursor::new(job.into()))
            };
            let cursor = cursors.entry(class).or_insert_with(first).as_mut();
            let next = cursor.and_then(|cursor| Some((cursor.peek(state, in_backoff)?, cursor)));
            let Some((request, cursor)) = next else {
                rejected.push((index, "the class has no task that may start".into()));
                continue;
            };
            match check_choice(&mut pass, &request, nodes) {
                Ok(slots) => {
                    pass.place(&request, &slots);
                    cursor.advance();
                }
                Err(reason) => rejected.push((index, reason)),
            }
        }
        (with_timed_changes(pass.plan, state, now), rejected)
    }

    /// False if no policy could place, preempt or fail a job now. Much cheaper than a pass.
    pub fn has_work(&mut self, state: &State, now: Timestamp) -> bool {
        if state.pending_classes().next().is_none() {
            return false;
        }
        self.update(state, now);
        let (cluster, mut jobs) = (&self.cluster, self.classes.first_jobs());
        // Jobs over quota fail as soon as any node has room, even if too little for them.
        let fails_jobs = state.policy().jobs.on_quota_exceeded == QuotaExceededAction::Fail;
        cluster.has_reclaimable_nodes()
            || cluster.may_fit(&RESOURCES_MIN)
                && (fails_jobs || jobs.any(|job| cluster.may_fit(&job.summary.resources)))
    }

    pub(crate) fn update(&mut self, state: &State, now: Timestamp) {
        self.cluster.update(state, now);
        self.classes.update(state);
    }

    /// Updates the view, and begins a pass over it.
    pub(crate) fn pass<'a>(
        &'a mut self,
        state: &'a State,
        in_backoff: &'a BTreeSet<TaskId>,
        now: Timestamp,
        policy: Option<Box<dyn PriorityPolicy + 'a>>,
    ) -> Pass<'a> {
        self.update(state, now);
        Pass::new(
            &mut self.cluster,
            &self.classes,
            state,
            in_backoff,
            now,
            policy,
        )
    }
}

fn check_choice<'a>(
    pass: &mut Pass<'a>,
    request: &Request<'a>,
    nodes: &[NodeId],
) -> Result<Vec<Slot>, String> {
    let (job, width) = (request.job, request.width());
    if nodes.len() != width || nodes.iter().collect::<BTreeSet<_>>().len() != width {
        return Err(format!("job {} needs {width} different nodes", job.id));
    }
    if let Some(reason) = pass.quotas.blocked_by(job, request.resources).first() {
        return Err(reason.to_string());
    }
    let slots = nodes.iter().map(|id| {
        let node = (pass.state.node(*id)).ok_or_else(|| format!("node {id} does not exist"))?;
        let allows = &mut |whole| pass.quotas.allows_whole_node(job, whole);
        let slot = pass.cluster.check(node, request, allows);
        slot.map_err(|obstacle| format!("node {}: {obstacle}", node.name))
    });
    slots.collect()
}

/// Adds what is due regardless of the policy: ends of waits, suspensions and drains.
fn with_timed_changes(mut plan: CommitPlan, state: &State, now: Timestamp) -> CommitPlan {
    plan.evaluate = state.jobs_to_evaluate(now).take(PLAN_MAX).collect();
    plan.resume = state.tasks_to_resume(now).take(PLAN_MAX).collect();
    let drained = state.nodes_past_deadline(now);
    let attempts = drained.flat_map(|node| state.allocations_on(node));
    let attempts = attempts.filter(|(_, allocation)| !allocation.is_stopping);
    let preemptions = attempts.map(|(task, allocation)| Preemption {
        attempt: task.attempt(allocation.number),
        by: None,
    });
    let room = PLAN_MAX - plan.preemptions.len();
    plan.preemptions.extend(preemptions.take(room));
    plan
}

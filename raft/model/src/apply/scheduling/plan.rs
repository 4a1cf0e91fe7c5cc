//! Commits plans. Every placement is checked again, because the scheduler planned with a state that
//! may be stale.

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, limit_exceeded};
use crate::change::Event;
use crate::cluster::policy::QuotaExceededAction;
use crate::command::{CommitPlan, Placement, PlacementError, Rejection, Reply};
use crate::id::{FencingToken, JobId};
use crate::jobs::Job;
use crate::jobs::attempt::{Attempt, Outcome, Phase};
use crate::jobs::gang::GangNode;
use crate::jobs::task::{Task, TaskState};
use crate::limits;
use crate::nodes::Mismatch;
use crate::projects::quota_usage::UsageScopes;
use crate::resource::Resources;
use crate::scheduling::blocked::BlockedReason;
use crate::unit::Timestamp;

impl ApplyContext<'_> {
    pub(in crate::apply) fn commit_plan(&mut self, plan: &CommitPlan) -> Result<Reply, Rejection> {
        if plan.placements.len() > limits::PLAN_MAX {
            return Err(limit_exceeded("placements in one plan", limits::PLAN_MAX));
        }
        if plan.over_quota.len() > limits::PLAN_MAX {
            return Err(limit_exceeded(
                "jobs over quota in one plan",
                limits::PLAN_MAX,
            ));
        }
        self.evaluate_jobs(&plan.evaluate);
        self.resume_due_tasks(&plan.resume);
        for id in &plan.over_quota {
            self.fail_over_quota(*id);
        }
        for preemption in plan.preemptions.iter().take(limits::PLAN_MAX) {
            self.preempt(preemption);
        }
        for id in plan.new_promotions.iter().take(limits::PLAN_MAX) {
            self.record_promotion(*id);
        }
        let (mut accepted, mut rejected) = (0, Vec::new());
        let mut rest = plan.placements.as_slice();
        while let Some(first) = rest.first() {
            let width = self
                .state
                .job(first.task.job)
                .map_or(1, |it| it.spec.width());
            let same_job = rest.iter().take_while(|it| it.task.job == first.task.job);
            let (unit, others) = rest.split_at(same_job.take(width as usize).count());
            match self.place(unit, plan.promoted.contains(&first.task.job)) {
                Ok(()) => accepted += width,
                Err(error) => rejected.extend(unit.iter().map(|it| (it.task, error))),
            }
            rest = others;
        }
        let mut room = limits::PLAN_MAX;
        for prefetch in plan.prefetches.iter().take(limits::PLAN_MAX) {
            let added = self.prefetch(prefetch, room).unwrap_or(0);
            room -= added;
            accepted += u32::try_from(added).unwrap_or(0);
        }
        Ok(Reply::Planned { accepted, rejected })
    }

    /// Places one task, or all tasks of a gang or none.
    fn place(&mut self, unit: &[Placement], is_promoted: bool) -> Result<(), PlacementError> {
        let job = unit.first().and_then(|it| self.state.job(it.task.job));
        let job = job.ok_or(PlacementError::NotPending)?;
        let tasks = unit.iter().map(|placement| self.new_task(job, placement));
        let tasks = tasks.collect::<Result<Vec<Task>, _>>()?;
        // Exclusive tasks of a gang can differ, so the quotas must allow the largest for each.
        let sizes = tasks.iter().map(|task| job.resources_of(Some(task)));
        let largest = sizes.fold(Resources::default(), |max, size| max.max(&size));
        if job.placements_left() == 0 || self.blocked_by(job, largest).is_some() {
            return Err(PlacementError::Blocked);
        }
        if job.is_gang() {
            let nodes: BTreeSet<_> = unit.iter().map(|placement| placement.node).collect();
            let indices = unit.iter().map(|placement| placement.task.index);
            if nodes.len() != unit.len() || !indices.eq(0..job.spec.width()) {
                return Err(PlacementError::IncompleteGang);
            }
            let hosts = unit.iter().zip(&tasks).filter_map(|(placement, task)| {
                let cpu = job.resources_of(Some(task)).cpu;
                let node = self.state.node(placement.node)?;
                Some(GangNode::new(&node.name, &node.info.address, cpu))
            });
            let (id, hosts) = (job.id, Arc::new(hosts.collect()));
            self.update_array(id, |array| array.hosts = hosts);
        }
        for task in tasks {
            self.start_attempt(task, is_promoted);
        }
        Ok(())
    }

    /// Returns the task with its new attempt, if it is pending and the node can take it.
    fn new_task(&self, job: &Job, placement: &Placement) -> Result<Task, PlacementError> {
        let (id, spec) = (placement.task, &job.spec);
        let requeued = job.tasks.get(&id.index).filter(|it| it.attempt().is_none());
        if requeued.is_none() && !job.is_eligible(id.index) {
            return Err(PlacementError::NotPending);
        }
        let node = self.state.node(placement.node);
        let node = node.filter(|node| node.is_schedulable());
        let node = node.ok_or(PlacementError::NodeUnavailable)?;
        let requested = job.resources_of(requeued);
        match node.mismatch(spec, &requested) {
            Some(Mismatch::Runtime) => return Err(PlacementError::WrongRuntime),
            Some(Mismatch::Label(_) | Mismatch::Name | Mismatch::Image | Mismatch::Volume(..)) => {
                return Err(PlacementError::MissingLabel);
            }
            Some(Mismatch::Gpus | Mismatch::Resource(_) | Mismatch::Size) | None => {}
        }
        let whole_node = spec.placement().exclusive.then(|| node.whole(&requested));
        let needed = whole_node.map_or(requested, |whole| whole.max(&requested));
        let gpus = self.state.select_gpus(node, spec, requeued);
        let gpus = gpus.filter(|_| {
            self.state.available(node).fits(&needed)
                && self.state.busy_resource(node, spec).is_none()
        });
        let gpus = gpus.ok_or(PlacementError::InsufficientResources)?;
        let period = (self.now(), spec.latest_end(self.now()));
        let mut reservations = self.state.reservations_against(job, node.id, period);
        // The time limit may have been raised since the plan was made.
        if reservations.next().is_some()
            || placement
                .deadline
                .is_some_and(|it| it < spec.planned_end(self.now()))
        {
            return Err(PlacementError::Reserved);
        }
        let is_too_large =
            |whole| (self.state.queue(&spec.queue)).is_some_and(|it| !it.allows(whole));
        if whole_node.as_ref().is_some_and(is_too_large)
            || requeued.is_none() && job.has_too_many_requeued()
        {
            return Err(PlacementError::Blocked);
        }
        Ok(Task {
            id,
            state: TaskState::Placed(Attempt {
                number: requeued.map_or(1, Task::next_attempt),
                node: node.id,
                fencing_token: FencingToken(self.at.index.0),
                placed_at: self.now(),
                eligible_at: eligible_at(job, requeued).min(self.now()),
                phase: Phase::Assigned,
                ports: Vec::new(),
                control: None,
                gpus: gpus.iter().map(|gpu| gpu.id.clone()).collect(),
                whole_node,
                gpu_parts: gpus
                    .first()
                    .zip(spec.gpu_share())
                    .map_or(0, |(gpu, share)| gpu.parts_of(share)),
                deadline: placement.deadline,
                chain: None,
            }),
            finished_attempts: requeued
                .map(|task| task.finished_attempts.clone())
                .unwrap_or_default(),
            started_at: requeued.and_then(|task| task.started_at),
            grown_memory: requeued
                .and_then(|task| task.grown_memory)
                .or(spec.auto_memory().map(|_| requested.memory)),
            cancel: None,
        })
    }

    pub(in crate::apply) fn start_attempt(&mut self, task: Task, is_promoted: bool) {
        let (id, now) = (task.id, self.now());
        let Some((job, attempt)) = self.state.job(id.job).zip(task.attempt()) else {
            return;
        };
        let event = Event::AttemptPlaced {
            attempt: id.attempt(attempt.number),
            owner: job.owner.clone(),
            node: attempt.node,
        };
        let (key, resources) = (
            (job.owner.clone(), job.spec.project.clone()),
            job.resources_of(Some(&task)),
        );
        if job.array.is_some() {
            self.update_array(id.job, |array| array.eligible.remove(id.index));
        }
        let association = self.update_allocated(key, |sum| sum.plus(&resources));
        if is_promoted {
            association.promoted_at = Some(now);
            association.promoted_job = None;
        }
        self.put_task(task);
        self.emit(event);
    }

    /// Returns the first thing that blocks a task with these resources from starting now.
    fn blocked_by(&self, job: &Job, resources: Resources) -> Option<BlockedReason> {
        let usage = UsageScopes {
            user: &self.state.user_usage(&job.owner),
            in_queue: &self.state.queue_usage(&job.owner, &job.spec.queue),
            project: &self.state.project_usage(&job.spec.project),
        };
        let in_use = |name: &str| self.state.licenses_in_use(name);
        let blocked = self.state.blocked_by(job, resources, usage, self.now());
        let licenses = self.state.missing_licenses(&job.spec, in_use);
        blocked.into_iter().chain(licenses).next()
    }

    /// Fails the pending tasks of a job if starting one would exceed a quota and the job policy is
    /// to fail such jobs.
    fn fail_over_quota(&mut self, id: JobId) {
        let is_enabled = self.state.policy.jobs.on_quota_exceeded == QuotaExceededAction::Fail;
        let job = self
            .state
            .job(id)
            .filter(|job| is_enabled && job.is_schedulable());
        // The user has not chosen an automatic size, so it fails no task.
        let requested = |job: &Job| match self.state.meta.version {
            ..3 => job.spec.resources,
            3.. => job.spec.least_resources(),
        };
        let blocked = job.and_then(|job| self.blocked_by(job, requested(job)));
        if let Some(reason @ BlockedReason::Quota { .. }) = blocked {
            self.finish_pending_tasks(id, None, Outcome::QuotaExceeded, reason.to_string());
        }
    }
}

/// When the last hold, wait or backoff of a pending task ended.
fn eligible_at(job: &Job, task: Option<&Task>) -> Timestamp {
    let backoff_end = task.and_then(Task::not_before);
    job.eligible_at.max(backoff_end.unwrap_or_default())
}

//! Commits plans. Every placement is checked again, because the scheduler planned with a state that
//! may be stale.

use alloc::string::ToString;
use alloc::vec::Vec;

use super::{ApplyContext, limit_exceeded};
use crate::attempt::{Attempt, Outcome, Phase};
use crate::blocked::BlockedReason;
use crate::change::Event;
use crate::command::{CommitPlan, Placement, PlacementError, Rejection, Reply};
use crate::id::{FencingToken, JobId};
use crate::job::Job;
use crate::limits;
use crate::policy::QuotaExceededAction;
use crate::quota_usage::UsageScopes;
use crate::resource::Resources;
use crate::task::{Task, TaskState};
use crate::unit::Timestamp;

impl ApplyContext<'_> {
    pub(super) fn commit_plan(&mut self, plan: &CommitPlan) -> Result<Reply, Rejection> {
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
        let (mut accepted, mut rejected) = (0, Vec::new());
        for placement in &plan.placements {
            match self.place(placement) {
                Ok(()) => accepted += 1,
                Err(error) => rejected.push((placement.task, error)),
            }
        }
        Ok(Reply::Planned { accepted, rejected })
    }

    fn place(&mut self, placement: &Placement) -> Result<(), PlacementError> {
        let id = placement.task;
        let job = self.state.job(id.job).ok_or(PlacementError::NotPending)?;
        let requeued = job
            .tasks
            .get(&id.index)
            .filter(|task| task.attempt().is_none());
        if requeued.is_none() && !job.is_eligible(id.index) {
            return Err(PlacementError::NotPending);
        }
        let node = self
            .node(placement.node)
            .map_err(|_| PlacementError::NodeUnavailable)?;
        if !node.is_schedulable() {
            return Err(PlacementError::NodeUnavailable);
        }
        if !node.supports(&job.spec) {
            return Err(PlacementError::WrongRuntime);
        }
        let resources = job.resources_of(requeued);
        if !self.state.available(&node).fits(&resources) {
            return Err(PlacementError::InsufficientResources);
        }
        let gpus = self.state.select_gpus(&node, &job.spec);
        let gpus = gpus.ok_or(PlacementError::InsufficientResources)?;
        if job.placements_left() == 0 || self.blocked_by(job, resources).is_some() {
            return Err(PlacementError::Blocked);
        }
        if requeued.is_none() && job.has_too_many_requeued() {
            return Err(PlacementError::Blocked);
        }
        let number = requeued.map_or(1, Task::next_attempt);
        let task = Task {
            id,
            state: TaskState::Placed(Attempt {
                number,
                node: node.id,
                fencing_token: FencingToken(self.at.index.0),
                placed_at: self.now(),
                eligible_at: eligible_at(job, requeued).min(self.now()),
                phase: Phase::Assigned,
                ports: Vec::new(),
                control: None,
                gpus: gpus.iter().map(|gpu| gpu.id.clone()).collect(),
            }),
            finished_attempts: requeued
                .map(|task| task.finished_attempts.clone())
                .unwrap_or_default(),
            started_at: requeued.and_then(|task| task.started_at),
            grown_memory: requeued.and_then(|task| task.grown_memory),
            cancel: None,
        };
        let (attempt, owner) = (id.attempt(number), job.owner.clone());
        if job.array.is_some() {
            self.update_array(id.job, |array| array.eligible.remove(id.index));
        }
        self.put_task(task);
        self.emit(Event::AttemptPlaced {
            attempt,
            owner,
            node: node.id,
        });
        Ok(())
    }

    /// Returns what blocks a task with these resources from starting now.
    fn blocked_by(&self, job: &Job, resources: Resources) -> Option<BlockedReason> {
        let usage = UsageScopes {
            user: &self.state.user_usage(&job.owner),
            in_queue: &self.state.queue_usage(&job.owner, &job.spec.queue),
            project: &self.state.project_usage(&job.spec.project),
        };
        let in_use = |name: &str| self.state.licenses_in_use(name);
        let blocked = self.state.blocked_by(job, resources, usage, self.now());
        blocked.or_else(|| self.state.missing_license(&job.spec, in_use))
    }

    /// Fails the pending tasks of a job if starting one would exceed a quota and the job policy is
    /// to fail such jobs.
    fn fail_over_quota(&mut self, id: JobId) {
        let is_enabled = self.state.policy.jobs.on_quota_exceeded == QuotaExceededAction::Fail;
        let job = self
            .state
            .job(id)
            .filter(|job| is_enabled && job.is_schedulable());
        let blocked = job.and_then(|job| self.blocked_by(job, job.spec.resources));
        if let Some(reason @ BlockedReason::Quota { .. }) = blocked {
            self.finish_pending_tasks(id, None, Outcome::QuotaExceeded, reason.to_string());
        }
    }
}

/// When the last hold, wait or backoff of a pending task ended.
fn eligible_at(job: &Job, task: Option<&Task>) -> Timestamp {
    match task.map(|task| &task.state) {
        Some(TaskState::Requeued { not_before, .. }) => job.eligible_at.max(*not_before),
        Some(TaskState::Placed(_)) | None => job.eligible_at,
    }
}

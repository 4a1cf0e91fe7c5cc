//! Commits plans. Every placement is checked again, because the scheduler planned with a state that
//! may be stale.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;

use super::{ApplyContext, limit_exceeded};
use crate::blocked::BlockedReason;
use crate::change::Event;
use crate::command::{CommitPlan, Placement, PlacementError, Rejection, Reply};
use crate::id::{FencingToken, JobId};
use crate::job::{Attempt, Job, Outcome, Phase, TaskState};
use crate::limits;
use crate::policy::QuotaExceededAction;
use crate::quota_usage::UsageScopes;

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
        let mut job = self
            .job(placement.task.job)
            .ok_or(PlacementError::NotPending)?;
        let pending = matches!(job.task, TaskState::Pending { .. });
        if !pending || job.task_id() != placement.task {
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
        if !self.state.available(&node).fits(&job.spec.resources) {
            return Err(PlacementError::InsufficientResources);
        }
        if self.blocked_by(&job).is_some() {
            return Err(PlacementError::Blocked);
        }
        let number = job.next_attempt();
        job.task = TaskState::Allocated(Box::new(Attempt {
            number,
            node: node.id,
            fencing_token: FencingToken(self.at.index.0),
            placed_at: self.now(),
            phase: Phase::Assigned,
        }));
        let (attempt, owner) = (job.task_id().attempt(number), job.owner.clone());
        self.put_job(job);
        self.emit(Event::AttemptPlaced {
            attempt,
            owner,
            node: node.id,
        });
        Ok(())
    }

    /// Returns what blocks a job from starting now.
    fn blocked_by(&self, job: &Job) -> Option<BlockedReason> {
        let usage = UsageScopes {
            user: &self.state.user_usage(&job.owner),
            in_queue: &self.state.queue_usage(&job.owner, &job.spec.queue),
            project: &self.state.project_usage(&job.spec.project),
        };
        self.state.blocked_by(job, usage, self.now())
    }

    /// Fails a pending job if starting it would exceed a quota and the job policy is to fail such
    /// jobs.
    fn fail_over_quota(&mut self, id: JobId) {
        let is_enabled = self.state.policy.jobs.on_quota_exceeded == QuotaExceededAction::Fail;
        let Some(job) = self.job(id).filter(|_| is_enabled) else {
            return;
        };
        let pending = matches!(job.task, TaskState::Pending { .. });
        let blocked = self.blocked_by(&job).filter(|_| pending);
        if let Some(reason @ BlockedReason::Quota { .. }) = blocked {
            self.finish_job(job, Outcome::QuotaExceeded, reason.to_string());
        }
    }
}

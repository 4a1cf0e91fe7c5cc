//! Commands about jobs.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::id::{AttemptId, JobId, JobRef, NodeId, TaskId};
use crate::jobs::assignment::StatusUpdate;
use crate::jobs::dependency::FinishedParent;
use crate::jobs::index_set::IndexSet;
use crate::jobs::signal::Signal;
use crate::jobs::spec::{FieldError, JobSpec};
use crate::limits::{GANG_NODES_MAX, PLAN_MAX};
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;

/// See [`super::Command::SubmitJobs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SubmitJobs {
    /// The user who submits the jobs.
    pub by: UserName,
    /// Repeating a request with the same key returns the jobs of the first request.
    pub key: Option<IdempotencyKey>,
    /// The specs, 1 to [`crate::limits::SUBMIT_BATCH_MAX`].
    pub specs: Vec<JobSpec>,
    /// The parents of `after` and `aftercorr` conditions that have finished. The API reads them
    /// from disk, which `apply` cannot.
    pub finished_parents: BTreeMap<JobId, FinishedParent>,
    /// The study that gets a new version with these jobs. With it, there may be none.
    #[serde(default, with = "versioned::Since::<5>")]
    pub study: Option<alloc::boxed::Box<crate::jobs::study::StudyChange>>,
}

/// An idempotency key with the digest of its request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// Chosen by the client, unique per user.
    pub key: String,
    /// SHA-256 of the request. The same key with a different request is a conflict.
    pub digest: [u8; 32],
}

/// See [`super::Command::CancelJobs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CancelJobs {
    /// The jobs to cancel.
    pub jobs: Vec<JobId>,
    /// The user who cancels them: their owner, or an operator.
    pub by: UserName,
    /// The reason; may be empty.
    pub reason: String,
    /// Overrides the grace period of the jobs.
    pub grace: Option<Millis>,
    /// Sent at the beginning of the grace period. SIGKILL leaves none.
    pub signal: Signal,
    /// Cancels only these tasks. Requires that there is exactly one job.
    pub tasks: Option<IndexSet>,
}

/// See [`super::Command::CommitPlan`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CommitPlan {
    /// The placements, in the order in which the scheduler decided them. Those of a gang are
    /// consecutive and ordered by index.
    pub placements: Vec<Placement>,
    /// Pending jobs to fail because starting them would exceed a quota; see
    /// [`crate::cluster::policy::QuotaExceededAction::Fail`].
    pub over_quota: Vec<JobId>,
    /// Waiting jobs whose dependency and begin time are evaluated again.
    pub evaluate: Vec<JobId>,
    /// Suspended tasks to resume; see [`crate::State::tasks_to_resume`].
    pub resume: Vec<TaskId>,
    /// Attempts to stop.
    pub preemptions: Vec<Preemption>,
    /// Jobs that are placed ahead of their turn, because they have waited for
    /// [`crate::scheduling::policy::SchedulerPolicy::max_wait`].
    pub promoted: Vec<JobId>,
    /// Jobs that are promoted from now on, and must still wait for resources.
    #[serde(default, with = "versioned::Since::<2>")]
    pub new_promotions: Vec<JobId>,
    /// Tasks to give to nodes before their resources are free.
    #[serde(default, with = "versioned::Since::<2>")]
    pub prefetches: Vec<crate::jobs::prefetch::Prefetch>,
}

impl CommitPlan {
    /// True if there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.placements.is_empty()
            && self.over_quota.is_empty()
            && self.evaluate.is_empty()
            && self.new_promotions.is_empty()
            && self.resume.is_empty()
            && self.prefetches.is_empty()
            && self.preemptions.is_empty()
    }

    /// False if the next plan may place more tasks although no time has passed.
    pub fn is_final(&self) -> bool {
        let has_room = self.placements.len() + GANG_NODES_MAX as usize <= PLAN_MAX;
        has_room && self.over_quota.is_empty() && self.evaluate.is_empty()
    }
}

/// Assigns a task to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Placement {
    /// The task.
    pub task: TaskId,
    /// The node.
    pub node: NodeId,
    /// From this time, backfill has planned the resources for a job with a higher priority. Only
    /// operators can make the attempt run longer.
    pub deadline: Option<Timestamp>,
}

/// Stops an attempt that is in the way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Preemption {
    /// The attempt.
    pub attempt: AttemptId,
    /// The pending job that needs its resources; `None` at the deadline of a drain.
    pub by: Option<JobId>,
}

/// See [`super::Command::UpdateAttempts`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UpdateAttempts {
    /// The status updates with their nodes, in the order in which each node sent them.
    pub updates: Vec<(NodeId, StatusUpdate)>,
}

/// See [`super::Command::MarkJobLost`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MarkJobLost {
    /// The task whose attempt is lost, or a job for all its attempts on nodes that are down.
    pub job: JobRef,
    /// The operator who declares it lost.
    pub by: UserName,
}

/// See [`super::Command::UpdateJobs`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UpdateJobs {
    /// The jobs to update.
    pub jobs: Vec<JobId>,
    /// The user who updates them: their owner, a manager of their project, or an operator.
    pub by: UserName,
    /// True holds the jobs, false releases them.
    pub hold: Option<bool>,
    /// The new [`crate::jobs::array::Array::max_running`]; 0 removes the limit.
    pub max_running: Option<u32>,
    /// The new time limit, also of attempts that have started.
    pub time_limit: Option<Millis>,
    /// The new nice value.
    pub nice: Option<u16>,
    /// The new queue. Requires that no task is on a node.
    pub queue: Option<String>,
    /// The new tags, which replace the old ones.
    pub tags: Option<Vec<String>>,
}

impl UpdateJobs {
    /// True if it changes the specs of the jobs.
    pub fn changes_spec(&self) -> bool {
        self.time_limit.is_some()
            || self.nice.is_some()
            || self.queue.is_some()
            || self.tags.is_some()
    }

    /// Returns a spec with the new values.
    pub fn applied_to(&self, spec: &JobSpec) -> JobSpec {
        JobSpec {
            time_limit: self.time_limit.or(spec.time_limit),
            nice: self.nice.unwrap_or(spec.nice),
            queue: self.queue.as_ref().unwrap_or(&spec.queue).clone(),
            tags: self.tags.as_ref().unwrap_or(&spec.tags).clone(),
            ..spec.clone()
        }
    }

    /// Returns the first new value that no job may have.
    pub fn field_error(&self) -> Option<FieldError> {
        let empty = JobSpec::default();
        let (unrelated, mut errors) = (
            empty.validate(),
            self.applied_to(&empty).validate().into_iter(),
        );
        errors.find(|error| !unrelated.contains(error))
    }
}

/// See [`super::Command::ControlJobs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ControlJobs {
    /// The jobs.
    pub jobs: Vec<JobId>,
    /// Only these tasks. Requires that there is exactly one job.
    pub tasks: Option<IndexSet>,
    /// The user who requests it: their owner, a manager of their project, or an operator.
    pub by: UserName,
    /// What to do.
    pub action: ControlAction,
    /// The task that requests it, if one does.
    #[serde(default, with = "versioned::Since::<3>")]
    pub caller: Option<crate::TaskId>,
}

/// See [`ControlJobs::action`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ControlAction {
    /// Freeze the processes.
    Suspend,
    /// Let them run again, as soon as their CPUs are free.
    Resume,
    /// Stop the attempts, and make the tasks pending again.
    Requeue,
}

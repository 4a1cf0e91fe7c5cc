//! What attempts have of a node, and until when. Derived from the tasks, so that the scheduler
//! need not look up each of them.

use alloc::string::String;
use alloc::sync::Arc;
use rpds::RedBlackTreeMapSync as Map;

use crate::id::TaskId;
use crate::jobs::Job;
use crate::jobs::attempt::Attempt;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::resource::Resources;
use crate::unit::{MilliCpus, Timestamp};

/// The allocations of one node.
#[derive(Clone, Default)]
pub struct NodeAllocation {
    /// The sum of the resources of its attempts.
    pub allocated: Resources,
    /// Its attempts, by task.
    pub tasks: Map<TaskId, Allocation>,
    /// The ids of their GPUs, with the sum of their shares; 0 for one that is not shared.
    pub gpus: Map<String, crate::Bytes>,
}

/// The allocation of one attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Allocation {
    /// The spec of its job.
    pub spec: Arc<JobSpec>,
    /// The number of the attempt.
    pub number: u32,
    /// What other attempts cannot have. That excludes the CPUs that a suspension has released.
    pub resources: Resources,
    /// When it started, or until then when it was placed.
    pub since: Timestamp,
    /// When it has ended at the latest. `None` without a time limit. A current suspension does not
    /// count, or a short one would let backfill start long jobs on the node.
    pub ends_at: Option<Timestamp>,
    /// True if it has a [`crate::jobs::control::Stop`].
    pub is_stopping: bool,
}

impl Allocation {
    /// `None` if the task is not on a node.
    pub(crate) fn of(job: &Job, task: &Task) -> Option<Allocation> {
        let (attempt, spec) = (task.attempt()?, &job.spec);
        let mut resources = job.resources_of(Some(task));
        if (attempt.suspension()).is_some_and(|it| it.cpu_released && !it.resuming) {
            resources.cpu = MilliCpus(0);
        }
        let ends_at = match attempt.stop() {
            Some(stop) => Some(stop.at.plus(spec.max_stop_time())),
            None => attempt.planned_end(spec),
        };
        Some(Allocation {
            spec: Arc::clone(spec),
            number: attempt.number,
            resources,
            since: attempt.since(),
            ends_at,
            is_stopping: attempt.stop().is_some(),
        })
    }
}

impl Attempt {
    /// When it started, or until then when it was placed.
    fn since(&self) -> Timestamp {
        self.started().map_or(self.placed_at, |started| started.at)
    }

    /// An attempt whose end was moved repeatedly is planned to run twice as long. Its owner could
    /// otherwise keep nodes idle for ever, for a job that always seems about to start.
    fn planned_end(&self, spec: &JobSpec) -> Option<Timestamp> {
        let end = self.latest_end(spec, self.since())?;
        match self.control.as_ref().is_some_and(|it| it.postponements > 1) {
            true => Some(end.plus(end.since(self.since()))),
            false => Some(end),
        }
    }

    /// When it has ended if it is not suspended after `now`; `None` without a time limit.
    pub(crate) fn latest_end(&self, spec: &JobSpec, now: Timestamp) -> Option<Timestamp> {
        let length = self.time_limit(spec)?.plus(spec.max_teardown_time());
        Some(self.since().plus(length).plus(self.suspended_for(now)))
    }
}

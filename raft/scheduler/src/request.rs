//! What one task, or one gang, needs in order to start.

use model::jobs::Job;
use model::jobs::task::Task;
use model::{NodeId, Resources, TaskId, Timestamp};

/// A pending task. For a gang it is the first one, and stands for all.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) job: &'a Job,
    pub(crate) index: u32,
    /// The resources on each node. An exclusive task needs a node that has at least these.
    pub(crate) resources: Resources,
    pub(crate) requeued: Option<&'a Task>,
    /// True if backfill relies on the estimate of its runtime.
    trusts_estimate: bool,
}

impl<'a> Request<'a> {
    pub(crate) fn new(job: &'a Job, index: u32) -> Request<'a> {
        let requeued = job.tasks.get(&index);
        Request {
            job,
            index,
            resources: job.resources_of(requeued),
            requeued,
            trusts_estimate: true,
        }
    }

    /// Number of nodes.
    pub(crate) fn width(&self) -> usize {
        self.job.spec.width() as usize
    }

    /// The tasks that start together.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = TaskId> + use<> {
        let (job, first) = (self.job.id, self.index);
        (0..self.job.spec.width()).map(move |offset| job.task_at(first + offset))
    }

    /// When it has ended if it starts at `start`.
    pub(crate) fn latest_end(&self, start: Timestamp) -> Timestamp {
        self.job.spec.latest_end(start)
    }

    /// When backfill expects it to end if it starts at `start`.
    pub(crate) fn planned_end(&self, start: Timestamp) -> Timestamp {
        if self.trusts_estimate {
            self.job.spec.planned_end(start)
        } else {
            self.latest_end(start)
        }
    }

    /// The same request, planned with its time limit alone.
    pub(crate) fn without_estimate(self) -> Request<'a> {
        Request {
            trusts_estimate: false,
            ..self
        }
    }

    /// True if it was requeued with other memory than its class has.
    pub(crate) fn has_grown(&self) -> bool {
        self.resources != self.job.spec.resources
    }

    /// The nodes of its earlier attempts.
    pub(crate) fn previous_nodes(&self) -> impl Iterator<Item = NodeId> {
        let attempts = self
            .requeued
            .iter()
            .flat_map(|task| &task.finished_attempts);
        attempts.map(|attempt| attempt.node)
    }
}

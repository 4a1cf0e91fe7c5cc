//! The reference model of suspensions and requeues. Checked: CPUs are released only on request and
//! after the node's report, and are free when the attempt is resumed.

use anyhow::{Context, Result, ensure};
use model::command::{ControlAction, UpdateResult};
use model::jobs::assignment::AttemptEvent;
use model::jobs::control::ControlEvent;
use model::{AttemptId, Command, Event, MilliCpus, NodeId, Reply, Resources, State};

use super::{Oracle, reported};

/// What was requested for the active attempt of a task.
#[derive(Clone, Default)]
pub(super) struct ControlModel {
    pub(super) requeue_requested: bool,
    suspend_requested: bool,
    frozen: bool,
    cpu_released: bool,
}

impl ControlModel {
    pub(super) fn allocated(&self, mut requested: Resources) -> Resources {
        if self.cpu_released {
            requested.cpu = MilliCpus(0);
        }
        requested
    }
}

impl Oracle {
    /// Accepts that a suspension by a user has kept its CPUs. The model does not know whether the
    /// node is needed soon, and keeping them can never overcommit it.
    pub fn record_kept_cpus(&mut self, state: &State, events: &[Event]) {
        for event in events {
            if let Event::AttemptSuspended { attempt, .. } = event
                && let Some(placed) = state.task(attempt.task).and_then(|(_, it)| it.attempt())
                && (placed.deadline.is_some() || state.reservations().next().is_some())
                && (placed.suspension())
                    .is_some_and(|it| it.max_length.is_some() && !it.cpu_released)
                && let Ok(task) = self.task_model(*attempt)
            {
                task.control.cpu_released = false;
            }
        }
    }

    /// Records accepted requests, which have no events.
    pub(super) fn record_requests(&mut self, command: &Command, reply: &Reply) {
        if let (Command::SetJobPolicy(policy), Reply::Done) = (command, reply) {
            self.suspend_keeps_cpu = policy.suspend_keeps_cpu;
        }
        let (Command::ControlJobs(control), Reply::Updated(results)) = (command, reply) else {
            return;
        };
        for (id, _) in results
            .iter()
            .filter(|(_, result)| *result == UpdateResult::Updated)
        {
            for (index, task) in self
                .jobs
                .get_mut(id)
                .into_iter()
                .flat_map(|job| &mut job.tasks)
            {
                if task.active.is_some()
                    && control.tasks.as_ref().is_none_or(|it| it.contains(*index))
                {
                    task.control.requeue_requested |= control.action == ControlAction::Requeue;
                    task.control.suspend_requested |= control.action == ControlAction::Suspend;
                }
            }
        }
    }

    pub(super) fn suspended(&mut self, command: &Command, attempt: AttemptId) -> Result<()> {
        let cpu_released = !self.suspend_keeps_cpu;
        let task = self.task_model(attempt)?;
        let (node, fencing_token) = task.active.context("the attempt was not placed")?;
        let is_frozen =
            |event: &AttemptEvent| matches!(event, AttemptEvent::Control(ControlEvent::Frozen(_)));
        ensure!(
            reported(command, node, attempt, fencing_token, is_frozen),
            "the node did not report the suspension"
        );
        ensure!(
            task.started && task.control.suspend_requested && !task.control.frozen,
            "the attempt must not be suspended"
        );
        (task.control.frozen, task.control.cpu_released) = (true, cpu_released);
        Ok(())
    }

    pub(super) fn resumed(
        &mut self,
        command: &Command,
        attempt: AttemptId,
        node: NodeId,
    ) -> Result<()> {
        let others = self.allocated(node).cpu;
        let control = &mut self.task_model(attempt)?.control;
        ensure!(control.frozen, "the attempt was not suspended");
        let had_released = std::mem::take(&mut control.cpu_released);
        (control.frozen, control.suspend_requested) = (false, false);
        // The node reports that it runs already.
        let is_reported = matches!(command, Command::UpdateAttempts(_));
        let (allocated, capacity) = (
            self.allocated(node).cpu,
            self.node_model(node)?.usable().cpu,
        );
        ensure!(
            allocated <= capacity || others == MilliCpus(0) || !had_released || is_reported,
            "{allocated} of {capacity} CPUs are allocated after the resumption"
        );
        Ok(())
    }
}

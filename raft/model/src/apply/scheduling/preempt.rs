//! Stops attempts for jobs of a queue with a higher priority, and at the deadline of a drain.

use crate::apply::ApplyContext;
use crate::command::Preemption;
use crate::id::TaskId;
use crate::jobs::control::{Stop, StopReason};

impl ApplyContext<'_> {
    /// Does nothing if the reason no longer holds.
    pub(in crate::apply) fn preempt(&mut self, preemption: &Preemption) {
        if let Some(reason) = self.preemption_reason(preemption) {
            self.stop_attempt(preemption.attempt.task, reason);
        }
    }

    fn preemption_reason(&self, preemption: &Preemption) -> Option<StopReason> {
        let (job, task) = self.state.task(preemption.attempt.task)?;
        let attempt = task.attempt();
        let attempt = attempt.filter(|attempt| attempt.number == preemption.attempt.number)?;
        let Some(preemptor) = preemption.by else {
            let deadline = self.state.node(attempt.node)?.drain_deadline?;
            return (deadline <= self.now()).then_some(StopReason::DrainDeadline);
        };
        let preemptor = self.state.job(preemptor).filter(|it| it.is_schedulable())?;
        let queue = self.state.queue(&preemptor.spec.queue)?;
        let may_preempt = queue.preempts(self.state.queue(&job.spec.queue)?);
        may_preempt.then_some(StopReason::Preemption)
    }

    /// Requests the node to stop the attempt of a task. The first reason stays.
    pub(in crate::apply) fn stop_attempt(&mut self, id: TaskId, reason: StopReason) {
        let attempt = self.state.task(id).and_then(|(_, task)| task.attempt());
        if attempt.is_some_and(|attempt| attempt.stop().is_none()) {
            let at = self.now();
            self.update_control(id, |control| control.stop = Some(Stop { reason, at }));
        }
    }
}

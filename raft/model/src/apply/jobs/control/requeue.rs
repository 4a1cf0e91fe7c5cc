//! Requeues attempts on request.

use alloc::format;
use alloc::string::String;

use super::Selection;
use crate::apply::ApplyContext;
use crate::command::ControlJobs;
use crate::id::TaskId;
use crate::jobs::Job;
use crate::jobs::attempt::Outcome;
use crate::jobs::control::StopReason;
use crate::jobs::task::Task;
use crate::limits;
use crate::since;

impl ApplyContext<'_> {
    pub(super) fn requeue(&mut self, selection: &Selection<'_>) -> Result<(), String> {
        let Selection { job, command, .. } = selection;
        let result = self.check_requeue(selection);
        for (id, attempt) in &selection.attempts {
            if is_own(job, *id, command) && attempt.own_requeue() != Some(&Ok(())) {
                self.update_control(*id, |control| control.own_requeue = Some(result.clone()));
            }
            if result.is_ok() {
                self.stop_attempt(*id, StopReason::Requeue(command.by.clone()));
            }
        }
        // A suspended gang starts again, as a plain job does.
        let may_resume = job
            .suspended_by()
            .is_some_and(|role| role <= selection.role);
        if result.is_ok() && job.is_gang() && may_resume && self.state.has(since::STRICT_CONTROL) {
            self.update_array(job.id, |array| array.suspended_by = None);
        }
        result
    }

    fn check_requeue(&self, selection: &Selection<'_>) -> Result<(), String> {
        let job = selection.job;
        let is_owner = selection.command.by == job.owner;
        selection.check_suspensions()?;
        if job.is_incomplete_gang() {
            return Err("a task of the gang has finished; use goctl rerun".into());
        }
        if !job.spec.requeue && !is_owner {
            return Err(
                "only its owner may requeue a job that was submitted without --requeue".into(),
            );
        }
        for (id, attempt) in &selection.attempts {
            let earlier = job
                .tasks
                .get(&id.index)
                .into_iter()
                .flat_map(|task| &task.finished_attempts);
            let count = earlier
                .filter(|result| result.outcome == Outcome::Requeued)
                .count();
            // The owner cannot use up the requeues of others.
            let max = if is_owner {
                limits::OWNER_REQUEUES_MAX
            } else {
                limits::REQUEUES_MAX
            };
            if count >= max && !self.state.has(since::STRICT_CONTROL) {
                return Err(format!(
                    "task {id} was requeued {count} times; use goctl rerun"
                ));
            }
            if let count @ limits::TASK_ATTEMPTS_MAX.. = attempt.number
                && is_owner
            {
                return Err(format!(
                    "task {id} has had {count} attempts; use goctl rerun"
                ));
            }
        }
        Ok(())
    }
}

/// Why a requeue would have no effect. The handler of a time limit or a preemption may request one.
pub(super) fn obstacle(job: &Job, task: &Task, command: &ControlJobs) -> Option<String> {
    let attempt = task.attempt()?;
    if let Some(cancel) = job.cancel_of(task) {
        return Some(cancel.as_obstacle());
    }
    let reason = &attempt.stop()?.reason;
    (reason.outcome() != Outcome::Requeued && !is_own(job, task.id, command))
        .then(|| format!("it is being {reason}"))
}

fn is_own(job: &Job, id: TaskId, command: &ControlJobs) -> bool {
    command
        .caller
        .is_some_and(|caller| caller == id || job.is_gang() && caller.job == id.job)
}

//! Cancels jobs and tasks. Pending tasks finish at once, the others when their node reports it.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::change::Event;
use crate::command::{CancelJobs, CancelResult, Rejection, Reply};
use crate::id::JobId;
use crate::jobs::Job;
use crate::jobs::attempt::Outcome;
use crate::jobs::index_set::IndexSet;
use crate::jobs::signal::Signal;
use crate::jobs::task::{Cancel, Task};
use crate::limits;
use crate::since;
use crate::text::{truncated, truncated_to};
use crate::unit::Millis;
use crate::users::Role;

impl ApplyContext<'_> {
    pub(in crate::apply) fn cancel_jobs(
        &mut self,
        command: &CancelJobs,
    ) -> Result<Reply, Rejection> {
        if command.jobs.len() > limits::SELECTED_JOBS_MAX {
            return Err(limit_exceeded(
                "jobs in one cancel",
                limits::SELECTED_JOBS_MAX,
            ));
        }
        if command.tasks.is_some() && command.jobs.len() != 1 {
            return Err(invalid("tasks", "requires exactly one job"));
        }
        let is_operator = self.has_role(self.user(&command.by)?, Role::Operator);
        let cancel = Cancel {
            by: Some(command.by.clone()),
            at: self.now(),
            reason: truncated(command.reason.clone()),
            grace: match command.signal == Signal::Kill {
                true => Some(Millis(0)),
                false => command
                    .grace
                    .map(|grace| grace.min(limits::GRACE_PERIOD_MAX)),
            },
            signal: command.signal,
        };
        let mut results = Vec::with_capacity(command.jobs.len());
        for id in &command.jobs {
            let job = self.controlled_job(*id, &command.by, is_operator).cloned();
            let result = match (&job, &command.tasks) {
                (Some(job), Some(tasks)) => {
                    let result = self.cancel_tasks(job, tasks, &cancel)?;
                    for part in self.unfinished_parts(job) {
                        // The job has changed, so the command must not be rejected any more.
                        let _ = self.cancel_tasks(&part, tasks, &cancel);
                    }
                    result
                }
                (Some(job), None) => self.cancel_job(job, &cancel),
                (None, _) => self.uncancellable(*id),
            };
            if let Some(job) = &job {
                self.forfeit_promotion(job);
                self.signal_again(job, command);
            }
            results.push((*id, result));
        }
        Ok(Reply::Cancelled(results))
    }

    /// Sends the signal to the tasks that were being stopped already. A cancellation without a
    /// signal of its own can be repeated without an effect.
    fn signal_again(&mut self, before: &Job, command: &CancelJobs) {
        let is_wanted = command.signal != Signal::Kill && self.state.has(since::STRICT_CONTROL);
        for task in before.tasks.values().filter(|_| is_wanted) {
            let first = before
                .cancel_of(task)
                .map_or(Signal::Term, |cancel| cancel.signal);
            let is_named = command
                .tasks
                .as_ref()
                .is_none_or(|tasks| tasks.contains(task.id.index));
            if is_named && before.is_ending(task) && [first, command.signal] != [Signal::Term; 2] {
                self.update_control(task.id, |control| {
                    for (count, signal) in control.signals.iter_mut().zip(Signal::ALL) {
                        let is_due =
                            signal == command.signal && (signal != Signal::Term || *count == 0);
                        *count = count.wrapping_add(is_due.into());
                    }
                });
            }
        }
    }

    fn unfinished_parts(&self, job: &Job) -> Vec<Job> {
        let parts = job.spec.attachments().lineage().parts(job.id);
        parts
            .filter_map(|(id, _)| self.state.job(id).cloned())
            .collect()
    }

    /// The owner of a finished job is known on disk only; the API checks access there.
    fn uncancellable(&self, id: JobId) -> CancelResult {
        match self.state.was_issued(id) && self.state.job(id).is_none() {
            true => CancelResult::AlreadyFinished,
            false => CancelResult::NotFound,
        }
    }

    pub(in crate::apply) fn cancel_job(&mut self, job: &Job, cancel: &Cancel) -> CancelResult {
        if let Some(updated) = updated_cancel(job, job.cancel.as_deref(), cancel) {
            self.update_job(job.id, |job| job.cancel = Some(updated));
            self.announce_cancel(job, cancel, None);
        }
        self.finish_pending_tasks(job.id, None, Outcome::Cancelled, String::new());
        for part in self.unfinished_parts(job) {
            self.cancel_job(&part, cancel);
        }
        match job.placed_count {
            0 => CancelResult::Cancelled,
            1.. => CancelResult::Stopping,
        }
    }

    pub(in crate::apply) fn cancel_tasks(
        &mut self,
        job: &Job,
        requested: &IndexSet,
        cancel: &Cancel,
    ) -> Result<CancelResult, Rejection> {
        let tasks = match &job.spec.array {
            Some(array) => array
                .tasks()
                .select(requested)
                .map_err(|error| invalid("tasks", error))?,
            None if requested.contains(0) => return Ok(self.cancel_job(job, cancel)),
            None => IndexSet::default(),
        };
        if tasks.is_empty() {
            return Ok(CancelResult::NotFound);
        }
        let tasks = tasks.intersection(&job.unfinished());
        if tasks.is_empty() {
            return Ok(CancelResult::AlreadyFinished);
        }
        self.announce_cancel(job, cancel, Some(tasks.len()));
        let reason = truncated_to(cancel.reason.clone(), limits::TASK_REASON_BYTES_MAX);
        let cancel = &Cancel {
            reason,
            ..cancel.clone()
        };
        if cancel.by.as_ref() != Some(&job.owner) && self.state.has(since::FOREIGN_CANCELS) {
            self.update_array(job.id, |array| {
                array
                    .foreign_cancel
                    .get_or_insert_with(|| Box::new(cancel.clone()));
            });
        }
        let mut result = CancelResult::Cancelled;
        for task in job
            .tasks
            .values()
            .filter(|task| tasks.contains(task.id.index))
        {
            if let Some(updated) = updated_cancel(job, task.cancel.as_deref(), cancel) {
                self.put_task(Task {
                    cancel: Some(updated),
                    ..task.clone()
                });
            }
            if task.attempt().is_some() {
                result = CancelResult::Stopping;
            }
        }
        for placed in job.tasks.values() {
            if placed
                .prefetched()
                .iter()
                .any(|next| tasks.contains(next.index))
            {
                result = CancelResult::Stopping;
                self.update_chain(placed.id, |chain| {
                    for next in chain.iter_mut().filter(|next| tasks.contains(next.index)) {
                        next.cancel = updated_cancel(job, next.cancel.as_deref(), cancel)
                            .or(next.cancel.take());
                    }
                });
            }
        }
        self.finish_pending_tasks(job.id, Some(&tasks), Outcome::Cancelled, String::new());
        Ok(result)
    }

    fn announce_cancel(&mut self, job: &Job, cancel: &Cancel, tasks: Option<u64>) {
        let Some(by) = cancel.by.clone() else {
            return;
        };
        self.emit(Event::CancelRequested {
            job: job.id,
            owner: job.owner.clone(),
            by,
            tasks,
        });
    }
}

/// The cancellation after another request; `None` if it is unchanged. A later request can only
/// shorten the grace period.
fn updated_cancel(job: &Job, previous: Option<&Cancel>, new: &Cancel) -> Option<Box<Cancel>> {
    let is_shorter = |previous| job.grace_period(new) < job.grace_period(previous);
    previous.is_none_or(is_shorter).then(|| {
        Box::new(Cancel {
            grace: new.grace,
            ..previous.unwrap_or(new).clone()
        })
    })
}

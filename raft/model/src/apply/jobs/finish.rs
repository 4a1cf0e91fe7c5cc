//! Finishes tasks, and a job with its last task.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::ApplyContext;
use crate::change::Event;
use crate::id::JobId;
use crate::jobs::FinishedJob;
use crate::jobs::array::Array;
use crate::jobs::attempt::Outcome;
use crate::jobs::dependency::Trigger;
use crate::jobs::index_set::IndexSet;
use crate::jobs::task::{Cancel, FinishedTask, Task};
use crate::limits::ARRAY_RANGES_MAX;
use crate::table::RecordKey;

impl ApplyContext<'_> {
    /// Finishes a task with the outcome of its last attempt.
    pub(in crate::apply) fn finish_placed_task(&mut self, task: Task, outcome: Outcome) {
        let id = task.id.job;
        let Some(spec) = self.state.job(id).and_then(|job| job.spec.array.clone()) else {
            return self.finish_job(id, outcome, Some(task), String::new());
        };
        let exit = task
            .finished_attempts
            .last()
            .map(|result| result.exit)
            .unwrap_or_default();
        let code = exit
            .signal
            .map(|signal| 128 + i32::from(signal))
            .or(exit.code);
        let tasks = spec.indices.subset([task.id.index]);
        self.archive_task(task);
        self.update_array(id, |array| {
            array.finish(&tasks, outcome);
            if !matches!(outcome, Outcome::Succeeded | Outcome::Cancelled) {
                array.failures += 1;
                array.exit_code_max = array.exit_code_max.max(code);
            }
        });
        self.on_tasks_finished(id);
    }

    /// Finishes the tasks of a job that are not on a node: all, or those in `only`. `message` is
    /// for users and may be empty.
    pub(in crate::apply) fn finish_pending_tasks(
        &mut self,
        id: JobId,
        only: Option<&IndexSet>,
        outcome: Outcome,
        message: String,
    ) {
        let Some(job) = self.state.job(id).filter(|job| job.pending_count() > 0) else {
            return;
        };
        let Some(spec) = job.spec.array.clone() else {
            let task = job.tasks.get(&0).cloned();
            return self.finish_job(id, outcome, task, message);
        };
        let selected = only.unwrap_or(&spec.indices);
        let mut tasks = selected.subset(self.state.requeued_tasks_of(id).map(|task| task.index));
        let requeued: Vec<Task> = tasks
            .iter()
            .filter_map(|index| job.tasks.get(&index).cloned())
            .collect();
        for task in requeued {
            self.archive_task(task);
        }
        let none_waits = self.update_array(id, |array| {
            for pending in [&mut array.waiting, &mut array.eligible] {
                tasks.extend(&pending.intersection(selected));
                *pending = pending.difference(selected);
            }
            array.finish(&tasks, outcome);
            if array.message.is_empty() {
                array.message = message;
            }
            array.waiting.is_empty()
        });
        if none_waits == Some(true) {
            self.set_wait(id, None);
        }
        self.on_tasks_finished(id);
    }

    /// Moves a task of an array from the state to disk.
    fn archive_task(&mut self, task: Task) {
        self.mark_dirty(RecordKey::Task(task.id));
        self.state.remove_task(task.id);
        self.changes.finished_tasks.push(FinishedTask {
            id: task.id,
            finished_at: self.now(),
            attempts: task.finished_attempts,
            cancel: task.cancel,
        });
    }

    /// Finishes the array if no task is left. Cancels it at a limit, and a gang that lost a task.
    pub(super) fn on_tasks_finished(&mut self, id: JobId) {
        self.notify_dependents(id, Trigger::TaskEnd);
        let Some(job) = self.state.job(id) else {
            return;
        };
        let (Some(array), Some(spec)) = (&job.array, &job.spec.array) else {
            return;
        };
        if array.unfinished == 0 {
            // A script fails when it loses a step, but the cause is on the node of that step.
            let cause = [Outcome::NodeFailed, Outcome::OutOfMemory]
                .into_iter()
                .find(|cause| {
                    job.outcome_of_first_task() == Some(Outcome::Failed)
                        && array.unsuccessful.contains_key(cause)
                });
            let outcome = cause.unwrap_or_else(|| array.outcome(spec));
            return self.finish_job(id, outcome, None, array.message.clone());
        }
        let has_program_ended = job.outcome_of_first_task().is_some();
        let reason = match spec.max_failures {
            _ if job.cancel.is_some() => return,
            _ if has_program_ended => "the program on the first node has ended".into(),
            Some(max) if array.failures >= max.get() => {
                format!("reached the limit of failed tasks, {max}")
            }
            _ if job.is_gang() && !array.unsuccessful.is_empty() => {
                "a task of the gang did not succeed".into()
            }
            _ if array.range_count() > ARRAY_RANGES_MAX => {
                format!(
                    "its unsuccessful and pending tasks are more than {ARRAY_RANGES_MAX} ranges"
                )
            }
            Some(_) | None => return,
        };
        let cancel = Cancel {
            by: None,
            at: self.now(),
            reason: reason.clone(),
            grace: has_program_ended.then_some(crate::Millis(0)),
            signal: Default::default(),
        };
        self.update_job(id, |job| job.cancel = Some(Box::new(cancel)));
        if !has_program_ended {
            self.update_array(id, |array| array.message = reason);
        }
        self.finish_pending_tasks(id, None, Outcome::Cancelled, String::new());
    }

    /// Moves a job from the state to disk. `task` is that of a plain job, if it was placed.
    fn finish_job(&mut self, id: JobId, outcome: Outcome, task: Option<Task>, message: String) {
        self.set_wait(id, None);
        let Some(job) = self.state.remove_job(id) else {
            return;
        };
        self.retire_checkpoints(&job.owner, id);
        for (owner, upload) in job.spec.attachments().needed(&job.owner) {
            self.use_upload(&owner, upload);
        }
        let tasks = job.tasks.values().map(|task| RecordKey::Task(task.id));
        self.changes
            .dirty
            .extend(tasks.chain([RecordKey::Job(id), RecordKey::Spec(id)]));
        let started_at = task.as_ref().and_then(|task| task.started_at);
        // That request only stopped the tasks that waited for steps.
        let has_ended_by_itself =
            job.spec.placement().first_node_only && outcome != Outcome::Cancelled;
        let finished = FinishedJob {
            id,
            owner: job.owner.clone(),
            submitted_at: job.submitted_at,
            finished_at: self.now(),
            started_at: started_at.or_else(|| job.started_at()),
            spec: job.spec,
            cancel: job
                .cancel
                .map(|cancel| *cancel)
                .filter(|cancel| cancel.by.is_some() || !has_ended_by_itself),
            outcome,
            attempts: task.map(|task| task.finished_attempts).unwrap_or_default(),
            message,
            array: job.array,
        };
        self.record_for_dependents(&finished);
        self.notify_of_end(&finished);
        self.record_for_schedule(&finished);
        let main = finished.spec.attachments().lineage().main_job(id);
        let part = main.and_then(|main| Some((main, finished.array.clone()?)));
        self.changes.finished_jobs.push(finished);
        self.emit(Event::JobFinished {
            job: id,
            owner: job.owner,
            outcome,
        });
        if let Some((main, array)) = part {
            self.finish_delegated(main, id, &array);
        }
    }

    /// Gives the tasks that a job has delegated the outcomes that they have had in its part.
    fn finish_delegated(&mut self, main: JobId, part: JobId, ended: &Array) {
        let Some(spec) = self.state.job(main).map(|job| job.spec.clone()) else {
            return;
        };
        let mut parts = spec.attachments().lineage().parts(main);
        let Some((_, tasks)) = parts.find(|(id, tasks)| *id == part && !tasks.is_empty()) else {
            return;
        };
        self.update_array(main, |array| {
            array.exit_code_max = array.exit_code_max.max(ended.exit_code_max);
            array.started_at = array.started_at.or(ended.started_at);
        });
        self.notify_dependents(main, Trigger::Start);
        for (outcome, failed) in &ended.unsuccessful {
            let failed = tasks.intersection(failed);
            self.finish_pending_tasks(main, Some(&failed), *outcome, ended.message.clone());
        }
        self.finish_pending_tasks(main, Some(tasks), Outcome::Succeeded, String::new());
    }
}

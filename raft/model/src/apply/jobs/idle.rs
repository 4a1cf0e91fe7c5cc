//! Applies the reports of idle attempts: warns their owners, and cancels their tasks.

use alloc::format;

use crate::apply::ApplyContext;
use crate::change::Event;
use crate::id::{JobId, TaskId};
use crate::jobs::Job;
use crate::jobs::idle::{self, IdleLevel, IdleStatus};
use crate::jobs::index_set::IndexSet;
use crate::jobs::task::{Cancel, Task};
use crate::unit::{Millis, Timestamp};

impl ApplyContext<'_> {
    /// Applies a report for which [`idle::IdlePolicy::is_new_report`] is true.
    pub(in crate::apply) fn record_idle(&mut self, id: TaskId, idle_for: Millis) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let Some(attempt) = task.attempt() else {
            return;
        };
        let (level, time) = self.state.policy.idle(job.spec.is_app()).level(idle_for);
        let (previous, node) = (attempt.idle(), attempt.node);
        let description = idle::describe(job.spec.is_app(), !attempt.gpus.is_empty(), time);
        let since = Timestamp(self.now().0.saturating_sub(time.0));
        let since = (level != IdleLevel::Active).then(|| previous.since.unwrap_or(since));
        if previous.level == IdleLevel::Active {
            self.emit(Event::AttemptIdle {
                attempt: id.attempt(attempt.number),
                owner: job.owner.clone(),
                node,
            });
        }
        self.update_control(id, |control| {
            control.idle = IdleStatus {
                level,
                since,
                reports: previous.reports.saturating_add(1),
            };
        });
        match level {
            IdleLevel::Active => {}
            IdleLevel::Warned => self.notify_of_idle(id, node, &description),
            IdleLevel::TimedOut => self.cancel_idle(id, &description),
        }
    }

    /// The tasks of a gang may wait for each other, so it is cancelled once all are idle.
    fn cancel_idle(&mut self, id: TaskId, description: &str) {
        let Some(job) = self.state.job(id.job).cloned() else {
            return;
        };
        let cancel = self.idle_cancel(description);
        if job.array.is_some() && !job.is_gang() {
            // Only ranges of several indices can be rejected.
            let _ = self.cancel_tasks(&job, &IndexSet::from(id.index), &cancel);
        } else if has_timed_out(&job) {
            self.cancel_job(&job, &cancel);
        }
    }

    /// Cancels a gang whose last active task has just finished.
    pub(in crate::apply) fn cancel_gang_if_idle(&mut self, id: JobId) {
        let job = self.state.job(id);
        let job = job.filter(|job| job.cancel.is_none() && has_timed_out(job));
        if let Some(job) = job.cloned() {
            let time = idle::time_text(self.state.policy.idle(job.spec.is_app()).timeout);
            let cancel = self.idle_cancel(&format!("its remaining tasks were idle for {time}"));
            self.cancel_job(&job, &cancel);
        }
    }

    fn idle_cancel(&self, description: &str) -> Cancel {
        Cancel {
            at: self.now(),
            reason: format!("{description}, the idle timeout of the cluster"),
            ..Cancel::default()
        }
    }
}

/// True if the job has attempts, and all have reached the idle timeout.
fn has_timed_out(job: &Job) -> bool {
    let mut attempts = job.tasks.values().filter_map(Task::attempt).peekable();
    attempts.peek().is_some() && attempts.all(|it| it.idle().level == IdleLevel::TimedOut)
}

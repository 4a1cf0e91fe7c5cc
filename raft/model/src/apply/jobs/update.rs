//! Holds, releases and changes jobs.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::num::NonZeroU32;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::change::Event;
use crate::command::{Rejection, Reply, UpdateJobs, UpdateResult};
use crate::id::JobId;
use crate::jobs::Job;
use crate::limits;
use crate::since;
use crate::text::truncated_to;
use crate::users::{Role, UserName};

impl ApplyContext<'_> {
    pub(in crate::apply) fn update_jobs(
        &mut self,
        update: &UpdateJobs,
    ) -> Result<Reply, Rejection> {
        if update.jobs.len() > limits::SELECTED_JOBS_MAX {
            return Err(limit_exceeded(
                "jobs in one update",
                limits::SELECTED_JOBS_MAX,
            ));
        }
        let is_operator = self.has_role(self.user(&update.by)?, Role::Operator);
        if let Some(error) = update.field_error() {
            return Err(invalid(&error.field, error.message));
        }
        let jobs = update
            .jobs
            .iter()
            .filter_map(|id| self.controlled_job(*id, &update.by, is_operator));
        super::edit::check_size(update, jobs.clone())?;
        let ranges = jobs.filter_map(|job| Some(job.array.as_ref()?.range_count()));
        if ranges.sum::<usize>() > limits::UPDATE_RANGES_MAX {
            return Err(limit_exceeded(
                "ranges of tasks in one update",
                limits::UPDATE_RANGES_MAX,
            ));
        }
        let results = update
            .jobs
            .iter()
            .map(|id| (*id, self.update_one(*id, update, is_operator)));
        Ok(Reply::Updated(results.collect()))
    }

    fn update_one(&mut self, id: JobId, update: &UpdateJobs, is_operator: bool) -> UpdateResult {
        let Some(job) = self.controlled_job(id, &update.by, is_operator) else {
            return UpdateResult::NotFound;
        };
        if update.max_running.is_some() && job.array.is_none() {
            return UpdateResult::NotArray;
        }
        if update.max_running.is_some() && job.is_gang() {
            return UpdateResult::Denied("all tasks of a gang run at once".into());
        }
        let restarts = || {
            self.state.has(since::STRICT_CONTROL)
                && job.tasks.values().any(|task| job.is_restarting(task))
        };
        if update.hold == Some(true) && job.pending_count() == 0 && !restarts() {
            return UpdateResult::NotPending;
        }
        if update.hold.is_some() && !is_operator && !self.may_change_hold(job, &update.by) {
            return UpdateResult::HeldByOther;
        }
        let job = job.clone();
        if let Err(reason) = self.edit_job(&job, update, is_operator) {
            return UpdateResult::Denied(reason);
        }
        if let Some(hold) = update.hold {
            if hold {
                self.keep_place(&job);
            }
            let now = self.now();
            self.update_job(id, |job| {
                if job.held_by.is_some() {
                    job.eligible_at = now;
                }
                job.held_by = hold.then(|| Box::new(update.by.clone()))
            });
        }
        if let Some(limit) = update.max_running {
            self.update_array(id, |array| array.max_running = NonZeroU32::new(limit));
        }
        let is_withdrawn = !self.state.job(id).is_some_and(Job::is_schedulable);
        if is_withdrawn || update.nice.is_some() || update.queue.is_some() {
            self.forfeit_promotion(&job);
        }
        self.forfeit_blocked_promotion(id);
        self.emit_update(&job, &update.by, describe(update));
        UpdateResult::Updated
    }

    /// Lets a job keep its age during a hold or a suspension. One that was never released has none.
    pub(super) fn keep_place(&mut self, job: &Job) {
        if self.state.has(since::STRICT_CONTROL) && job.held_by.is_none() {
            self.update_job(job.id, |job| job.aged_since = job.aging_since());
        }
    }

    /// Publishes that a user has changed a job.
    pub(in crate::apply) fn emit_update(&mut self, job: &Job, by: &UserName, change: String) {
        self.emit(Event::JobUpdated {
            job: job.id,
            owner: job.owner.clone(),
            by: by.clone(),
            change: truncated_to(change, limits::CHANGE_BYTES_MAX),
        });
    }

    /// The owner can release their own hold, a manager of the project any but that of an operator.
    fn may_change_hold(&self, job: &Job, by: &UserName) -> bool {
        let Some(holder) = job
            .held_by
            .as_deref()
            .filter(|holder| **holder != job.owner)
        else {
            return true;
        };
        let is_user = self
            .state
            .user(&holder.0)
            .is_some_and(|holder| holder.role == Role::User);
        is_user && self.state.manages(by, &job.spec.project)
    }
}

/// The new values in words.
fn describe(update: &UpdateJobs) -> String {
    let hold = |hold| String::from(if hold { "held" } else { "released" });
    let max_running = |count| match count {
        0 => "any number of tasks at once".into(),
        count => format!("at most {count} tasks at once"),
    };
    let changes = [
        update.hold.map(hold),
        (update.time_limit).map(|limit| format!("time limit {} s", limit.0 / 1000)),
        update.nice.map(|nice| format!("nice {nice}")),
        update.queue.as_ref().map(|queue| format!("queue {queue}")),
        update.max_running.map(max_running),
        update.tags.as_ref().map(|_| "tags replaced".into()),
    ];
    changes.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

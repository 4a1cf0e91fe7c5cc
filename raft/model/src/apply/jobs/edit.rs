//! Changes the time limit, nice value, queue and tags of a job, with the checks of a submission.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::admission::{check_limit, check_queue_limits, check_warning_signal};
use crate::apply::history::audit::rejection_message;
use crate::apply::{ApplyContext, limit_exceeded};
use crate::command::{Rejection, UpdateJobs};
use crate::jobs::Job;
use crate::jobs::control::SetBy;
use crate::jobs::spec::JobSpec;
use crate::limits::UPDATE_SPEC_BYTES_MAX;
use crate::projects::DEFAULT;
use crate::resource::ResourceTime;
use crate::since;
use crate::table::RecordKey;
use crate::unit::Millis;
use crate::users::JobRole;

/// Limits the bytes of the specs that one update writes.
pub(in crate::apply) fn check_size<'a>(
    update: &UpdateJobs,
    jobs: impl Iterator<Item = &'a Job>,
) -> Result<(), Rejection> {
    let added = update.applied_to(&JobSpec::default()).heap_bytes();
    let mut bytes = 0;
    for (position, job) in jobs.enumerate().filter(|_| update.changes_spec()) {
        bytes += job.spec.heap_bytes() + added;
        if position > 0 && bytes > UPDATE_SPEC_BYTES_MAX {
            let name = "bytes of job descriptions in one update";
            return Err(limit_exceeded(name, UPDATE_SPEC_BYTES_MAX));
        }
    }
    Ok(())
}

impl ApplyContext<'_> {
    /// Changes the spec of a job, and records who has set which field. If that is not allowed, it
    /// changes nothing and returns the reason.
    pub(in crate::apply) fn edit_job(
        &mut self,
        job: &Job,
        update: &UpdateJobs,
        is_operator: bool,
    ) -> Result<(), String> {
        let set_by = updated_set_by(job, update, self.job_role(job, &update.by, is_operator))?;
        if update.changes_spec() {
            let mut spec = update.applied_to(&job.spec);
            if spec.queue.is_empty() {
                spec.queue = DEFAULT.into();
            }
            if spec.queue != job.spec.queue && job.placed_count > 0 {
                return Err("it cannot change its queue while it is on a node".into());
            }
            let checked = self.check_edit(job, &mut spec);
            checked.map_err(|rejection| match rejection {
                Rejection::QuotaExceeded { message, .. } | Rejection::Invalid { message, .. } => {
                    message
                }
                other => rejection_message(&other),
            })?;
            if let Some(limit) = update.time_limit {
                self.check_not_ending(job)?;
                self.set_time_limit_of_attempts(job, limit, update.by == job.owner, is_operator)?;
            }
            // Otherwise a job could collect age where it is in nobody's way.
            if spec.nice < job.spec.nice || spec.queue != job.spec.queue {
                let now = self.now();
                self.update_job(job.id, |job| job.restart_wait(now));
            }
            if spec != *job.spec {
                self.mark_dirty(RecordKey::Spec(job.id));
                self.state.replace_spec(job.id, spec);
            }
        }
        if set_by != job.set_by {
            self.update_job(job.id, |job| job.set_by = set_by);
        }
        Ok(())
    }

    /// Checks what the new spec requests beyond the old one. Fills in the default of a new queue.
    fn check_edit(&self, job: &Job, spec: &mut JobSpec) -> Result<(), Rejection> {
        let (owner, old) = (&job.owner, &job.spec);
        if spec.queue != old.queue {
            self.state.limit_auto_memory(owner, spec);
            self.check_queue(owner, spec)?;
            let name = &spec.queue;
            let pending = self.state.queue_usage(owner, name).pending;
            let max = self
                .state
                .queue(name)
                .and_then(|it| it.max_pending_per_user);
            let what = format!("pending jobs of {owner} in queue {name}");
            check_limit(&what, pending, job.pending_count(), max)?;
        }
        if spec.time_limit > old.time_limit {
            self.check_project(owner, spec)?;
        }
        if spec.time_limit > old.time_limit || spec.queue != old.queue {
            // Retries may have grown the memory of a task.
            let grown = job.tasks.values().filter_map(|task| task.grown_memory);
            let mut largest = spec.clone();
            largest.resources.memory = grown.fold(spec.resources.memory, Ord::max);
            check_queue_limits(self.accessible_queue(owner, spec)?, &largest)?;
            self.check_satisfiable(owner, &largest)?;
        }
        if spec.time_limit != old.time_limit && job.pending_count() > 0 {
            check_warning_signal(spec, self.state.has(since::EARLY_WARNINGS))?;
        }
        self.check_class_limit(owner, core::slice::from_ref(spec))?;
        match spec.heap_bytes().saturating_sub(old.heap_bytes()) {
            0 => Ok(()),
            added => self.check_spec_bytes_limit(owner, added),
        }
    }

    /// Fails if a new time limit would reach no attempt, or only some ranks of a gang.
    fn check_not_ending(&self, job: &Job) -> Result<(), String> {
        let last = job.tasks.values().filter(|task| !job.is_restarting(task));
        let causes = Vec::from_iter(last.filter_map(|task| self.why_ending(job, task)));
        let is_all = job.is_gang() || job.pending_count() == 0 && causes.len() == job.tasks.size();
        let cause = causes
            .into_iter()
            .next()
            .filter(|_| is_all && self.state.has(since::STRICT_CONTROL));
        cause.map_or(Ok(()), Err)
    }

    /// Otherwise a job could start with a short time limit, and then delay those it has passed.
    fn check_node_is_not_needed(&self, job: &Job, limit: Millis) -> Result<(), String> {
        let attempts = job.tasks.values().filter_map(|task| task.attempt());
        let allowed = attempts.filter_map(|attempt| {
            let left = self.state.time_until_node_is_needed(job, attempt)?;
            Some(attempt.time_limit(&job.spec)?.plus(left))
        });
        match allowed.min().filter(|max| limit > *max) {
            Some(max) => Err(format!(
                "at most {} s, then another job or a reservation needs its node; ask an operator",
                max.0 / 1000
            )),
            None => Ok(()),
        }
    }

    /// Replaces the time limits of a job's attempts, if the quotas have room. That removes the
    /// extensions, but an owner who raises the limit loses no granted time.
    fn set_time_limit_of_attempts(
        &mut self,
        job: &Job,
        limit: Millis,
        is_by_owner: bool,
        is_operator: bool,
    ) -> Result<(), String> {
        if !is_operator {
            self.check_node_is_not_needed(job, limit)?;
        }
        let attempts = job
            .tasks
            .values()
            .filter_map(|task| Some((task, task.attempt()?)));
        let added = attempts.fold(ResourceTime::default(), |sum, (task, attempt)| {
            let longest = attempt.reserved_time_limit(&job.spec);
            let added = match longest {
                Some(longest) => limit.minus(longest),
                None => limit.plus(job.spec.max_teardown_time()),
            };
            sum.plus(&ResourceTime::of(&job.resources_of(Some(task)), added))
        });
        if added.min(&self.state.unreserved_quota(job)) != added {
            return Err("the additional time exceeds a quota; see goctl quota".into());
        }
        let ids: Vec<_> = job.tasks.values().map(|task| task.id).collect();
        let previous = job
            .spec
            .time_limit
            .filter(|previous| is_by_owner && *previous < limit);
        for id in ids {
            self.update_control(id, |control| {
                control.postpone_if(!is_operator && job.spec.time_limit < Some(limit));
                let granted = previous.map(|previous| previous.plus(control.extension));
                control.extension = granted.unwrap_or_default().minus(limit);
                control.longest_time_limit = control.longest_time_limit.map(|it| it.max(limit));
            });
        }
        Ok(())
    }
}

/// Returns who has set the fields after the update. Fails if one was set by a higher role.
fn updated_set_by(job: &Job, update: &UpdateJobs, role: JobRole) -> Result<SetBy, String> {
    let mut set_by = job.set_by;
    let fields = [
        (
            "time limit",
            update.time_limit.is_some(),
            &mut set_by.time_limit,
        ),
        ("nice value", update.nice.is_some(), &mut set_by.nice),
        ("queue", update.queue.is_some(), &mut set_by.queue),
        ("tags", update.tags.is_some(), &mut set_by.tags),
        (
            "limit of running tasks",
            update.max_running.is_some(),
            &mut set_by.max_running,
        ),
    ];
    for (name, _, previous) in fields.into_iter().filter(|(_, is_set, _)| *is_set) {
        if *previous > role {
            return Err(format!(
                "{previous} has set its {name}; ask them for the change"
            ));
        }
        *previous = role.to_undo(job, &update.by);
    }
    Ok(set_by)
}

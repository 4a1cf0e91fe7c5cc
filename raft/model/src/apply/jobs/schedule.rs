//! Changes schedules, and submits their jobs.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::apply::history::audit::rejection_message;
use crate::apply::{ApplyContext, check_name, limit_exceeded, not_found};
use crate::command::{
    AdvanceSchedule, AuditedAction, ChangeSchedule, ObjectKind, Rejection, RemoveTemplate, Reply,
    RunAction, ScheduleChange, SubmitJobs,
};
use crate::history::accounting::{Actor, AuditResult};
use crate::id::JobId;
use crate::jobs::FinishedJob;
use crate::jobs::schedule::{NextRun, Overlap, Run, RunResult, Schedule, ScheduleSpec};
use crate::jobs::spec::JobSpec;
use crate::jobs::submitter::Submitter;
use crate::limits;
use crate::since;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(in crate::apply) fn change_schedule(
        &mut self,
        command: ChangeSchedule,
    ) -> Result<Reply, Rejection> {
        let ChangeSchedule { user, name, change } = command;
        if !change.is_stop() {
            self.user(&user)?;
        }
        let mut schedule = match (self.state.schedule(&user, &name), &change) {
            (Some(schedule), _) => schedule.clone(),
            (None, ScheduleChange::Put(_, next)) => self.new_schedule(&user, &name, *next)?,
            (None, _) => return Err(not_found(ObjectKind::Schedule, name)),
        };
        match change {
            ScheduleChange::Put(spec, next) => {
                self.check_schedule(&user, &spec)?;
                if spec.cron != schedule.spec.cron || spec.time_zone != schedule.spec.time_zone {
                    schedule.next = schedule.next.and(Some(next));
                    schedule.runs.retain(|run| !run.is_postponed());
                }
                schedule.spec = spec;
                schedule.lacks_read = self.caller_lacks_read();
            }
            ScheduleChange::Pause => pause(&mut schedule),
            ScheduleChange::Resume(next) => schedule.next = schedule.next.or(Some(next)),
            ScheduleChange::Remove { template } => {
                self.mark_dirty(RecordKey::Schedule(user.clone(), name.clone()));
                self.state.schedules.remove_mut(&(user.clone(), name));
                // Rejected if it does not exist, or another schedule uses it.
                let _ = self.remove_template(RemoveTemplate {
                    user,
                    name: template,
                });
                return Ok(Reply::Done);
            }
        }
        schedule.revision = self.at.index;
        self.put_schedule(schedule);
        Ok(Reply::Done)
    }

    /// Pauses the schedules of a disabled account. A thief may have created them.
    pub(in crate::apply) fn pause_schedules(&mut self, user: &UserName) {
        for mut schedule in Vec::from_iter(self.state.schedules_of(user).cloned()) {
            pause(&mut schedule);
            schedule.revision = self.at.index;
            self.put_schedule(schedule);
        }
    }

    pub(in crate::apply) fn advance_schedule(
        &mut self,
        advance: AdvanceSchedule,
    ) -> Result<Reply, Rejection> {
        let current = self
            .state
            .schedule(&advance.user, &advance.name)
            .filter(|schedule| schedule.revision == advance.revision)
            .and_then(|schedule| Some((schedule.clone(), schedule.next?.due_at)));
        let Some((mut schedule, mut due_at)) = current else {
            let what = format!("schedule {} was modified concurrently", advance.name);
            return Err(Rejection::Changed { what });
        };
        if schedule.runs.first().is_some_and(Run::is_postponed) {
            due_at = schedule.runs.remove(0).due_at;
        }
        let result = match advance.action {
            RunAction::Submit(spec) => Some(self.submit_scheduled(&mut schedule, *spec)?),
            RunAction::Skip(reason) => Some(RunResult::Skipped(truncated(reason))),
            RunAction::Postpone(reason) => Some(RunResult::Postponed(truncated(reason))),
            RunAction::Discard => None,
        };
        if let Some(result) = result {
            let at = advance.next.computed_at;
            schedule.runs.insert(0, Run { due_at, at, result });
            schedule.runs.truncate(limits::SCHEDULE_RUNS_MAX);
        }
        schedule.next = Some(advance.next);
        schedule.revision = self.at.index;
        self.put_schedule(schedule);
        Ok(Reply::Done)
    }

    /// Copies the outcome of a job to the run that has submitted it, which outlives the history.
    pub(in crate::apply) fn record_for_schedule(&mut self, job: &FinishedJob) {
        let unfinished = RunResult::Submitted(job.id, None);
        let found = self.state.schedules_of(&job.owner).find_map(|schedule| {
            let index = schedule
                .runs
                .iter()
                .position(|run| run.result == unfinished)?;
            Some((schedule.clone(), index))
        });
        if let Some((mut schedule, index)) = found {
            schedule.runs[index].result = RunResult::Submitted(job.id, Some(job.outcome));
            self.put_schedule(schedule);
        }
    }

    fn submit_scheduled(
        &mut self,
        schedule: &mut Schedule,
        mut spec: JobSpec,
    ) -> Result<RunResult, Rejection> {
        if schedule.spec.overlap == Overlap::Skip
            && let Some(job) = schedule.last_job.and_then(|id| self.state.job(id))
        {
            return Ok(RunResult::Skipped(format!(
                "job {} had not finished",
                job.id
            )));
        }
        let template = self.state.template(&schedule.user, &schedule.spec.template);
        let lacks_read = schedule.lacks_read || template.is_some_and(|found| found.lacks_read);
        let submitter = Submitter {
            lacks_read,
            schedule: Some(schedule.name.clone()),
            ..Submitter::default()
        };
        spec.submitter = self.state.has(since::SUBMITTERS).then(|| submitter.into());
        let id = JobId(self.state.meta.next_job);
        let submitted = self.submit_jobs(SubmitJobs {
            by: schedule.user.clone(),
            key: None,
            specs: vec![spec],
            finished_parents: Default::default(),
            study: None,
        });
        if let Err(rejection) = submitted {
            return Ok(RunResult::Skipped(truncated(rejection_message(&rejection))));
        }
        schedule.last_job = Some(id);
        self.record_actions(vec![AuditedAction {
            actor: Actor {
                user: schedule.user.0.clone(),
                ..Actor::default()
            },
            request: format!("schedule {}: job {id}", schedule.name),
            result: AuditResult::Done,
        }])?;
        Ok(RunResult::Submitted(id, None))
    }

    fn new_schedule(
        &self,
        user: &UserName,
        name: &str,
        next: NextRun,
    ) -> Result<Schedule, Rejection> {
        check_name(name)?;
        if self.state.schedules_of(user).count() >= limits::SCHEDULES_PER_USER_MAX {
            return Err(limit_exceeded(
                &format!("schedules of {user}"),
                limits::SCHEDULES_PER_USER_MAX,
            ));
        }
        if self.state.schedules.size() >= limits::SCHEDULES_MAX {
            return Err(limit_exceeded("schedules", limits::SCHEDULES_MAX));
        }
        Ok(Schedule {
            user: user.clone(),
            name: String::from(name),
            next: Some(next),
            ..Schedule::default()
        })
    }

    fn check_schedule(&self, user: &UserName, spec: &ScheduleSpec) -> Result<(), Rejection> {
        if spec.cron.len().max(spec.time_zone.len()) > limits::CRON_BYTES_MAX {
            return Err(limit_exceeded(
                "bytes of a cron expression or time zone",
                limits::CRON_BYTES_MAX,
            ));
        }
        let template = self.state.template(user, &spec.template);
        if template.is_none_or(|template| template.offer.is_some()) {
            return Err(not_found(ObjectKind::Template, &spec.template));
        }
        Ok(())
    }

    fn put_schedule(&mut self, schedule: Schedule) {
        let key = (schedule.user.clone(), schedule.name.clone());
        self.mark_dirty(RecordKey::Schedule(key.0.clone(), key.1.clone()));
        self.state.schedules.insert_mut(key, schedule);
    }
}

fn pause(schedule: &mut Schedule) {
    schedule.next = None;
    schedule.runs.retain(|run| !run.is_postponed());
}

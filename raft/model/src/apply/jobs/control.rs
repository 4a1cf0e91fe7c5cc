//! Suspends and resumes attempts.
//!
//! The CPUs of an attempt are released only after its node has reported it frozen, and are
//! allocated again before the node is requested to thaw it.

mod requeue;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::change::Event;
use crate::command::{ControlAction, ControlJobs, Rejection, Reply, UpdateResult};
use crate::id::{JobId, TaskId};
use crate::jobs::Job;
use crate::jobs::attempt::Attempt;
use crate::jobs::control::{Control, ControlEvent, Suspension};
use crate::jobs::life::Period;
use crate::jobs::task::{Task, TaskState};
use crate::limits;
use crate::resource::ResourceTime;
use crate::since;
use crate::text::truncated_to;
use crate::unit::Millis;
use crate::users::{JobRole, Role, UserName};

/// The attempts of one job that a command applies to.
struct Selection<'a> {
    job: &'a Job,
    attempts: Vec<(TaskId, &'a Attempt)>,
    command: &'a ControlJobs,
    role: JobRole,
}

impl ApplyContext<'_> {
    pub(in crate::apply) fn control_jobs(
        &mut self,
        command: &ControlJobs,
    ) -> Result<Reply, Rejection> {
        if command.jobs.len() > limits::SELECTED_JOBS_MAX {
            return Err(limit_exceeded(
                "jobs in one update",
                limits::SELECTED_JOBS_MAX,
            ));
        }
        if command.tasks.is_some() && command.jobs.len() != 1 {
            return Err(invalid("tasks", "requires exactly one job"));
        }
        let is_operator = self.has_role(self.user(&command.by)?, Role::Operator);
        let results = command.jobs.iter();
        let results = results.map(|id| (*id, self.control_job(*id, command, is_operator)));
        Ok(Reply::Updated(results.collect()))
    }

    fn control_job(&mut self, id: JobId, command: &ControlJobs, is_operator: bool) -> UpdateResult {
        let Some(job) = self.controlled_job(id, &command.by, is_operator).cloned() else {
            return UpdateResult::NotFound;
        };
        let is_requeue =
            command.action == ControlAction::Requeue && self.state.has(since::STRICT_CONTROL);
        // A rank that went on could finish, and its gang could then not start again.
        let named = command.tasks.as_ref().filter(|tasks| {
            !(is_requeue && job.is_gang() && job.tasks.keys().any(|index| tasks.contains(*index)))
        });
        let is_named = |task: &&Task| named.is_none_or(|tasks| tasks.contains(task.id.index));
        let mut cause = None;
        let tasks = job.tasks.values().filter(is_named).filter(|task| {
            let obstacle = if is_requeue {
                requeue::obstacle(&job, task, command)
            } else {
                self.why_ending(&job, task)
            };
            obstacle.map(|text| cause = Some(text)).is_none()
        });
        let selection = Selection {
            attempts: tasks
                .filter_map(|task| Some((task.id, task.attempt()?)))
                .collect(),
            role: self.job_role(&job, &command.by, is_operator),
            job: &job,
            command,
        };
        let is_idle = selection.attempts.is_empty();
        // Of a whole array, a request changes the tasks that it can reach.
        let needs_all = command.tasks.is_some() || job.is_gang();
        let is_refused = match command.action {
            ControlAction::Resume => {
                is_idle && !(selection.is_whole_array() && job.suspended_by().is_some())
            }
            ControlAction::Suspend => needs_all || is_idle && job.pending_count() == 0,
            ControlAction::Requeue => needs_all || is_idle,
        };
        if let Some(cause) = cause.filter(|_| is_refused && self.state.has(since::STRICT_CONTROL)) {
            return UpdateResult::Denied(cause);
        }
        let result = match command.action {
            ControlAction::Suspend if selection.is_whole_array() => self.suspend_array(&selection),
            ControlAction::Resume if selection.is_whole_array() => self.resume_array(&selection),
            _ if selection.attempts.is_empty() => return UpdateResult::NotRunning,
            ControlAction::Suspend => self.suspend(&selection),
            ControlAction::Resume => self.resume(&selection),
            ControlAction::Requeue => self.requeue(&selection),
        };
        if let Err(reason) = result {
            return UpdateResult::Denied(reason);
        }
        let verb = match command.action {
            ControlAction::Suspend => "suspend",
            ControlAction::Resume => "resume",
            ControlAction::Requeue => "requeue",
        };
        let change = match &command.tasks {
            Some(tasks) => format!("request to {verb} tasks {tasks}"),
            None => format!("request to {verb}"),
        };
        self.emit_update(&job, &command.by, change);
        UpdateResult::Updated
    }

    /// Why it is too late to change the attempt of a task. Its node may not have said so yet.
    pub(super) fn why_ending(&self, job: &Job, task: &Task) -> Option<String> {
        let attempt = task.attempt()?;
        let limit = attempt
            .time_limit(&job.spec)
            .filter(|_| self.state.has(since::STRICT_CONTROL) && attempt.frozen_at().is_none());
        if let Some(cancel) = job.cancel_of(task) {
            Some(cancel.as_obstacle())
        } else if let Some(stop) = attempt.stop() {
            Some(format!("it is being {}", stop.reason))
        } else {
            let is_due = limit.is_some_and(|limit| attempt.elapsed(self.now()) >= limit);
            (is_due || attempt.is_timed_out())
                .then(|| "it has reached its time limit, and is being stopped".into())
        }
    }

    /// The highest role of a user who may change the job.
    pub(in crate::apply) fn job_role(
        &self,
        job: &Job,
        user: &UserName,
        is_operator: bool,
    ) -> JobRole {
        if is_operator {
            JobRole::Operator
        } else if self.state.manages(user, &job.spec.project) {
            JobRole::Manager
        } else {
            JobRole::Owner
        }
    }

    fn suspend_array(&mut self, selection: &Selection<'_>) -> Result<(), String> {
        self.suspend(selection)?;
        let job = selection.job;
        let role = selection.role.to_undo(job, &selection.command.by);
        let role = job.suspended_by().max(Some(role));
        self.forfeit_promotion(job);
        self.keep_place(job);
        self.update_array(job.id, |array| array.suspended_by = role);
        Ok(())
    }

    fn resume_array(&mut self, selection: &Selection<'_>) -> Result<(), String> {
        let job = selection.job;
        if let Some(role) = job.suspended_by().filter(|role| *role > selection.role) {
            return Err(format!("{role} has suspended it; ask them to resume it"));
        }
        self.resume(selection)?;
        if job.suspended_by().is_some() {
            let now = self.now();
            self.update_job(job.id, |job| job.eligible_at = now);
        }
        self.update_array(job.id, |array| array.suspended_by = None);
        self.forfeit_blocked_promotion(job.id);
        Ok(())
    }

    fn suspend(&mut self, selection: &Selection<'_>) -> Result<(), String> {
        let Selection { job, command, .. } = selection;
        let role = selection.role.to_undo(job, &command.by);
        let mut suspensions = Vec::new();
        for (id, attempt) in &selection.attempts {
            let mut suspension = match attempt.suspension() {
                Some(current)
                    if current.role > role
                        && current.resuming
                        && self.state.has(since::STRICT_CONTROL) =>
                {
                    return Err(format!(
                        "{} has suspended it, and it is being resumed",
                        current.by
                    ));
                }
                Some(current) if current.role > role => continue,
                Some(current) => current.clone(),
                None if selection.role == JobRole::Operator => Suspension::default(),
                None => self.limited_suspension(selection, *id, attempt)?,
            };
            if selection.role == JobRole::Operator {
                suspension.max_length = None;
            }
            let count = selection.attempts.len();
            if let Some(reserved) = self.renewed_reservation(job, *id, &suspension, count) {
                (suspension.reserved, suspension.resuming) = (reserved, false);
            } else if self.state.has(since::STRICT_CONTROL) {
                return Err("it has been suspended for as long as policy and quotas allow".into());
            }
            (suspension.by, suspension.role) = (command.by.clone(), role);
            suspensions.push((*id, suspension));
        }
        for (id, suspension) in suspensions {
            self.update_control(id, |control| {
                let current = control.suspension.as_ref();
                let id = current.map_or(control.revision, |current| current.id);
                control.suspension = Some(Suspension { id, ..suspension });
                control.message.clear();
            });
        }
        Ok(())
    }

    /// A suspension for as long as policy, queue and node allow, with its first reservation.
    fn limited_suspension(
        &self,
        selection: &Selection<'_>,
        id: TaskId,
        attempt: &Attempt,
    ) -> Result<Suspension, String> {
        let spec = &selection.job.spec;
        let of_policy = self.state.policy.jobs.max_suspend_time;
        let of_queue = self
            .state
            .queue(&spec.queue)
            .and_then(|it| it.max_time_limit);
        // GPUs and licenses stay taken, so a suspension may at most double the time that they are.
        let is_exclusive = spec.gpu_count() > 0 || !spec.licenses.is_empty();
        let of_job = spec.time_limit.filter(|_| is_exclusive);
        let max = of_queue
            .into_iter()
            .chain(of_job)
            .fold(of_policy, Millis::min);
        let left = max.minus(attempt.suspended_for(self.now()));
        let left = match self.state.time_until_node_is_needed(selection.job, attempt) {
            Some(Millis(0)) => {
                return Err("another job or a reservation needs its node next".into());
            }
            spare => spare.map_or(left, |time| time.min(left)),
        };
        let of_quotas = self.quota_time(selection.job, id, selection.attempts.len());
        match (left, of_quotas) {
            (Millis(0), _) => Err(format!(
                "only an operator may suspend a task for more than {} s in total",
                max.0 / 1000
            )),
            (_, Millis(0)) => Err("its memory would exceed a quota; see goctl quota".into()),
            (left, of_quotas) => Ok(Suspension {
                max_length: Some(left),
                reserved: left.min(of_quotas).min(limits::SUSPEND_RESERVATION),
                ..Suspension::default()
            }),
        }
    }

    /// The reservation with which a suspension can continue; `None` if it must end. Reserving its
    /// whole length at once would keep other jobs of the project from starting.
    fn renewed_reservation(
        &self,
        job: &Job,
        id: TaskId,
        suspension: &Suspension,
        count: usize,
    ) -> Option<Millis> {
        if !suspension.is_expired(self.now()) {
            return Some(suspension.reserved);
        }
        let length = self.now().since(suspension.frozen_at?);
        let of_quotas = suspension.reserved.plus(self.quota_time(job, id, count));
        let wanted = length.plus(limits::SUSPEND_RESERVATION);
        Some(wanted.min(of_quotas).min(suspension.max_length?)).filter(|time| *time > length)
    }

    /// For how long the quotas have room for the memory and GPUs of `count` tasks like this one.
    fn quota_time(&self, job: &Job, id: TaskId, count: usize) -> Millis {
        let resources = job.resources_of(job.tasks.get(&id.index));
        let one = ResourceTime::of(&resources, Millis::seconds(1));
        let second = ResourceTime {
            cpu: 0,
            memory: one.memory.saturating_mul(count as u64).max(1),
            gpus: one.gpus.saturating_mul(count as u64),
        };
        Millis::seconds(self.state.unreserved_quota(job).seconds_at(&second))
    }

    fn resume(&mut self, selection: &Selection<'_>) -> Result<(), String> {
        selection.check_suspensions()?;
        for (id, attempt) in &selection.attempts {
            if attempt.suspension().is_some() {
                self.resume_when_free(*id);
            }
        }
        Ok(())
    }

    /// Resumes those tasks of a plan that are still due, unless their suspension can be renewed.
    pub(in crate::apply) fn resume_due_tasks(&mut self, tasks: &[TaskId]) {
        for id in tasks.iter().take(limits::PLAN_MAX) {
            if !self.state.is_due_to_resume(*id, self.now()) {
                continue;
            }
            let renewed = self.state.task(*id).and_then(|(job, task)| {
                let suspension = task.attempt()?.suspension().filter(|it| !it.resuming)?;
                self.renewed_reservation(job, *id, suspension, 1)
            });
            match renewed {
                Some(reserved) => self.update_control(*id, |control| {
                    if let Some(suspension) = &mut control.suspension {
                        suspension.reserved = reserved;
                    }
                }),
                None => self.resume_when_free(*id),
            }
        }
    }

    fn resume_when_free(&mut self, id: TaskId) {
        if self.state.has_cpus_to_resume(id) {
            return self.end_suspension(id, String::new());
        }
        self.update_control(id, |control| {
            if let Some(suspension) = &mut control.suspension {
                suspension.resuming = true;
            }
        });
    }

    fn end_suspension(&mut self, id: TaskId, message: String) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let Some(attempt) = task.attempt() else {
            return;
        };
        let suspended_for = attempt.suspended_for(self.now());
        let period = attempt
            .frozen_at()
            .filter(|_| self.state.has(since::ATTEMPT_RECORDS))
            .map(|from| Period {
                from,
                length: self.now().since(from),
            });
        if attempt.frozen_at().is_some() {
            self.emit(Event::AttemptResumed {
                attempt: id.attempt(attempt.number),
                owner: job.owner.clone(),
                node: attempt.node,
            });
        }
        self.update_control(id, |control| {
            control.suspension = None;
            if let Some(period) = period {
                period.append_to(&mut control.suspensions);
            }
            control.suspended_for = suspended_for;
            control.message = message;
        });
    }

    /// Applies an event for which [`Attempt::is_new_event`] is true.
    pub(in crate::apply) fn record_control_event(&mut self, id: TaskId, event: ControlEvent) {
        match event {
            ControlEvent::Frozen(_) => self.record_frozen(id),
            ControlEvent::NotFrozen(_, reason) => {
                let reason = truncated_to(reason, limits::TASK_REASON_BYTES_MAX);
                self.end_suspension(id, format!("not suspended: {reason}"));
            }
            ControlEvent::ExtensionRequested(time) => self.extend(id, time),
            ControlEvent::MemoryNeeded(used) => self.grow_in_place(id, used),
            ControlEvent::Kept(code) => {
                let kept = Some((code, self.now()));
                self.update_control(id, |control| control.kept = kept);
            }
            ControlEvent::TimedOut(limit) => {
                self.update_control(id, |control| control.timed_out_at = Some(limit))
            }
            ControlEvent::Idle(time) => self.record_idle(id, time),
            ControlEvent::StepsEnded(steps) => self.update_control(id, |it| it.steps = steps),
        }
    }

    fn record_frozen(&mut self, id: TaskId) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let Some(attempt) = task.attempt() else {
            return;
        };
        let is_limited = attempt
            .suspension()
            .is_some_and(|it| it.max_length.is_some());
        // Waiting for its CPUs could make the suspension outlast the time that the node can spare.
        let must_end = is_limited && self.state.time_until_node_is_needed(job, attempt).is_some();
        let (now, keeps_cpu) = (
            self.now(),
            must_end || self.state.policy.jobs.suspend_keeps_cpu,
        );
        let is_cpu_uncharged = self.state.has(since::ATTEMPT_RECORDS);
        self.emit(Event::AttemptSuspended {
            attempt: id.attempt(attempt.number),
            owner: job.owner.clone(),
            node: attempt.node,
        });
        self.update_control(id, |control| {
            control.postpone_if(is_limited);
            if let Some(suspension) = &mut control.suspension {
                suspension.frozen_at = Some(now);
                suspension.cpu_released = !keeps_cpu;
                suspension.is_cpu_uncharged = is_cpu_uncharged;
            }
        });
    }

    /// Changes the control of a task's attempt, if it has an attempt.
    pub(in crate::apply) fn update_control(
        &mut self,
        id: TaskId,
        change: impl FnOnce(&mut Control),
    ) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let (before, mut task) = (job.share_of(task), task.clone());
        if let TaskState::Placed(attempt) = &mut task.state {
            let control = attempt
                .control
                .get_or_insert_with(|| Control::new(&job.spec));
            control.revision += 1;
            change(control);
            let after = job.share_of(&task);
            if after != before {
                let key = (job.owner.clone(), job.spec.project.clone());
                self.update_allocated(key, |sum| sum.minus(&before).plus(&after));
            }
            self.put_task(task);
        }
    }
}

impl JobRole {
    /// The lowest role that may undo a change by this user. Owners never lock themselves out.
    pub(in crate::apply) fn to_undo(self, job: &Job, by: &UserName) -> JobRole {
        match *by == job.owner {
            true => JobRole::Owner,
            false => self,
        }
    }
}

impl Selection<'_> {
    fn is_whole_array(&self) -> bool {
        self.job.array.is_some() && self.command.tasks.is_none()
    }

    /// Fails if a higher role has suspended one of the attempts.
    fn check_suspensions(&self) -> Result<(), String> {
        for (id, attempt) in &self.attempts {
            if let Some(suspension) = attempt.suspension().filter(|it| it.role > self.role) {
                let by = &suspension.by;
                return Err(format!(
                    "{by} has suspended task {id}; ask them to resume it"
                ));
            }
        }
        Ok(())
    }
}

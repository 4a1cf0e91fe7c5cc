//! Applies status updates of attempts and failures of nodes.
//!
//! A status update counts only if its task, attempt number, fencing token and node match the
//! current attempt; otherwise it is late or a duplicate and is ignored. Updates may therefore be
//! lost, repeated and reordered.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, limit_exceeded, not_found};
use crate::change::Event;
use crate::command::{MarkJobLost, ObjectKind, Rejection, Reply, UpdateAttempts, UpdateNodeStatus};
use crate::history::accounting::UsageRecord;
use crate::id::{AttemptId, JobId, NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::assignment::{AttemptEvent, ExitReport, NotStarted, StatusUpdate};
use crate::jobs::attempt::{Attempt, AttemptResult, Outcome, Phase, StartInfo};
use crate::jobs::control::StopReason;
use crate::jobs::dependency::Trigger;
use crate::jobs::life::LifeRecord;
use crate::jobs::task::{Cancel, Task, TaskState};
use crate::limits;
use crate::nodes::NodeStatus;
use crate::projects::quota::{DailyUsage, QuotaSubject};
use crate::projects::quota_usage;
use crate::resource::{ResourceTime, Resources};
use crate::scheduling::association::RuntimeSample;
use crate::sessions::PortBinding;
use crate::since;
use crate::state::State;
use crate::table::RecordKey;
use crate::unit::{Millis, Timestamp};
use crate::users::Role;

impl State {
    /// An attempt that is on a node, with its job.
    pub fn placed_attempt(&self, wanted: crate::id::AttemptRef) -> Option<(&Job, &Attempt)> {
        let (job, task) = self.task(wanted.attempt.task)?;
        task.attempt()
            .filter(|own| {
                own.number == wanted.attempt.number && own.fencing_token == wanted.fencing_token
            })
            .map(|own| (job, own))
    }

    /// Returns the current attempt that a status update is about; `None` if the update is late or
    /// from the wrong node.
    fn attempt_of_update(&self, node: NodeId, update: &StatusUpdate) -> Option<(&Job, &Attempt)> {
        let (job, task) = self.task(update.attempt.task)?;
        let attempt = task.attempt()?;
        let matches = task.attempt_id() == Some(update.attempt)
            && attempt.fencing_token == update.fencing_token
            && attempt.node == node;
        matches.then_some((job, attempt))
    }

    /// True if a status update changes anything. Others can be acknowledged without a log entry.
    pub fn is_new_status(&self, node: NodeId, update: &StatusUpdate) -> bool {
        let Some((job, attempt)) = self.attempt_of_update(node, update) else {
            return !matches!(update.event, AttemptEvent::Control(_))
                && self.find_prefetched(node, update.attempt_ref()).is_some();
        };
        match &update.event {
            AttemptEvent::Running(_) => attempt.started().is_none(),
            AttemptEvent::PortsBound(_, ports) => {
                let is_requested = |port: &PortBinding| job.spec.ports.contains(&port.container);
                let is_unbound = attempt.ports.is_empty();
                attempt.started().is_none() || is_unbound && ports.iter().any(is_requested)
            }
            AttemptEvent::Exited(_) => true,
            AttemptEvent::Control(event) => {
                attempt.is_new_event(event, &job.spec, &self.policy.idle(job.spec.is_app()))
            }
        }
    }
}

impl ApplyContext<'_> {
    pub(in crate::apply) fn update_attempts(
        &mut self,
        status: UpdateAttempts,
    ) -> Result<Reply, Rejection> {
        if status.updates.len() > limits::STATUS_UPDATES_MAX {
            return Err(limit_exceeded(
                "status updates in one entry",
                limits::STATUS_UPDATES_MAX,
            ));
        }
        for (node, update) in status.updates {
            self.apply_update(node, update);
        }
        Ok(Reply::Done)
    }

    fn apply_update(&mut self, node: NodeId, mut update: StatusUpdate) {
        if !self.state.is_new_status(node, &update) {
            return;
        }
        if matches!(&update.event, AttemptEvent::Exited(report) if report.is_given_back())
            && self.take_back(node, update.attempt_ref()).is_some()
        {
            return;
        }
        self.split_chain(node, update.attempt_ref());
        let id = update.attempt.task;
        self.learn_image(id.job, node, &mut update.event);
        match update.event {
            AttemptEvent::Running(started) => self.record_running(id, started, Vec::new()),
            AttemptEvent::PortsBound(started, ports) => self.record_running(id, started, ports),
            AttemptEvent::Exited(report) => self.record_exit(id, report),
            AttemptEvent::Control(event) => self.record_control_event(id, event),
        }
    }

    /// Records the start, and the published ports that the job requested. Neither changes later.
    fn record_running(&mut self, id: TaskId, mut started: StartInfo, mut ports: Vec<PortBinding>) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let mut task = task.clone();
        let TaskState::Placed(attempt) = &mut task.state else {
            return;
        };
        if attempt.ports.is_empty() {
            ports.retain(|port| job.spec.ports.contains(&port.container));
            ports.truncate(limits::JOB_PORTS_MAX);
            attempt.ports = ports;
        }
        if attempt.started().is_none() {
            started.at = started.at.min(self.now()).max(attempt.placed_at);
            attempt.phase = Phase::Running(started);
            task.started_at.get_or_insert(self.now());
            self.announce_start(id.attempt(attempt.number), attempt.node);
        }
        self.put_task(task);
    }

    /// Emits the event of a start, and notifies dependents if it is the first of the job.
    fn announce_start(&mut self, attempt: AttemptId, node: NodeId) {
        let Some(job) = self.state.job(attempt.task.job) else {
            return;
        };
        let (id, owner, now) = (job.id, job.owner.clone(), self.now());
        let spec = job.spec.clone();
        if job.started_at().is_none() {
            if job.array.is_some() {
                self.update_array(id, |array| array.started_at = Some(now));
            }
            self.notify_dependents(id, Trigger::Start);
            self.notify_of_start(id, node);
        }
        self.record_image(node, &spec.image);
        self.emit(Event::AttemptStarted {
            attempt,
            owner,
            node,
        });
    }

    fn record_exit(&mut self, id: TaskId, mut report: ExitReport) {
        report.truncate();
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let (spec, requested) = (job.spec.clone(), job.resources_of(Some(task)));
        let limits = Resources {
            memory: job
                .spec
                .auto_memory()
                .map_or(requested.memory, |auto| auto.max),
            ..requested
        };
        self.state.correct_outcome(job, task, &mut report);
        let cause = report.why_not_started();
        if self.state.is_free_return(job, task, cause) {
            report.outcome = job
                .cancel_of(task)
                .map_or(Outcome::Requeued, |_| Outcome::Cancelled);
        }
        let mut task = task.clone();
        if report.start_info.is_some() {
            task.started_at.get_or_insert(self.now());
        }
        let Some(attempt) = task.attempt() else {
            return;
        };
        super::outcome::explain(&spec, attempt, &mut report);
        // The report of a failed node has none.
        if report.results.is_none() && !attempt.steps().is_empty() {
            report.results.get_or_insert_default().steps = attempt.steps().into();
        }
        let current = attempt.started().cloned();
        // The exit of a short attempt may arrive before its start, or replace it.
        if current.is_none() && report.start_info.is_some() {
            self.announce_start(id.attempt(attempt.number), attempt.node);
        }
        let mut started = report.start_info.or(current);
        let finished_at = self.correct_times(attempt, started.as_mut(), report.exited_at);
        let elapsed = finished_at.since(attempt.placed_at);
        let since_start = started
            .as_ref()
            .map(|started| finished_at.since(started.at));
        let result = AttemptResult {
            number: attempt.number,
            node: attempt.node,
            node_name: self.node_name(attempt.node),
            fencing_token: attempt.fencing_token,
            placed_at: attempt.placed_at,
            started,
            finished_at,
            suspended_for: attempt
                .suspended_for(finished_at)
                .min(since_start.unwrap_or_default()),
            extension: attempt
                .control
                .as_ref()
                .map_or(Millis(0), |it| it.extension),
            outcome: report.outcome,
            exit: report.status,
            cpu_limit: requested.cpu,
            memory_limit: requested.memory,
            usage: report.usage.clamped(limits, elapsed),
            message: report.message,
            results: report.results,
            record: self
                .state
                .has(since::ATTEMPT_RECORDS)
                .then(|| life_record(&spec, attempt).into()),
        };
        let previous = attempt.chain.is_some().then(|| attempt.clone());
        self.count_short_task(id.job, &result);
        self.learn_usage(id.job, &result);
        self.finish_attempt(task, result, cause);
        if let Some(previous) = previous
            && let Some(chain) = &previous.chain
        {
            self.continue_chain(id.job, &previous, &chain.tasks);
        }
    }

    /// Corrects the start and finish times, which come from the node's clock: the attempt started
    /// after it was placed and has finished by now. The measured runtime is kept if it is possible,
    /// so that a wrong clock on a node does not change the cost.
    fn correct_times(
        &self,
        attempt: &Attempt,
        started: Option<&mut StartInfo>,
        finished_at: Timestamp,
    ) -> Timestamp {
        let (placed_at, now) = (attempt.placed_at, self.now());
        let started_at = started.as_ref().map_or(finished_at, |started| started.at);
        // If the placement is in the future, the leader's clock was wrong: trust the node.
        let max_runtime = (now >= placed_at).then(|| now.since(placed_at));
        let ran = finished_at
            .since(started_at)
            .min(max_runtime.unwrap_or(limits::TIME_LIMIT_MAX));
        let finished_at = finished_at.min(now).max(placed_at.plus(ran));
        if let Some(started) = started {
            started.at = Timestamp(finished_at.0 - ran.0);
        }
        finished_at
    }

    pub(in crate::apply) fn node_name(&self, id: NodeId) -> String {
        self.state
            .nodes
            .get(&id)
            .map(|node| node.name.clone())
            .unwrap_or_default()
    }

    /// Finishes the current attempt: releases its resources, writes the accounting record, and
    /// requeues or finishes the task.
    fn finish_attempt(
        &mut self,
        mut task: Task,
        mut result: AttemptResult,
        cause: Option<NotStarted>,
    ) {
        let Some(job) = self.state.job(task.id.job) else {
            return;
        };
        let (outcome, requested) = (result.outcome, job.resources_of(Some(&task)));
        let share = job.share_of(&task);
        let backoff = self.state.prepare_retry(job, &mut task, &mut result, cause);
        let record = usage_record(job, &task, requested, &result);
        let (time_limit, is_gang) = (job.spec.time_limit, job.is_gang());
        let is_whole_job = is_gang || job.array.is_none();
        self.emit(Event::AttemptFinished {
            attempt: record.attempt,
            owner: record.owner.clone(),
            node: result.node,
            outcome,
            code: result.exit.code,
            requeued: backoff.is_some(),
        });
        self.count_node_failure(&record);
        // A prefetched task has had no resources before its start.
        let is_prefetched = task
            .chain()
            .is_some_and(|first| first.attempt != record.attempt);
        let since = result
            .started
            .as_ref()
            .filter(|_| is_prefetched)
            .map_or(result.placed_at, |started| started.at);
        self.release_share(&record, share, since, time_limit);
        self.record_usage(record);
        if is_gang && task.id.index == 0 && self.state.has(since::WHOLE_GANGS) {
            self.record_gang_run(task.id.job, &result);
        }
        self.record_checkpoint(task.id, &mut result, backoff.is_some());
        task.add_result(result);
        if let Some(backoff) = backoff {
            let now = self.now();
            task.state = TaskState::Requeued {
                since: now,
                not_before: now.plus(backoff),
            };
            let id = task.id.job;
            self.put_task(task);
            // The time that it has run must not count as waiting.
            if is_whole_job {
                self.update_job(id, |job| job.restart_wait(now));
                self.forfeit_blocked_promotion(id);
            }
            if is_gang {
                self.restart_gang(id);
            }
        } else if outcome == Outcome::NotStarted {
            self.finish_placed_task(task, Outcome::SystemError);
        } else if outcome == Outcome::Requeued {
            // Another task of its gang has finished meanwhile.
            self.finish_placed_task(task, Outcome::Cancelled);
        } else {
            let id = task.id.job;
            self.finish_placed_task(task, outcome);
            if is_gang {
                self.cancel_gang_if_idle(id);
            }
        }
    }

    /// A gang has the times and the notifications of a plain job, not those of an array.
    fn record_gang_run(&mut self, id: JobId, result: &AttemptResult) {
        let run = result
            .started
            .as_ref()
            .map(|started| (started.at, result.suspended_for));
        self.update_array(id, |array| array.gang_run = run);
        self.update_job(id, |job| job.idle_notified = false);
    }

    /// Stops the other tasks of a gang when the first one is requeued.
    fn restart_gang(&mut self, id: JobId) {
        let job = self.state.job(id).filter(|job| job.pending_count() == 1);
        let tasks = job.iter().flat_map(|job| job.tasks.values());
        for task in tasks.map(|task| task.id).collect::<Vec<_>>() {
            self.stop_attempt(task, StopReason::GangRestart);
        }
    }

    /// Ends the usage of an attempt in fair share, and keeps its runtime if it ran to its end.
    fn release_share(
        &mut self,
        record: &UsageRecord,
        share: Resources,
        since: Timestamp,
        time_limit: Option<Millis>,
    ) {
        let (key, result) = (
            (record.owner.clone(), record.project.clone()),
            &record.result,
        );
        let association = self.update_allocated(key, |sum| sum.minus(&share));
        if matches!(
            result.outcome,
            Outcome::Succeeded | Outcome::Failed | Outcome::TimedOut
        ) {
            let elapsed = result.finished_at.since(since);
            association.record_runtime(RuntimeSample {
                time_limit,
                elapsed: elapsed.minus(result.suspended_for),
            });
        }
    }

    /// Writes the accounting record of an attempt, and adds its cost to the usage of its owner and
    /// project.
    fn record_usage(&mut self, record: UsageRecord) {
        let subjects = [
            QuotaSubject::User(record.owner.clone()),
            QuotaSubject::Project(record.project.clone()),
        ];
        self.track_disk_usage(record.result.node, &subjects);
        let gpus = if self.state.has(since::GPU_HOURS) {
            record.gpu_time.0
        } else {
            0
        };
        let usage = DailyUsage {
            charged: ResourceTime {
                gpus,
                ..record.charged
            },
            requested: record.requested,
            elapsed: record.result.elapsed(),
        };
        self.changes.usage_records.push(record);
        if usage.charged == ResourceTime::default() {
            return;
        }
        let (now, days) = (self.now(), self.state.policy.jobs.usage_window_days);
        for subject in subjects {
            let current = self.state.usage_histories.get(&subject).cloned();
            let mut history = current.unwrap_or_default();
            history.add(now, days, &usage);
            self.mark_dirty(RecordKey::UsageHistory(subject.clone()));
            self.state.usage_histories.insert_mut(subject, history);
        }
    }

    pub(in crate::apply) fn update_node_status(
        &mut self,
        command: &UpdateNodeStatus,
    ) -> Result<Reply, Rejection> {
        if command.nodes.len() > limits::NODES_MAX {
            return Err(limit_exceeded("nodes", limits::NODES_MAX));
        }
        for (id, status) in &command.nodes {
            self.set_node_status(*id, *status);
        }
        Ok(Reply::Done)
    }

    /// Ignores nodes that were removed in the meantime.
    fn set_node_status(&mut self, id: NodeId, status: NodeStatus) {
        let Ok(mut node) = self.node(id) else {
            return;
        };
        let is_allowed = match (node.status, status) {
            (NodeStatus::Ready | NodeStatus::NotReady, NodeStatus::Suspect | NodeStatus::Down) => {
                true
            }
            (NodeStatus::Suspect, NodeStatus::Down) => true,
            // Only a report of the agent itself makes a node ready or not ready.
            (_, NodeStatus::Initializing | NodeStatus::Ready | NodeStatus::NotReady) => false,
            (NodeStatus::Initializing | NodeStatus::Suspect | NodeStatus::Down, _) => false,
        };
        if !is_allowed {
            return;
        }
        node.status = status;
        node.status_since = self.now();
        let name = node.name.clone();
        self.put_node(node);
        self.emit(Event::NodeStatus { node: id, status });
        if status == NodeStatus::Down {
            self.fail_attempts_on(id, &name);
        }
    }

    /// Fails the attempts of a node that is down if they may be requeued: its agent stopped them
    /// when the lease expired. The others may still run, and stay on the node in state `unknown`.
    /// A gang with one program is stopped, unless it is being restarted.
    fn fail_attempts_on(&mut self, node: NodeId, name: &str) {
        let cannot_restart = |job: &Job| {
            job.cancel.is_some()
                || job.pending_count() == 0
                    && job
                        .tasks
                        .values()
                        .filter_map(Task::attempt)
                        .all(|attempt| attempt.stop().is_none())
        };
        let tasks = self.state.tasks_on(node).filter(|(job, _)| {
            job.spec.requeue || job.spec.placement().first_node_only && cannot_restart(job)
        });
        let tasks = Vec::from_iter(tasks.map(|(job, task)| (task.id, job.spec.requeue)));
        let message = format!("node {name} failed");
        for (id, has_lease) in tasks {
            // Heads of earlier versions end a gang without waiting for its node.
            if has_lease || !self.state.has(since::WHOLE_GANGS) {
                self.fail_lost_attempt(id, &message);
            } else {
                self.stop_gang(id, &message);
            }
        }
    }

    /// Cancels the gang of a task whose node is down, because its steps would wait for that node
    /// forever. The gang ends once that node has confirmed the stop, or the task is marked as lost.
    fn stop_gang(&mut self, lost: TaskId, reason: &str) {
        let job = self.state.job(lost.job).filter(|job| job.cancel.is_none());
        let Some(job) = job.cloned() else {
            return;
        };
        self.stop_attempt(lost, StopReason::NodeDown);
        self.update_array(job.id, |array| array.message = reason.into());
        let cancel = Cancel {
            at: self.now(),
            reason: reason.into(),
            ..Cancel::default()
        };
        self.cancel_job(&job, &cancel);
    }

    pub(in crate::apply) fn mark_job_lost(
        &mut self,
        mark: &MarkJobLost,
    ) -> Result<Reply, Rejection> {
        self.require_role(&mark.by, Role::Operator, "mark a job as lost")?;
        let job = self.state.job(mark.job.job);
        let job = job.ok_or_else(|| not_found(ObjectKind::Job, mark.job))?;
        let indices = mark.job.task.map_or(0..=u32::MAX, |index| index..=index);
        let placed = job
            .tasks
            .range(indices)
            .filter_map(|(_, task)| Some((task.id, task.attempt()?.node)));
        let (lost, others): (Vec<_>, Vec<_>) =
            placed.partition(|(_, node)| self.state.is_down(*node));
        if lost.is_empty() {
            let (_, node) = others
                .first()
                .ok_or_else(|| not_found(ObjectKind::Attempt, mark.job))?;
            let name = self.node_name(*node);
            let what = format!("node {name} is not down: if it is off, wait for its lease to end");
            return Err(Rejection::Conflict { what });
        }
        for (id, _) in lost {
            self.fail_lost_attempt(id, &format!("marked as lost by {}", mark.by));
        }
        Ok(Reply::Done)
    }

    /// Finishes an attempt without a report from its node, and the tasks behind it, which may have
    /// run too.
    fn fail_lost_attempt(&mut self, id: TaskId, message: &str) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let next = task
            .prefetched()
            .first()
            .map(|next| id.job.task_at(next.index));
        let stop = task.attempt().and_then(Attempt::stop);
        let is_for_node = stop.is_some_and(|stop| stop.reason == StopReason::NodeDown);
        let outcome = if job.is_stopping(task) && !is_for_node {
            Outcome::Cancelled
        } else {
            Outcome::NodeFailed
        };
        self.record_lost_checkpoint(id);
        self.record_exit(id, ExitReport::without_start(self.now(), outcome, message));
        if let Some(next) = next {
            self.fail_lost_attempt(next, message);
        }
    }
}

fn life_record(spec: &crate::jobs::spec::JobSpec, attempt: &Attempt) -> LifeRecord {
    let suspensions = attempt
        .control
        .as_ref()
        .map(|control| control.suspensions.clone());
    LifeRecord {
        eligible_at: attempt.eligible_at,
        time_limit: attempt.enforced_time_limit(spec),
        suspensions: suspensions.unwrap_or_default(),
        omitted: None,
        gpus: attempt.gpus.clone(),
    }
}

fn usage_record(
    job: &Job,
    task: &Task,
    requested: Resources,
    result: &AttemptResult,
) -> UsageRecord {
    let attempt = task.attempt();
    let ran = attempt.map(|attempt| quota_usage::charged_time(&job.spec, attempt, result));
    let (ran, suspended) = (ran.unwrap_or_default(), result.suspended_for);
    UsageRecord {
        attempt: task.id.attempt(result.number),
        owner: job.owner.clone(),
        project: job.spec.project.clone(),
        queue: job.spec.queue.clone(),
        name: job.spec.name.clone(),
        requested,
        image: job.spec.image.clone(),
        submitted_at: job.submitted_at,
        eligible_at: attempt.map_or(job.eligible_at, |attempt| attempt.eligible_at),
        charged: ResourceTime {
            gpus: 0,
            ..quota_usage::cost_of(&requested, ran, suspended)
        },
        // A suspended attempt keeps its GPUs.
        gpu_time: Millis(ResourceTime::of(&requested, ran.plus(suspended)).gpus),
        result: AttemptResult {
            results: None,
            record: None,
            ..result.clone()
        },
    }
}

//! Applies status updates of attempts and failures of nodes.
//!
//! A status update counts only if its job, attempt number, fencing token and node match the current
//! attempt; otherwise it is late or a duplicate and is ignored. Updates may therefore be lost,
//! repeated and reordered.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{ApplyContext, limit_exceeded};
use crate::accounting::UsageRecord;
use crate::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use crate::change::Event;
use crate::command::{Rejection, Reply, UpdateAttempts, UpdateNodeStatus};
use crate::id::{JobId, NodeId};
use crate::job::{
    Attempt, AttemptResult, ExitStatus, Job, Outcome, Phase, StartInfo, TaskState, Usage,
};
use crate::limits;
use crate::node::NodeStatus;
use crate::port::{PortBinding, Ports};
use crate::quota::QuotaSubject;
use crate::quota_usage;
use crate::resource::ResourceTime;
use crate::state::State;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::unit::{Millis, Timestamp};

impl State {
    /// Returns the current attempt that a status update is about; `None` if the update is late or
    /// from the wrong node.
    fn attempt_of_update(&self, node: NodeId, update: &StatusUpdate) -> Option<(&Job, &Attempt)> {
        let job = self.job(update.attempt.task.job)?;
        let attempt = job.attempt()?;
        let matches = job.attempt_id() == Some(update.attempt)
            && attempt.fencing_token == update.fencing_token
            && attempt.node == node;
        matches.then_some((job, attempt))
    }

    /// True if a status update changes anything. Others can be acknowledged without a log entry.
    pub fn is_new_status(&self, node: NodeId, update: &StatusUpdate) -> bool {
        let Some((job, attempt)) = self.attempt_of_update(node, update) else {
            return false;
        };
        match &update.event {
            AttemptEvent::Running(_) => attempt.started().is_none(),
            AttemptEvent::PortsBound(_, ports) => {
                let is_requested = |port: &PortBinding| job.spec.ports.contains(&port.container);
                let is_unbound = self.ports_of(job.id).is_empty();
                attempt.started().is_none() || is_unbound && ports.iter().any(is_requested)
            }
            AttemptEvent::Exited(_) => true,
        }
    }
}

impl ApplyContext<'_> {
    pub(super) fn update_attempts(&mut self, status: UpdateAttempts) -> Result<Reply, Rejection> {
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

    fn apply_update(&mut self, node: NodeId, update: StatusUpdate) {
        let current = self.state.attempt_of_update(node, &update);
        let Some((job, attempt)) = current.map(|(job, attempt)| (job.clone(), attempt.clone()))
        else {
            return;
        };
        match update.event {
            AttemptEvent::Running(started) => self.record_running(job, &attempt, started),
            AttemptEvent::PortsBound(started, ports) => {
                self.record_ports(&job, ports);
                self.record_running(job, &attempt, started);
            }
            AttemptEvent::Exited(report) => self.record_exit(job, &attempt, report),
        }
    }

    /// Records the published ports that the job requested. They do not change while it runs.
    fn record_ports(&mut self, job: &Job, mut ports: Vec<PortBinding>) {
        ports.retain(|port| job.spec.ports.contains(&port.container));
        ports.truncate(limits::JOB_PORTS_MAX);
        let ports = Ports(ports);
        if !ports.0.is_empty() && !self.state.ports.contains_key(&job.id) {
            self.mark_dirty(RecordKey::Ports(job.id));
            self.state.ports.insert_mut(job.id, ports);
        }
    }

    fn record_running(&mut self, mut job: Job, attempt: &Attempt, mut started: StartInfo) {
        if attempt.started().is_some() {
            return;
        }
        started.at = started.at.min(self.now()).max(attempt.placed_at);
        let (id, owner, node) = (
            job.task_id().attempt(attempt.number),
            job.owner.clone(),
            attempt.node,
        );
        job.task = TaskState::Allocated(Box::new(Attempt {
            phase: Phase::Running(started),
            ..attempt.clone()
        }));
        self.put_job(job);
        self.emit(Event::AttemptStarted {
            attempt: id,
            owner,
            node,
        });
    }

    fn record_exit(&mut self, job: Job, attempt: &Attempt, report: ExitReport) {
        let current = attempt.started().cloned();
        // The exit of a short attempt may arrive before its start, or replace it.
        if current.is_none() && report.start_info.is_some() {
            self.emit(Event::AttemptStarted {
                attempt: job.task_id().attempt(attempt.number),
                owner: job.owner.clone(),
                node: attempt.node,
            });
        }
        let mut started = report.start_info.or(current);
        let finished_at = self.correct_times(attempt, started.as_mut(), report.exited_at);
        let elapsed = finished_at.since(attempt.placed_at);
        let result = AttemptResult {
            number: attempt.number,
            node: attempt.node,
            node_name: self.node_name(attempt.node),
            fencing_token: attempt.fencing_token,
            placed_at: attempt.placed_at,
            started,
            finished_at,
            outcome: report.outcome,
            exit: report.status,
            usage: report.usage.clamped(job.spec.resources, elapsed),
            message: truncated(report.message),
        };
        self.finish_attempt(job, result);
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

    fn node_name(&self, id: NodeId) -> String {
        self.state
            .nodes
            .get(&id)
            .map(|node| node.name.clone())
            .unwrap_or_default()
    }

    /// Finishes the current attempt: releases its resources, writes the accounting record, and
    /// requeues the task or finishes the job.
    fn finish_attempt(&mut self, mut job: Job, result: AttemptResult) {
        let (id, owner, outcome) = (job.id, job.owner.clone(), result.outcome);
        let job_outcome = if outcome == Outcome::NotStarted {
            Outcome::SystemError
        } else {
            outcome
        };
        let requeue = should_requeue(&job, &result);
        if self.state.ports.remove_mut(&id) {
            self.mark_dirty(RecordKey::Ports(id));
        }
        self.emit(Event::AttemptFinished {
            attempt: job.task_id().attempt(result.number),
            owner: owner.clone(),
            node: result.node,
            outcome,
            code: result.exit.code,
            requeued: requeue,
        });
        self.track_disk_usage(result.node, &job);
        self.record_usage(&job, &result);
        let number = result.number;
        job.finished_attempts.push(result);
        if requeue {
            let now = self.now();
            job.task = TaskState::Pending {
                since: now,
                not_before: now.plus(retry_backoff(number)),
            };
            self.put_job(job);
        } else {
            self.finish_job(job, job_outcome, String::new());
        }
    }

    /// Writes the accounting record of an attempt, and adds its cost to the usage of its owner and
    /// project.
    fn record_usage(&mut self, job: &Job, result: &AttemptResult) {
        let started_at = result.started.as_ref().map(|started| started.at);
        let ran = started_at.map_or(Millis(0), |started_at| result.finished_at.since(started_at));
        let charged = quota_usage::cost(&job.spec, ran);
        let eligible_at = match job.finished_attempts.last() {
            None => job.submitted_at,
            Some(previous) => previous.finished_at,
        };
        self.changes.usage_records.push(UsageRecord {
            attempt: job.task_id().attempt(result.number),
            owner: job.owner.clone(),
            project: job.spec.project.clone(),
            queue: job.spec.queue.clone(),
            name: job.spec.name.clone(),
            requested: job.spec.resources,
            image: job.spec.image.clone(),
            submitted_at: job.submitted_at,
            eligible_at,
            charged,
            result: result.clone(),
        });
        if charged == ResourceTime::default() {
            return;
        }
        let (now, days) = (self.now(), self.state.policy.jobs.usage_window_days);
        let user = QuotaSubject::User(job.owner.clone());
        for subject in [user, QuotaSubject::Project(job.spec.project.clone())] {
            let current = self.state.usage_histories.get(&subject).cloned();
            let mut history = current.unwrap_or_default();
            history.add(now, days, &charged);
            self.mark_dirty(RecordKey::UsageHistory(subject.clone()));
            self.state.usage_histories.insert_mut(subject, history);
        }
    }

    pub(super) fn update_node_status(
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
    /// when the lease expired. The others stay on the node in state `unknown`.
    fn fail_attempts_on(&mut self, node: NodeId, name: &str) {
        let may_requeue = |job: &&Job| job.spec.requeue;
        let ids: Vec<JobId> = self
            .state
            .jobs_on(node)
            .filter(may_requeue)
            .map(|job| job.id)
            .collect();
        for id in ids {
            self.fail_lost_attempt(id, &format!("node {name} failed"));
        }
    }

    /// Finishes an attempt without a report from its node.
    pub(super) fn fail_lost_attempt(&mut self, id: JobId, message: &str) {
        let Some(job) = self.job(id) else { return };
        let Some(attempt) = job.attempt().cloned() else {
            return;
        };
        let outcome = if job.cancel.is_some() {
            Outcome::Cancelled
        } else {
            Outcome::NodeFailed
        };
        let report = ExitReport {
            start_info: None,
            exited_at: self.now(),
            outcome,
            status: ExitStatus::default(),
            usage: Usage::default(),
            message: message.into(),
        };
        self.record_exit(job, &attempt, report);
    }
}

/// True if the task is requeued: the node failed, not the job, and the job allows it or never
/// started. The latter requires that the node reported [`Outcome::NotStarted`]; a missing start is
/// not enough.
fn should_requeue(job: &Job, result: &AttemptResult) -> bool {
    let never_started = result.outcome == Outcome::NotStarted && result.started.is_none();
    let is_node_failure = matches!(
        result.outcome,
        Outcome::SystemError | Outcome::NodeFailed | Outcome::NotStarted
    );
    is_node_failure
        && (job.spec.requeue || never_started)
        && job.cancel.is_none()
        && job.next_attempt() <= limits::ATTEMPTS_MAX
}

/// Exponential backoff: 1 s after the first attempt, 2 s after the second, 4 s after the third.
fn retry_backoff(number: u32) -> Millis {
    let doublings = number.saturating_sub(1).min(limits::ATTEMPTS_MAX);
    Millis(limits::REQUEUE_BACKOFF.0 << doublings)
}

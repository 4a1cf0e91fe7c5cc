//! Writes notifications to outboxes, advances outboxes, and sets the policy for notifications.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{ApplyContext, invalid, limit_exceeded};
use crate::command::{Rejection, Reply};
use crate::id::{JobId, NodeId, TaskId};
use crate::jobs::attempt::{ExitStatus, Outcome};
use crate::jobs::idle::time_text;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Cancel;
use crate::jobs::{FinishedJob, Job};
use crate::limits::{NOTIFICATION_TEXT_BYTES_MAX, NOTIFICATION_UPDATES_MAX, OUTBOXES_PER_USER_MAX};
use crate::nodes::Node;
use crate::notifications::{
    DeliveryFailure, Notification, NotificationKind, NotificationPolicy, NotifyEvent, Outbox,
    OutboxKey, Recipient, UpdateNotifications,
};
use crate::table::RecordKey;
use crate::text::truncated_to;
use crate::unit::Timestamp;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(super) fn set_notification_policy(
        &mut self,
        policy: NotificationPolicy,
    ) -> Result<Reply, Rejection> {
        if let Some((field, message)) = policy.error() {
            return Err(invalid(&format!("notifications.{field}"), message));
        }
        self.check_access_list(&policy.webhook_access)?;
        Arc::make_mut(&mut self.state.policy).notifications = policy;
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    /// Rejects a job whose notifications could not be sent.
    pub(super) fn check_recipients(&self, by: &UserName, spec: &JobSpec) -> Result<(), Rejection> {
        let mut recipients = self.state.recipients(by, spec).into_iter();
        recipients.try_for_each(|recipient| recipient.map(drop))
    }

    pub(super) fn update_notifications(
        &mut self,
        update: UpdateNotifications,
    ) -> Result<Reply, Rejection> {
        let longest = update.outboxes.len().max(update.failures.len());
        if longest.max(update.time_checks.len()) > NOTIFICATION_UPDATES_MAX {
            let name = "updates of notifications in one entry";
            return Err(limit_exceeded(name, NOTIFICATION_UPDATES_MAX));
        }
        for task in update.time_checks {
            self.notify_of_time(task);
        }
        for (key, failure) in update.failures {
            self.record_delivery_failure(key, failure);
        }
        for (position, (key, delivered)) in update.outboxes.into_iter().enumerate() {
            // With the time, ids stay unique after a backup has been restored.
            let id = format!("msg_{}_{}_{position}", self.now().0, self.at.index.0);
            self.advance_outbox(key, delivered.as_ref(), id);
        }
        Ok(Reply::Done)
    }

    /// Ignores the failure of a message that has left its outbox.
    fn record_delivery_failure(&mut self, key: OutboxKey, mut failure: DeliveryFailure) {
        let now = self.now();
        let outbox = self.state.outboxes.get_mut(&key).filter(|outbox| {
            (outbox.message.as_ref()).is_some_and(|message| message.id == failure.message)
        });
        if let Some(outbox) = outbox {
            failure.reason = truncated_to(failure.reason, NOTIFICATION_TEXT_BYTES_MAX);
            outbox.failure = Some((now, failure));
            self.mark_dirty(RecordKey::Outbox(key.0, key.1));
        }
    }

    /// Removes a delivered message. Then creates the next one, or removes the empty outbox.
    fn advance_outbox(&mut self, key: OutboxKey, delivered: Option<&String>, next_id: String) {
        let now = self.now();
        let Some(outbox) = self.state.outboxes.get_mut(&key) else {
            return;
        };
        let policy = &self.state.policy.notifications;
        if let Some(done) = (outbox.message).take_if(|message| Some(&message.id) == delivered) {
            (outbox.failure).take_if(|(_, it)| !it.is_dropped || it.message != done.id);
        }
        if outbox.can_advance(policy, now) {
            if outbox.next.items.is_empty() {
                self.state.outboxes.remove_mut(&key);
            } else {
                outbox.create_message(next_id, policy, now);
            }
        }
        self.mark_dirty(RecordKey::Outbox(key.0, key.1));
    }

    /// Notifies of the first start of a job.
    pub(super) fn notify_of_start(&mut self, id: JobId, node: NodeId) {
        let job = self.state.job(id);
        let Some(job) = job.filter(|job| requests(&job.spec, NotifyEvent::Begin)) else {
            return;
        };
        let mut notification = Notification::of_active(job, NotificationKind::Started, self.now());
        notification.node = self.node_name(node);
        self.add_notification(&job.owner.clone(), &job.spec.clone(), &notification);
    }

    fn notify_of_time(&mut self, id: TaskId) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let (Some((percent, elapsed)), Some(attempt)) = (
            job.time_due(task, self.now(), self.state.meta.version),
            task.attempt(),
        ) else {
            return;
        };
        if percent > job.time_notified {
            let kind = NotificationKind::TimeUsed(percent);
            let mut notification = Notification::of_active(job, kind, self.now());
            notification.node = self.node_name(attempt.node);
            notification.elapsed = Some(elapsed);
            if notification.is_array {
                notification.message = format!("task {id} is the first to do so");
            }
            self.add_notification(&job.owner.clone(), &job.spec.clone(), &notification);
        }
        self.update_job(id.job, |job| job.time_notified = percent);
    }

    /// Warns of an idle attempt. A job that requests `fail` is warned if it would be cancelled.
    pub(super) fn notify_of_idle(&mut self, id: TaskId, node: NodeId, description: &str) {
        let is_app = self.state.job(id.job).is_some_and(|job| job.spec.is_app());
        let timeout = self.state.policy.idle(is_app).timeout;
        let job = self.state.job(id.job).filter(|job| {
            let is_at_risk = timeout.0 > 0 && requests(&job.spec, NotifyEvent::Fail);
            !job.idle_notified && (is_at_risk || requests(&job.spec, NotifyEvent::Idle))
        });
        let Some(job) = job else {
            return;
        };
        let mut notification = Notification::of_active(job, NotificationKind::Idle, self.now());
        notification.node = self.node_name(node);
        notification.message = match notification.is_array {
            true => format!("task {id} is the first; {description}"),
            false => description.into(),
        };
        if timeout.0 > 0 {
            notification.message += &format!("; it is cancelled after {}", time_text(timeout));
        }
        self.add_notification(&job.owner.clone(), &job.spec.clone(), &notification);
        if notification.is_array {
            self.update_job(id.job, |job| job.idle_notified = true);
        }
    }

    pub(super) fn notify_of_end(&mut self, job: &FinishedJob) {
        let is_failure = if job.outcome == Outcome::Cancelled {
            cancel_of(job).is_some_and(|cancel| cancel.by.as_ref() != Some(&job.owner))
        } else {
            job.outcome != Outcome::Succeeded
        };
        let spec = &job.spec;
        if requests(spec, NotifyEvent::End) || is_failure && requests(spec, NotifyEvent::Fail) {
            self.add_notification(&job.owner, spec, &Notification::of_finished(job));
        }
    }

    /// Mails a user whose results take space on a full node, if the cluster can.
    pub(super) fn notify_of_full_node(&mut self, user: &UserName, node: &Node) {
        let has_address = self
            .state
            .user(&user.0)
            .is_some_and(|account| !account.mail.is_empty());
        if !has_address || self.state.policy.notifications.smtp.is_none() {
            return;
        }
        let users = self.state.describe_disk_users(node.id);
        let notification = Notification {
            job: JobId(0),
            name: String::new(),
            kind: NotificationKind::NodeFull,
            at: self.now(),
            is_array: false,
            node: node.name.clone(),
            elapsed: None,
            exit: ExitStatus::default(),
            tasks: Vec::new(),
            message: truncated_to(users, NOTIFICATION_TEXT_BYTES_MAX),
        };
        self.add_to_outbox(user, Recipient::Account, notification);
    }

    /// Adds a notification for the recipients that the job may still notify.
    fn add_notification(&mut self, owner: &UserName, spec: &JobSpec, notification: &Notification) {
        for recipient in self.state.recipients(owner, spec).into_iter().flatten() {
            self.add_to_outbox(owner, recipient, notification.clone());
        }
    }

    fn add_to_outbox(
        &mut self,
        owner: &UserName,
        mut recipient: Recipient,
        notification: Notification,
    ) {
        let is_new = !(self.state.outboxes).contains_key(&(owner.clone(), recipient.key()));
        if is_new && self.state.outboxes_of(owner).count() >= OUTBOXES_PER_USER_MAX {
            recipient = Recipient::Account;
        }
        let key = (owner.clone(), recipient.key());
        if !self.state.outboxes.contains_key(&key) {
            (self.state.outboxes).insert_mut(key.clone(), Outbox::new(recipient));
        }
        if let Some(outbox) = self.state.outboxes.get_mut(&key) {
            outbox.next.add(notification);
        }
        self.mark_dirty(RecordKey::Outbox(key.0, key.1));
    }
}

fn requests(spec: &JobSpec, event: NotifyEvent) -> bool {
    (spec.notify.as_ref()).is_some_and(|notify| notify.events.contains(&event))
}

impl Notification {
    /// Creates a notification without details about an unfinished job.
    fn of_active(job: &Job, kind: NotificationKind, at: Timestamp) -> Notification {
        Notification {
            job: job.id,
            name: job.spec.name.clone(),
            kind,
            at,
            is_array: job.array.is_some(),
            node: String::new(),
            elapsed: None,
            exit: ExitStatus::default(),
            tasks: Vec::new(),
            message: String::new(),
        }
    }

    /// Creates the notification about the end of a job.
    fn of_finished(job: &FinishedJob) -> Notification {
        let last = job.attempts.last();
        let mut notification = Notification {
            job: job.id,
            name: job.spec.name.clone(),
            kind: NotificationKind::Finished(job.outcome),
            at: job.finished_at,
            is_array: job.array.is_some(),
            node: last.map(|last| last.node_name.clone()).unwrap_or_default(),
            elapsed: last.and_then(|last| last.started.is_some().then(|| last.elapsed())),
            exit: last.map(|last| last.exit).unwrap_or_default(),
            tasks: Vec::new(),
            message: truncated_to(end_message(job), NOTIFICATION_TEXT_BYTES_MAX),
        };
        if let Some(array) = &job.array {
            let counts = array.unsuccessful.iter().map(|(to, set)| (*to, set.len()));
            let unsuccessful: u64 = counts.clone().map(|(_, count)| count).sum();
            let succeeded = job.spec.task_count().saturating_sub(unsuccessful);
            let counts = [(Outcome::Succeeded, succeeded)].into_iter().chain(counts);
            notification.tasks = counts.filter(|(_, count)| *count > 0).collect();
            let run = array
                .gang_run
                .or(array.started_at.map(|at| (at, crate::Millis(0))));
            notification.elapsed =
                run.map(|(at, suspended)| job.finished_at.since(at).minus(suspended));
            notification.exit.code = array.exit_code_max;
        }
        notification
    }
}

/// The cancellation of a job, or else that of some of its tasks by another than its owner.
fn cancel_of(job: &FinishedJob) -> Option<&Cancel> {
    let of_tasks = || job.array.as_ref()?.foreign_cancel.as_deref();
    job.cancel.as_ref().or_else(of_tasks)
}

/// Why a job has finished, beyond its outcome and exit status.
fn end_message(job: &FinishedJob) -> String {
    let cancel = cancel_of(job).filter(|_| job.outcome == Outcome::Cancelled);
    match cancel.and_then(|cancel| Some((cancel.by.as_ref()?, &cancel.reason))) {
        _ if !job.message.is_empty() => job.message.clone(),
        Some((by, reason)) if reason.is_empty() => format!("requested by {by}"),
        Some((by, reason)) => format!("requested by {by} ({reason})"),
        None => (job.attempts.last()).map_or_else(String::new, |last| last.message.clone()),
    }
}

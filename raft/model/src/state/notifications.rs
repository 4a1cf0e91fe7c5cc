//! Read access to outboxes, and the recipients that a job may notify.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use crate::command::Rejection;
use crate::id::TaskId;
use crate::jobs::Job;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::limits::NOTIFICATION_UPDATES_MAX;
use crate::notifications::{NotifySpec, Outbox, OutboxKey, Recipient};
use crate::projects::quota::QuotaSubject;
use crate::since;
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;
use crate::users::secret::SecretKind;

impl State {
    /// All outboxes, by user.
    pub fn outboxes(&self) -> impl Iterator<Item = (&OutboxKey, &Outbox)> {
        self.outboxes.iter()
    }

    /// The outboxes of one user.
    pub fn outboxes_of<'a>(&'a self, owner: &'a UserName) -> impl Iterator<Item = &'a Outbox> {
        let from = self.outboxes.range((owner.clone(), String::new())..);
        let own = from.take_while(move |((user, _), _)| user == owner);
        own.map(|(_, outbox)| outbox)
    }

    /// Tasks for [`crate::notifications::UpdateNotifications::time_checks`], one of each job. Reads
    /// every task that is on a node.
    pub fn due_time_checks(&self, now: Timestamp) -> Vec<TaskId> {
        let placed = self.nodes_with_tasks().flat_map(|node| self.tasks_on(node));
        let due = placed.filter(|(job, task)| job.time_due(task, now, self.meta.version).is_some());
        let by_job: BTreeMap<_, _> = due.map(|(job, task)| (job.id, task.id)).collect();
        let tasks = by_job.into_values();
        tasks.take(NOTIFICATION_UPDATES_MAX).collect()
    }

    /// Each recipient that a job requests, or why the job may not notify it.
    pub(crate) fn recipients(
        &self,
        owner: &UserName,
        spec: &JobSpec,
    ) -> Vec<Result<Recipient, Rejection>> {
        let Some(notify) = spec.notify.as_deref() else {
            return Vec::new();
        };
        let wants_mail = notify.mail_user.is_some() || notify.webhook.is_none();
        let mail = wants_mail.then(|| self.mail_recipient(owner, notify));
        let webhook = notify.webhook.as_deref();
        let webhook = webhook.map(|name| self.webhook_recipient(owner, &spec.project, name));
        mail.into_iter().chain(webhook).collect()
    }

    fn mail_recipient(
        &self,
        owner: &UserName,
        notify: &NotifySpec,
    ) -> Result<Recipient, Rejection> {
        let policy = &self.policy.notifications;
        let own = self.users.get(owner).map_or("", |user| &user.mail);
        let address = notify.mail_user.as_deref().unwrap_or(own);
        let what = if policy.smtp.is_none() {
            "this cluster has no mail server for notifications".into()
        } else if address.is_empty() {
            format!("the account of {owner} has no mail address for notifications")
        } else if address.eq_ignore_ascii_case(own) {
            return Ok(Recipient::Account);
        } else if policy.allows_mail_to(address) {
            return Ok(Recipient::Mail(address.into()));
        } else {
            format!("{address} is neither the address of {owner} nor in an allowed domain")
        };
        Err(Rejection::Forbidden { what })
    }

    fn webhook_recipient(
        &self,
        owner: &UserName,
        project: &str,
        name: &str,
    ) -> Result<Recipient, Rejection> {
        if !(self.policy.notifications.webhook_access).allows(owner, project) {
            let what = format!("{owner} may not use webhooks");
            return Err(Rejection::Forbidden { what });
        }
        let is_member = self.member_project(owner, project).is_some();
        let secret = self.resolve_secret(owner, project, name).filter(|secret| {
            matches!(secret.kind, SecretKind::Webhook { .. })
                && (is_member || matches!(secret.owner, QuotaSubject::User(_)))
        });
        let secret = secret.ok_or_else(|| Rejection::Invalid {
            field: String::from("webhook"),
            message: format!("no secret {name} has a webhook: see `goctl secret set --webhook`"),
        })?;
        Ok(Recipient::Webhook(secret.owner.clone(), name.into()))
    }
}

impl Job {
    /// The new value of [`Job::time_notified`], if it must change for this running task, and the
    /// run time of the task.
    ///
    /// The value of a plain job or a gang falls after a requeue or with a longer time limit, so
    /// that its owner is warned again. An array warns only once for each share.
    pub(crate) fn time_due(
        &self,
        task: &Task,
        now: Timestamp,
        version: u8,
    ) -> Option<(u8, Millis)> {
        let events = &self.spec.notify.as_ref()?.events;
        let attempt = task.attempt().filter(|it| it.started().is_some())?;
        let (limit, elapsed) = (attempt.time_limit(&self.spec)?, attempt.elapsed(now));
        let used = elapsed.0.saturating_mul(100) / limit.0.max(1);
        let shares = events.iter().filter_map(|event| event.percent());
        let due = shares.filter(|share| u64::from(*share) <= used).max();
        let due = due.unwrap_or(0);
        let is_one = self.array.is_none() || self.is_gang() && version >= since::WHOLE_GANGS;
        let is_first = self.tasks.keys().next() == Some(&task.id.index);
        let changes = if is_one {
            is_first && due != self.time_notified
        } else {
            due > self.time_notified
        };
        changes.then_some((due, elapsed))
    }
}

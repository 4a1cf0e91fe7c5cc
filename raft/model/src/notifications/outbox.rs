//! The outbox of one user for one recipient: at most one message, and the digest after it.
//!
//! Notifications are added to the digest. Once the message is delivered and the rate limit allows
//! it, the digest becomes the next message and gets its id. A message never changes, so every
//! leader sends the same content with the same id.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;
use serde::{Deserialize, Serialize};

use super::{Notification, NotificationKind, NotificationPolicy};
use crate::limits::{
    DELIVERY_FAILURE_RETENTION, DIGEST_ITEMS_MAX, MESSAGE_BURST_MAX, WEBHOOK_INTERVAL,
};
use crate::projects::quota::QuotaSubject;
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;

/// The owner of the jobs, and [`Recipient::key`].
pub type OutboxKey = (UserName, String);

/// Where messages go.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Recipient {
    /// The mail address that the user's account has at the time of delivery.
    Account,
    /// Another mail address.
    Mail(String),
    /// The webhook in the secret with this owner and name.
    Webhook(QuotaSubject, String),
}

/// Undelivered notifications, and the rate limit of their recipient.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outbox {
    /// The recipient.
    pub recipient: Recipient,
    /// The message that the leader is delivering.
    pub message: Option<Message>,
    /// Notifications for the next message.
    pub next: Digest,
    /// When the whole burst of messages is allowed again (generic cell rate algorithm).
    pub refilled_at: Timestamp,
    /// The last failure and its time, until a message is delivered.
    pub failure: Option<(Timestamp, DeliveryFailure)>,
}

/// Why a message was not delivered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeliveryFailure {
    /// The id of the message.
    pub message: String,
    /// The reason, for users.
    pub reason: String,
    /// True if the message is given up, false if it is retried.
    pub is_dropped: bool,
}

/// One mail, or one request to a webhook.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Message {
    /// The unique id.
    pub id: String,
    /// When it was created.
    pub created_at: Timestamp,
    /// Its notifications; at least one.
    pub digest: Digest,
}

/// Any number of notifications in limited space.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Digest {
    /// At most [`DIGEST_ITEMS_MAX`] of them, oldest first. Failures replace others.
    pub items: Vec<Notification>,
    /// The number of all, by kind.
    pub counts: BTreeMap<NotificationKind, u64>,
}

impl Recipient {
    /// The text that identifies it among the recipients of a user.
    pub fn key(&self) -> String {
        match self {
            Recipient::Account => "account".into(),
            Recipient::Mail(address) => format!("mail {}", address.to_ascii_lowercase()),
            Recipient::Webhook(owner, name) => format!("webhook {name} of {owner}"),
        }
    }

    /// True for a webhook, false for mail.
    pub fn is_webhook(&self) -> bool {
        matches!(self, Recipient::Webhook(..))
    }
}

impl Digest {
    /// Number of notifications, including those that are only counted.
    pub fn total(&self) -> u64 {
        self.counts.values().sum()
    }

    /// Adds a notification.
    pub fn add(&mut self, notification: Notification) {
        *self.counts.entry(notification.kind).or_default() += 1;
        if self.items.len() >= DIGEST_ITEMS_MAX {
            let replaceable = self.items.iter().rposition(|item| !item.kind.is_failure());
            let Some(index) = replaceable.filter(|_| notification.kind.is_failure()) else {
                return;
            };
            self.items.remove(index);
        }
        self.items.push(notification);
    }
}

impl Outbox {
    /// Creates an empty outbox.
    pub(crate) fn new(recipient: Recipient) -> Outbox {
        Outbox {
            recipient,
            message: None,
            next: Digest::default(),
            refilled_at: Timestamp(0),
            failure: None,
        }
    }

    /// True if the next message can be created, or if the outbox is empty and can be removed.
    pub fn can_advance(&self, policy: &NotificationPolicy, now: Timestamp) -> bool {
        let interval = self.interval(policy);
        let is_recent = |(at, _): &(Timestamp, _)| now.since(*at) < DELIVERY_FAILURE_RETENTION;
        let allowed = match self.next.items.is_empty() {
            true if self.failure.as_ref().is_some_and(is_recent) => return false,
            true => 0,
            false => interval.0 * (MESSAGE_BURST_MAX - 1),
        };
        self.message.is_none() && self.refill_time(interval, now).0 <= allowed
    }

    /// Turns the digest into the message. Requires [`Outbox::can_advance`].
    pub(crate) fn create_message(
        &mut self,
        id: String,
        policy: &NotificationPolicy,
        now: Timestamp,
    ) {
        let interval = self.interval(policy);
        self.refilled_at = now.plus(self.refill_time(interval, now)).plus(interval);
        self.message = Some(Message {
            id,
            created_at: now,
            digest: mem::take(&mut self.next),
        });
    }

    fn interval(&self, policy: &NotificationPolicy) -> Millis {
        match self.recipient.is_webhook() {
            true => WEBHOOK_INTERVAL,
            false => policy.mail_interval,
        }
    }

    /// The time until `refilled_at`. Zero if that is later than the rate limit can have set it:
    /// the clock was wrong, or the interval has been shortened.
    fn refill_time(&self, interval: Millis, now: Timestamp) -> Millis {
        let left = self.refilled_at.since(now);
        match left.0 > interval.0 * MESSAGE_BURST_MAX {
            true => Millis(0),
            false => left,
        }
    }
}

//! Notifications about jobs: what a job requests, and what is reported about it.
//!
//! The log entry that starts or finishes a job also writes the notification to an [`Outbox`]. The
//! leader delivers it from there (ADR 26).

mod outbox;
mod policy;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
pub use primitives::NotifyEvent;
use serde::{Deserialize, Serialize};

pub use self::outbox::{DeliveryFailure, Digest, Message, Outbox, OutboxKey, Recipient};
pub use self::policy::{NotificationPolicy, Smtp, SmtpSecurity};
pub(crate) use self::policy::{mail_domain, webhook_url_error};

use crate::id::{JobId, TaskId};
use crate::jobs::result::{ExitStatus, Outcome};
use crate::unit::{Millis, Timestamp};

/// The notifications that a job requests.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NotifySpec {
    /// When to notify.
    pub events: BTreeSet<NotifyEvent>,
    /// The mail address. `None`: that of the owner's account, unless there is a webhook.
    pub mail_user: Option<String>,
    /// The name of a secret of the kind [`crate::users::secret::SecretKind::Webhook`].
    pub webhook: Option<String>,
}

/// What happened to a job.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum NotificationKind {
    /// It has started.
    Started,
    /// An attempt has used this many percent of the time limit.
    TimeUsed(u8),
    /// It has finished.
    Finished(Outcome),
    /// An attempt is idle.
    Idle,
    /// A node with results of the user is full. This is about no single job, so the id is 0.
    #[serde(with = "versioned::UnitVariantSince::<5>")]
    NodeFull,
}

/// One event of one job. Contains all that is reported, so that delivery needs no history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Notification {
    /// The job.
    pub job: JobId,
    /// The name of the job.
    pub name: String,
    /// What happened.
    pub kind: NotificationKind,
    /// When it was committed.
    pub at: Timestamp,
    /// True for an array.
    pub is_array: bool,
    /// The name of the node; empty if there is none.
    pub node: String,
    /// How long the attempt or the array has run; `None` if it has not started.
    pub elapsed: Option<Millis>,
    /// The exit status of the last attempt. For an array, the highest exit code.
    pub exit: ExitStatus,
    /// Number of tasks of a finished array, by outcome.
    pub tasks: Vec<(Outcome, u64)>,
    /// Details of the outcome; may be empty.
    pub message: String,
}

impl NotificationKind {
    /// True for an end that is neither a success nor a cancellation.
    pub fn is_failure(self) -> bool {
        matches!(self, NotificationKind::Finished(outcome)
            if outcome != Outcome::Succeeded && outcome != Outcome::Cancelled)
    }
}

/// See [`crate::Command::UpdateNotifications`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UpdateNotifications {
    /// Outboxes to advance, each with the id of its message if that is delivered or given up.
    pub outboxes: Vec<(OutboxKey, Option<String>)>,
    /// New reasons why messages were not delivered. Recorded before the outboxes advance.
    pub failures: Vec<(OutboxKey, DeliveryFailure)>,
    /// Tasks that may have used a requested share of their time limit. `apply` checks them again.
    pub time_checks: Vec<TaskId>,
}

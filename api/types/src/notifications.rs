//! Notifications by mail and webhooks: the events of a job, and the cluster-wide policy.

pub mod event;

use std::fmt;

pub use primitives::{NotifyEvent, SmtpSecurity};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::projects::AccessList;

/// Why the last message of a user to a recipient was not delivered. Kept for a day.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct DeliveryFailure {
    /// A mail address, or `webhook` and the name of its secret.
    pub recipient: String,
    /// Time of the first failure with this reason.
    pub time: String,
    /// The reason, as text.
    pub reason: String,
    /// True if the message was given up, false if it is being retried.
    pub dropped: bool,
}

/// Policy for notifications. Absent fields are reset to their defaults.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NotificationPolicy {
    /// Mail server. Without one, jobs cannot request mail.
    pub smtp: Option<Smtp>,
    /// Domains in which users may name any address. That of their account is always allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mail_domains: Vec<String>,
    /// Seconds between two mails of one user to one address, after the first five. Default: 600.
    pub mail_interval_seconds: Option<u64>,
    /// Who may use webhooks.
    #[serde(default)]
    pub webhook_access: AccessList,
    /// Networks (CIDR) that webhooks must not reach, besides private and special ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub internal_networks: Vec<String>,
    /// Networks (CIDR) that webhooks may reach even if they are internal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_networks: Vec<String>,
    /// CA certificates (PEM) that are trusted besides those of the system.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ca_pem: String,
}

/// A mail server.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Smtp {
    /// Host name or IP address.
    pub host: String,
    /// TCP port. Default: 587 for `starttls`, 465 for `tls`, 25 for `none`.
    pub port: Option<u16>,
    /// Encryption of the connection.
    #[serde(default)]
    pub security: SmtpSecurity,
    /// Address of the sender.
    pub from: String,
    /// User name, if the server requires a login.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub login: String,
    /// Password. It is never returned. Unchanged if absent, unless host, port or login change.
    pub password: Option<String>,
}

/// Omits the password.
impl fmt::Debug for Smtp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Smtp")
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
}

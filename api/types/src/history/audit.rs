//! The audit log, and checks of permissions.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// An event of the audit log: who requested what, from where, and with which result.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AuditEvent {
    /// Index of the log entry that holds the event.
    pub index: u64,
    /// Time at which the event was committed, by the cluster's clock.
    pub time: String,
    /// Authenticated user. Empty if there was none.
    pub user: String,
    /// Public ID of the token used. Empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// IP address of the client.
    pub source_ip: String,
    /// Method and path of the request. Includes the file path if the request changed job files.
    pub request: String,
    /// `done`; `rejected` by the state of the cluster; `denied` for lack of permission; or
    /// `failed`, if the request was started but its success is not confirmed.
    pub result: String,
    /// Why the request did not succeed.
    pub reason: Option<String>,
    /// Number of identical requests that this event stands for. Only set for aggregated events.
    pub count: Option<u32>,
    /// The users whose accounts, jobs or access the request concerns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub affected_users: Vec<String>,
    /// What it has changed, from cluster version 5 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<AuditChange>,
    /// The number of further changes, which are not recorded.
    pub omitted_changes: Option<u32>,
}

/// The change of one field of an object.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AuditChange {
    /// Its kind and name, such as `user ada`.
    pub object: String,
    /// The field. Absent for the object as a whole.
    pub field: Option<String>,
    /// The earlier value, if there was one. A secret is `(hidden)`. Of a long list, only the
    /// removed items follow `…`.
    pub old: Option<String>,
    /// The new value, in the same form.
    pub new: Option<String>,
}

impl AuditEvent {
    /// One line for each change, such as `user ada: role user → admin`.
    pub fn change_lines(&self) -> Vec<String> {
        let lines = self.changes.iter().map(|change| {
            let field = change.field.as_ref().map(|name| format!("{name} "));
            let values = match (&change.old, &change.new) {
                (None, Some(new)) if field.is_none() => new.clone(),
                (old, new) => [old, new]
                    .map(|it| it.as_deref().unwrap_or("none"))
                    .join(" → "),
            };
            format!("{}: {}{values}", change.object, field.unwrap_or_default())
        });
        let omitted = self
            .omitted_changes
            .map(|count| format!("and {count} more"));
        lines.chain(omitted).collect()
    }
}

/// Response of `GET /audit`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AuditPage {
    /// Events, newest first.
    pub items: Vec<AuditEvent>,
    /// Pass this value as `cursor` to get the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}

/// Query parameters of `GET /audit`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// Only the requests of this user.
    pub user: Option<String>,
    /// Only events that affect this user.
    pub about: Option<String>,
    /// Only events at this time or later, in RFC 3339.
    pub since: Option<String>,
    /// Only events before this time, in RFC 3339.
    pub until: Option<String>,
    /// Position to continue from: `next_cursor` of the previous page, or a log index, to get the
    /// events before it.
    pub cursor: Option<String>,
    /// Maximum number of events. Default: 100.
    pub limit: Option<u32>,
}

impl AuditQuery {
    /// The filters that are set, by their names, which are also those of the options of `goctl`.
    pub fn filters(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("user", &self.user),
            ("about", &self.about),
            ("since", &self.since),
            ("until", &self.until),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value.as_deref()?)))
    }
}

/// Query parameters of `GET /can-i`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct CanIQuery {
    /// HTTP method: `GET`, `POST`, `PUT` or `DELETE`.
    pub method: String,
    /// Path below `/api/v1`, for example `/jobs/12/cancel`.
    pub path: String,
}

/// Response of `GET /can-i`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CanIResponse {
    /// True if the request would be authorized.
    pub allowed: bool,
    /// Why the request is not allowed, or which objects it is allowed for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

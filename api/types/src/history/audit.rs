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
    /// Only events of this user.
    pub user: Option<String>,
    /// Position to continue from: `next_cursor` of the previous page, or a log index, to get the
    /// events before it.
    pub cursor: Option<String>,
    /// Maximum number of events. Default: 100.
    pub limit: Option<u32>,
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

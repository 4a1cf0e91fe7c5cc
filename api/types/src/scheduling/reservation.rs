//! Reservations of nodes, and maintenance windows.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::projects::AccessList;

/// Nodes that only some users and projects may use for a time. Other jobs start on them only if
/// they end before.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Reservation {
    /// Reservation name.
    pub name: String,
    /// Description.
    #[serde(default)]
    pub description: String,
    /// Time at which it begins.
    pub starts_at: String,
    /// Time at which it ends. It is removed soon after.
    pub ends_at: String,
    /// True if it has begun and not ended.
    pub active: bool,
    /// True if it covers all nodes, including those that join later.
    pub all_nodes: bool,
    /// Names of its nodes. Empty if it covers all nodes.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// True if nobody may use the nodes: a maintenance window.
    pub maintenance: bool,
    /// True if the caller may use the nodes, directly or with one of their projects.
    pub usable: bool,
    /// Whose jobs may use the nodes. Users only see themselves and their own projects.
    pub access: AccessList,
    /// Number of attempts without access on its nodes that may not have ended by its start. They
    /// are not stopped. Only for operators, and not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlapping_attempts: Option<u64>,
}

/// Response of `GET /reservations`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ReservationList {
    /// Reservations that have not ended, ordered by their start.
    pub items: Vec<Reservation>,
}

/// Request body of `PUT /reservations/{name}`. Requires one of `ends_at` and `duration_seconds`,
/// and one of `nodes`, `selector` and `all_nodes`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReservationRequest {
    /// Description, visible to all users.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Time at which it begins. Default: now.
    pub starts_at: Option<String>,
    /// Time at which it ends.
    pub ends_at: Option<String>,
    /// Seconds from its start to its end.
    pub duration_seconds: Option<u64>,
    /// Names or IDs of its nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Reserve the nodes whose labels now match all of these: `KEY`, `!KEY`, `KEY=A|B`, `KEY!=A`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selector: Vec<String>,
    /// Reserve all nodes, including those that join later.
    #[serde(default)]
    pub all_nodes: bool,
    /// Whose jobs may use the nodes. Default: nobody, which is a maintenance window.
    #[serde(default)]
    pub access: AccessList,
}

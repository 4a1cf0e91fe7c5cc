//! The health of the cluster, and the diagnostics of a node.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /health`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// The worst severity of the findings; `ok` if there are none.
    pub status: Severity,
    /// Name of the responding head.
    pub head: String,
    /// True if that head is the leader. Only the leader knows which heads lag behind.
    pub leader: bool,
    /// The cluster in one line, for people.
    pub summary: String,
    /// What is wrong, worst first.
    pub findings: Vec<Finding>,
    /// Settings that are worth changing. Their severity is `ok`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<Finding>,
}

/// A failed health check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// Name of the check, for example `node_down`. Later versions may add checks.
    pub check: String,
    /// `warning` or `critical`; `ok` for advice.
    pub severity: Severity,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub remedy: String,
    /// True if it concerns the responding head, and other heads do not report it.
    pub local: bool,
}

/// How urgently the cluster needs an administrator.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Not at all.
    #[default]
    Ok,
    /// The cluster accepts and runs jobs, but a part of it has failed or will fail.
    Warning,
    /// The cluster accepts or runs no jobs, or is about to stop.
    Critical,
}

impl Severity {
    /// The name, as in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Ok => "ok",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

/// Response of `GET /nodes/{node}/diagnostics`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeDiagnostics {
    /// The effective configuration of `goagent` as TOML: defaults, file and environment.
    pub config: String,
    /// The latest lines of its log since its start, oldest first.
    pub log: String,
}

//! The progress of an upgrade.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::nodes::{NodeRole, NodeStatus};

/// Response of `GET /upgrade`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct UpgradeStatus {
    /// The cluster version: the format of the state, and of the messages between nodes.
    pub cluster_version: u8,
    /// The newest release that a node runs.
    pub newest_version: String,
    /// True if all nodes run that release.
    pub complete: bool,
    /// What to do next, for people.
    pub next: String,
    /// All nodes in the recommended order: workers, heads that follow, the leader.
    pub nodes: Vec<NodeVersion>,
}

/// The release of a node, as the node last reported it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeVersion {
    /// Node name.
    pub name: String,
    /// Role of the node.
    pub role: NodeRole,
    /// True for the leader.
    pub leader: bool,
    /// Status of the node.
    pub status: NodeStatus,
    /// Version of its `goagent`.
    pub version: String,
    /// The oldest cluster version that it supports.
    pub oldest_cluster_version: u8,
    /// The newest cluster version that it supports.
    pub newest_cluster_version: u8,
    /// True if another node runs a newer release.
    pub outdated: bool,
    /// True if the cluster continues to serve while this node restarts.
    pub safe_to_restart: bool,
    /// Why it is not safe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

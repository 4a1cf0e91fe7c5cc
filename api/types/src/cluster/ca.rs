//! The certificate authority (CA) of the cluster, and the certificates of nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::nodes::NodeStatus;

/// Response of `GET /ca`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct CaStatus {
    /// Number of the CA that the responding head trusts. The first is 1.
    pub generation: u32,
    /// SHA-256 fingerprint of its certificate (DER), 64 hexadecimal digits.
    pub sha256: String,
    /// When its certificate expires.
    pub expires_at: String,
    /// Lifetime of new node certificates. Nodes renew them after half of it.
    pub certificate_lifetime_seconds: u64,
    /// The last rotation. Absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<CaRotation>,
    /// The certificates of all nodes, ordered by node ID.
    pub nodes: Vec<NodeCertificate>,
}

/// The replacement of the CA by a new one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct CaRotation {
    /// Number of the new CA.
    pub generation: u32,
    /// SHA-256 fingerprint of its certificate (DER), 64 hexadecimal digits.
    pub sha256: String,
    /// When the rotation began.
    pub started_at: String,
    /// From when the old CA is no longer trusted. Absent while the rotation is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<String>,
    /// Names of the nodes that it waits for.
    pub waiting_for: Vec<String>,
}

/// The certificate of a node, as the node last reported it.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeCertificate {
    /// Node name.
    pub name: String,
    /// Status of the node.
    pub status: NodeStatus,
    /// Number of the CA that has signed it. Absent if the node has never connected.
    pub signed_by: Option<u32>,
    /// Number of the CA that the node trusts. Absent if the node has never connected.
    pub trusts: Option<u32>,
    /// When it expires. Absent if the node has never connected.
    pub expires_at: Option<String>,
}

/// Body of `PUT /ca`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CaRequest {
    /// Lifetime of node certificates: 10 seconds to 10 years.
    pub certificate_lifetime_seconds: u64,
}

//! Public information about the cluster, which clients need before they log in.

pub mod ca;
pub mod health;
pub mod policy;
pub mod raft;
pub mod safety;
pub mod snapshot;
pub mod upgrade;
pub mod web;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /cluster`. Needs no token.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterInfo {
    /// Name of the cluster.
    pub name: String,
    /// ID of the cluster, 32 hexadecimal digits.
    pub id: String,
    /// Version of `goagent` on the head that responds.
    pub version: String,
    /// Version of the REST API.
    pub api_version: String,
    /// Heads, ordered by ID.
    pub heads: Vec<Head>,
    /// SHA-256 fingerprint of the CA certificate (DER), 64 hexadecimal digits.
    pub ca_sha256: String,
    /// CA certificate (PEM). Compare its fingerprint before you trust it.
    pub ca_pem: String,
    /// Public host key of the SSH gateways of all heads: key type and key, as in `known_hosts`.
    #[serde(default)]
    pub ssh_host_key: String,
    /// Fingerprint of that key, as `ssh` prints it.
    #[serde(default)]
    pub ssh_host_key_fingerprint: String,
}

/// A head and its REST API.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Head {
    /// Node ID.
    pub id: u64,
    /// Node name.
    pub name: String,
    /// URL of the REST API: `https://host:port`.
    pub url: String,
    /// Address of the SSH gateway, `host:port`. Absent if it is turned off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh_addr: Option<String>,
    /// True if this head is the leader, as far as the responding head knows.
    pub leader: bool,
}

/// Response of `GET /readyz`. The status is 200 if the head is ready and 503 if it is not.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ReadyResponse {
    /// True if this head can process changes.
    pub ready: bool,
    /// Why the head is not ready. Empty if it is.
    #[serde(default)]
    pub reasons: Vec<String>,
}

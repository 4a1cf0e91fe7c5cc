//! Nodes of the cluster.

pub mod image;
pub mod join_token;

use std::collections::BTreeMap;

pub use primitives::{DesiredRaftRole, NodeRole, NodeStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A node of the cluster.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// Node ID. IDs are never reused.
    pub id: u64,
    /// Unique node name.
    pub name: String,
    /// Role that the node's certificate permits.
    pub role: NodeRole,
    /// Status of the node's agent.
    pub status: NodeStatus,
    /// Time of the last status change.
    pub status_since: String,
    /// True if jobs can be scheduled on the node.
    pub schedulable: bool,
    /// Why the node is `not_ready`, as it reports.
    pub status_reason: Option<String>,
    /// Why the node is drained. Absent if it is not.
    pub drain_reason: Option<String>,
    /// Time at which the attempts of the drained node are preempted. Absent if they run to their
    /// end.
    pub drain_deadline: Option<String>,
    /// Time of the drain. Absent if the node was drained before cluster version 3.
    pub drained_at: Option<String>,
    /// User who drained the node. Absent as `drained_at` is, and if the cluster has drained it.
    pub drained_by: Option<String>,
    /// True if each task gets its own copy of an upload, as with shared storage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copies_uploads: bool,
    /// Labels that operators have set. A value may be empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Desired Raft role, as set by an administrator.
    pub raft_role: DesiredRaftRole,
    /// True if the node is the leader, as far as the responding head knows.
    #[serde(default)]
    pub leader: bool,
    /// Container runtime: `docker`, `process`, `plugin` or `mock`.
    pub runtime: String,
    /// Resources available to jobs. Absent if the node runs no jobs.
    pub capacity: Option<Amount>,
    /// Resources that the node reports, if they exceed `capacity`. Resuming the node accepts them.
    pub offered: Option<Amount>,
    /// Resources allocated to jobs.
    pub allocated: Amount,
    /// On a shared node: the CPUs and the memory of `capacity` that other processes use, if any.
    pub used_outside: Option<Amount>,
    /// The GPUs that `capacity` counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gpus: Vec<Gpu>,
    /// Number of jobs assigned to the node.
    pub jobs: u64,
    /// Version of `goagent` on the node.
    pub version: String,
    /// Address for connections from other nodes, `host:port`. Empty if the node accepts none.
    #[serde(default)]
    pub peer_addr: String,
    /// Address of the REST API, `host:port`. Empty for workers.
    #[serde(default)]
    pub api_addr: String,
    /// Time at which the node joined the cluster.
    pub joined_at: String,
    /// The days for which it keeps the directories of finished jobs, if it runs any.
    pub retention_days: Option<u64>,
    /// The file system of its data directory or of its job directories, whichever has less
    /// available. Absent if the node is not connected to the responding head, or is too old.
    pub disk: Option<DiskSpace>,
}

/// The space on a file system. Nodes measure it several times a minute.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DiskSpace {
    /// Its size in bytes.
    pub size_bytes: u64,
    /// The bytes that jobs can still write.
    pub available_bytes: u64,
}

impl DiskSpace {
    /// The available part of its size, from 0 to 1.
    pub fn available_ratio(self) -> f64 {
        self.available_bytes as f64 / self.size_bytes.max(1) as f64
    }
}

/// A GPU of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Gpu {
    /// Its index or UUID.
    pub id: String,
    /// Its model, for example `nvidia-a100-sxm4-40gb`.
    pub model: String,
    /// Its memory in bytes, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// True if an attempt has it.
    pub allocated: bool,
    /// Why it is not given out: `used_outside`, `faulty` or `drained`. Absent if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The fault, the reason of the drain, or for operators the accounts that use it outside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The jobs that have it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<GpuJob>,
}

/// A job that has a GPU.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct GpuJob {
    /// The job or task, such as `12` or `12_3`, if the caller may see it.
    pub job: Option<String>,
    /// Its owner, if the caller may see it.
    pub owner: Option<String>,
    /// Its share of the memory. Absent if it has the whole GPU.
    pub share_bytes: Option<u64>,
}

/// Request body of `POST /nodes/{node}/gpus/{gpu}/drain`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GpuDrainRequest {
    /// Reason, visible to all users.
    pub reason: String,
}

/// An amount of CPU, memory and GPUs.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Amount {
    /// CPU cores.
    pub cpu: f64,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Number of GPUs.
    #[serde(default)]
    pub gpus: u32,
    /// Scratch space in bytes. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch_bytes: Option<u64>,
}

/// Response of `GET /nodes`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct NodeList {
    /// All nodes, ordered by ID.
    pub items: Vec<Node>,
    /// Active alarms of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<Alarm>,
}

/// A condition of the cluster that needs an administrator. The leader raises and clears it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Alarm {
    /// Name of the alarm, for example `scheduler_plugin`.
    pub name: String,
    /// Time at which it was raised.
    pub since: String,
    /// What is wrong. Only operators see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Request body of `POST /nodes/{node}/drain`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Reason, visible to all users.
    pub reason: String,
    /// Time at which attempts that are still on the node are preempted. If absent, they run to
    /// their end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
}

/// Request body of `POST /nodes/{node}/labels`. Other labels stay unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelRequest {
    /// Labels to add or replace. A value may be empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<String, String>,
    /// Keys of labels to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// Request body of `PUT /raft/members/{node}`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RaftMemberRequest {
    /// Desired Raft role.
    pub raft_role: DesiredRaftRole,
}

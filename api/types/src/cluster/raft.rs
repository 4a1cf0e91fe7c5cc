//! Status of the Raft group, as one head sees it.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::nodes::{Alarm, DesiredRaftRole};

/// Response of `GET /raft`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RaftStatus {
    /// ID of the responding head.
    pub node: u64,
    /// Name of the responding head.
    pub name: String,
    /// Current term.
    pub term: u64,
    /// ID of the leader, if this head knows one.
    pub leader: Option<u64>,
    /// `leader`, `follower`, `candidate`, `learner` or `shutdown`.
    pub role: String,
    /// Index of the last entry in the log of this head.
    pub last_log: u64,
    /// Index of the last committed entry that this head knows.
    pub committed: u64,
    /// Index of the last entry applied on this head.
    pub applied: u64,
    /// Index of the last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// Time since a quorum last acknowledged this leader, in milliseconds. Only set on the leader.
    pub quorum_ack_age_ms: Option<u64>,
    /// Size of the retained history, as `history.max_bytes` of the policy counts it.
    #[serde(default)]
    pub history_bytes: u64,
    /// Number of segments of the history that this head has yet to fetch from other heads.
    #[serde(default)]
    pub missing_segments: u64,
    /// Number of complete uploads and environments.
    #[serde(default)]
    pub uploads: u64,
    /// Number of those that are lost, because no head has a part of them.
    #[serde(default)]
    pub lost_uploads: u64,
    /// When the newest complete backup was taken, if there is one.
    pub last_backup_at: Option<String>,
    /// Members of the Raft group, ordered by ID.
    pub members: Vec<Member>,
    /// Active alarms of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<Alarm>,
}

/// A member of the Raft group.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// Node ID.
    pub node: u64,
    /// Node name.
    pub name: String,
    /// Address for connections from other nodes.
    pub addr: String,
    /// True if the member votes.
    pub voter: bool,
    /// Raft role that an administrator has set for the member.
    pub desired_role: DesiredRaftRole,
    /// Index of the last entry known to be replicated to the member. Only set on the leader.
    pub matched: Option<u64>,
    /// Number of entries that the member lags behind. Only set on the leader.
    pub lag: Option<u64>,
    /// Number of blobs of uploads that the member has yet to fetch. Absent if it does not respond.
    pub missing_blobs: Option<u64>,
    /// True if the member lacks blobs, and its disk has no room for them.
    #[serde(default)]
    pub no_room_for_blobs: bool,
}

/// Query parameters of the requests that demote or remove a head.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemovalQuery {
    /// Proceed even if the head may have the only copy of some uploads. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lose_uploads: Option<bool>,
}

/// Response of `GET /raft/hash`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StateHash {
    /// ID of the responding head.
    pub node: u64,
    /// Index of the last entry in the hashed state.
    pub index: u64,
    /// SHA-256 over all records of the replicated state, 64 hexadecimal digits. Heads with the same
    /// `index` must have the same hash.
    pub sha256: String,
}

/// Request body of `POST /raft/transfer`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferRequest {
    /// Name or ID of the new leader. Default: the most up-to-date head.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

//! Raft status of a head: its role, log positions and members.

use alloc::string::String;
use alloc::vec::Vec;

use crate::id::{LogIndex, NodeId};

/// Raft role of a head.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Role {
    /// Accepts commands and replicates them.
    Leader,
    /// Votes and stores the leader's entries.
    Follower,
    /// Asks for votes in an election.
    Candidate,
    /// Stores the leader's entries without a vote; also the role before it becomes a member.
    #[default]
    Learner,
    /// Has shut down.
    Stopped,
}

impl Role {
    /// The role as shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Stopped => "shutdown",
        }
    }
}

/// Raft status as one head sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftStatus {
    /// This head.
    pub node: NodeId,
    /// The current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// This head's role.
    pub role: Role,
    /// The last entry in the log.
    pub last_log: LogIndex,
    /// The last entry known to be committed.
    pub committed: LogIndex,
    /// The last entry applied to the state machine.
    pub applied: LogIndex,
    /// The last entry in the newest snapshot.
    pub snapshot: Option<LogIndex>,
    /// Milliseconds since a quorum last responded; set on the leader only.
    pub millis_since_quorum_ack: Option<u64>,
    /// Bytes of the retained history, as the retention policy counts them.
    pub history_bytes: u64,
    /// Segments of the history that this head has yet to fetch from other heads.
    pub missing_segments: u64,
    /// The members, ordered by id.
    pub members: Vec<Member>,
}

/// A member of the Raft cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// The node id.
    pub node: NodeId,
    /// Address for the other heads.
    pub addr: String,
    /// True for a voter, false for a learner.
    pub voter: bool,
    /// The last entry known to be replicated to it; set on the leader only.
    pub matched: Option<u64>,
    /// Number of entries that it lags behind; set on the leader only.
    pub lag: Option<u64>,
}

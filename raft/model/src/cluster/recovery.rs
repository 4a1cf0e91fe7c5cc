//! Recoveries of the cluster from one surviving head or from a backup.
//!
//! A recovery continues the log at an index that the lost log cannot have reached. Node ids and
//! fencing tokens are log indexes, so that index separates old nodes and attempts from new ones.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use crate::id::{JobId, LogIndex, NodeId};
use crate::nodes::NodeInfo;
use crate::unit::Timestamp;

/// Holds the jobs that a recovery finds, and acts in its audit event. Not a valid user name, so
/// only operators can release the jobs. If a user had held a job, their name follows this one.
pub const RECOVERY_USER: &str = "(recovery)";

/// See [`crate::Command::Recover`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recover {
    /// The head that continues: one of the state, or a new one with the index of the entry as id.
    pub head: NodeId,
    /// The name of the head, if it is new.
    pub name: String,
    /// The addresses of the head.
    pub info: NodeInfo,
    /// SHA-256 of the public key in its certificate.
    pub key_hash: [u8; 32],
    /// The id of the next job. It must be above those that the lost log has assigned.
    pub next_job: JobId,
    /// What was done, for the audit log.
    pub request: String,
}

/// A past recovery.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recovery {
    /// When it was done.
    pub at: Timestamp,
    /// The heads that it has excluded.
    pub fence: Fence,
    /// Their addresses, `host:port`.
    pub former_heads: Vec<String>,
    /// The job ids that the lost log may have assigned.
    pub skipped_jobs: Range<u64>,
}

/// Excludes all heads but one that joined before a recovery. The later of two fences is valid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Fence {
    /// The log entry of the recovery.
    pub index: LogIndex,
    /// The head that has continued.
    pub head: NodeId,
}

impl Fence {
    /// True if the node may no longer act as a head.
    pub fn excludes(self, node: NodeId) -> bool {
        node != self.head && node.0 < self.index.0
    }
}

//! Errors of the replicated log, one variant per remedy.

use std::path::PathBuf;

use model::NodeId;
use tokio::sync::watch;

/// Remedy for a head whose data directory is damaged or incomplete.
const RECOVERY_HINT: &str = "do not start this head from it: remove the head \
    (`goctl admin head remove NAME`, `goctl admin node remove NAME`) \
    and join it again with an empty data directory";

/// Why a head cannot start, change its members or continue.
///
/// Causes are stored as text so that the error can be cloned for every waiter.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RaftError {
    /// The configuration is invalid.
    #[error("invalid raft configuration: {0}")]
    Config(&'static str),
    /// The data directory belongs to another node: wrong disk mounted or wrong node id configured.
    #[error("{dir} belongs to node {found}, not to node {expected}")]
    WrongNode {
        /// The data directory.
        dir: PathBuf,
        /// The configured node.
        expected: NodeId,
        /// The node that owns the directory.
        found: NodeId,
    },
    /// The disk or RocksDB returned an error.
    #[error("storage error at {path}: {reason}; free disk space or repair the disk, then restart")]
    Storage {
        /// The file or directory.
        path: PathBuf,
        /// The error text.
        reason: String,
    },
    /// RocksDB found a corrupted file; its message names it.
    #[error("{path} is damaged: {reason}; {RECOVERY_HINT}")]
    Corrupted {
        /// The database directory.
        path: PathBuf,
        /// The error text.
        reason: String,
    },
    /// A record cannot be decoded. Records are never skipped: join again as a new node, or install
    /// a release that knows the format.
    #[error("record {key} in {path} cannot be read: {reason}; {RECOVERY_HINT}")]
    Unreadable {
        /// The database directory.
        path: PathBuf,
        /// The record's key.
        key: String,
        /// Why it cannot be decoded.
        reason: String,
    },
    /// The data has a newer cluster version than this release supports: install a newer release.
    #[error(
        "{path} has cluster version {found}, this release supports up to {supported}; \
        install the release that the other heads run"
    )]
    Unsupported {
        /// The database directory.
        path: PathBuf,
        /// The version of the data.
        found: u8,
        /// The newest version that this release supports.
        supported: u8,
    },
    /// Acknowledged entries are missing on this head's disk. It must not vote under its old id:
    /// remove it and join again as a new node.
    #[error("acknowledged data is missing in {path}: {what}; {RECOVERY_HINT}")]
    DataLoss {
        /// The database directory.
        path: PathBuf,
        /// What is missing.
        what: String,
    },
    /// The other heads know this node id with another data directory, which was lost or replaced.
    /// Remove the head and join again as a new node.
    #[error("node {node} is known with another data directory; join again as a new node")]
    IdentityConflict {
        /// The node id.
        node: NodeId,
    },
    /// The cluster was recovered without this head. It must never start from its data again.
    #[error(
        "the cluster was recovered without this head, on node {}; {RECOVERY_HINT}",
        .0.head
    )]
    Fenced(model::cluster::recovery::Fence),
    /// Only the leader can do this.
    #[error("not the leader (leader: {leader:?})")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// A new member did not receive the log in time: retry.
    #[error("head {node} has not caught up yet")]
    NotCaughtUp {
        /// The new member.
        node: NodeId,
    },
    /// A membership change or leadership transfer was refused: retry later.
    #[error("cannot change the raft members: {reason}")]
    Membership {
        /// Why it was refused.
        reason: String,
    },
    /// The requested head did not become leader.
    #[error("node {to} did not become leader: {reason}")]
    NotTransferred {
        /// The requested head.
        to: NodeId,
        /// The cause.
        reason: &'static str,
    },
    /// An operation timed out: retry.
    #[error("timed out: {0}")]
    TimedOut(&'static str),
    /// A component failed and cannot continue.
    #[error("raft failed: {0}")]
    Fatal(String),
    /// This head is shutting down.
    #[error("raft is shutting down")]
    Stopped,
}

impl RaftError {
    /// Reports this as the reason why the head stops, unless another error was reported before.
    pub(crate) fn report(self, failed: &watch::Sender<Option<RaftError>>) {
        failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert(self);
            first
        });
    }
}

/// Converts any error to the type that openraft takes.
pub(crate) fn io_error(error: impl std::fmt::Display) -> std::io::Error {
    std::io::Error::other(error.to_string())
}

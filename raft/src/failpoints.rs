//! Failpoints around disk operations.
//!
//! Tests inject faults at a [`Failpoint`]; in production [`Failpoints`] does nothing.

use std::fmt;
use std::io;
use std::sync::Arc;

/// A point before or after a disk operation where tests can inject a fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Failpoint {
    /// Before a group of log operations, votes included, is written and synced.
    LogWrite,
    /// The group is durable but not yet acknowledged.
    LogSynced,
    /// [`Failpoint::LogWrite`] for a group that contains a vote.
    VoteWrite,
    /// [`Failpoint::LogSynced`] for a group that contains a vote.
    VoteSynced,
    /// Before entries are appended.
    AppendWrite,
    /// The appended entries are durable.
    AppendSynced,
    /// Before the log is truncated; the watermark is already lowered.
    TruncateWrite,
    /// The truncation is durable.
    TruncateSynced,
    /// Before the log is purged.
    PurgeWrite,
    /// The purge is durable.
    PurgeSynced,
    /// Before a batch of applied entries is written to the state machine's database.
    StateMachineWrite,
    /// The checkpoint of a snapshot is complete but not yet the current snapshot.
    SnapshotBuilt,
    /// The snapshot is durable under its name but not yet reported.
    SnapshotCommitted,
    /// A received snapshot is complete and verified but not yet installed.
    SnapshotReceived,
    /// A received snapshot is in place; the marker still names the old database.
    InstallBeforeMarker,
    /// The marker names the new database; the installation is not yet reported.
    InstallAfterMarker,
    /// Before a segment of the history is written, be it closed by this head or fetched.
    SegmentWrite,
    /// The segment is durable. If this head closed it, the state machine does not say so yet.
    SegmentSynced,
}

impl Failpoint {
    /// All failpoints.
    pub const ALL: [Failpoint; 18] = [
        Failpoint::LogWrite,
        Failpoint::LogSynced,
        Failpoint::VoteWrite,
        Failpoint::VoteSynced,
        Failpoint::AppendWrite,
        Failpoint::AppendSynced,
        Failpoint::TruncateWrite,
        Failpoint::TruncateSynced,
        Failpoint::PurgeWrite,
        Failpoint::PurgeSynced,
        Failpoint::StateMachineWrite,
        Failpoint::SnapshotBuilt,
        Failpoint::SnapshotCommitted,
        Failpoint::SnapshotReceived,
        Failpoint::InstallBeforeMarker,
        Failpoint::InstallAfterMarker,
        Failpoint::SegmentWrite,
        Failpoint::SegmentSynced,
    ];

    /// The name used by test tools.
    pub fn name(self) -> &'static str {
        match self {
            Failpoint::LogWrite => "log-write",
            Failpoint::LogSynced => "log-synced",
            Failpoint::VoteWrite => "vote-write",
            Failpoint::VoteSynced => "vote-synced",
            Failpoint::AppendWrite => "append-write",
            Failpoint::AppendSynced => "append-synced",
            Failpoint::TruncateWrite => "truncate-write",
            Failpoint::TruncateSynced => "truncate-synced",
            Failpoint::PurgeWrite => "purge-write",
            Failpoint::PurgeSynced => "purge-synced",
            Failpoint::StateMachineWrite => "state-machine-write",
            Failpoint::SnapshotBuilt => "snapshot-built",
            Failpoint::SnapshotCommitted => "snapshot-committed",
            Failpoint::SnapshotReceived => "snapshot-received",
            Failpoint::InstallBeforeMarker => "install-before-marker",
            Failpoint::InstallAfterMarker => "install-after-marker",
            Failpoint::SegmentWrite => "segment-write",
            Failpoint::SegmentSynced => "segment-synced",
        }
    }
}

type Hook = dyn Fn(Failpoint) -> io::Result<()> + Send + Sync;

/// Hook called at each [`Failpoint`]; none by default.
#[derive(Clone, Default)]
pub struct Failpoints(Option<Arc<Hook>>);

impl Failpoints {
    /// Calls `hook` at each failpoint. An error that it returns is handled as a disk error.
    pub fn new(hook: impl Fn(Failpoint) -> io::Result<()> + Send + Sync + 'static) -> Failpoints {
        Failpoints(Some(Arc::new(hook)))
    }

    pub(crate) fn hit(&self, point: Failpoint) -> io::Result<()> {
        match &self.0 {
            Some(hook) => hook(point),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Failpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() {
            "Failpoints(some)"
        } else {
            "Failpoints(none)"
        })
    }
}

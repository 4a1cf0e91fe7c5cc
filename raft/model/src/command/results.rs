//! Commands that keep and share results.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::files::kept::{CopySummary, KeepRequest};
use crate::files::upload::Blob;
use crate::id::{JobId, LogIndex, NodeId};
use crate::unit::Bytes;
use crate::users::UserName;

/// See [`super::Command::ChangeResults`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeResults {
    /// The owner of the job. For a finished one, the proposing head has read that in the history.
    pub user: UserName,
    /// The job.
    pub job: JobId,
    /// The change.
    pub change: ResultsChange,
}

/// See [`ChangeResults::change`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ResultsChange {
    /// Adds paths to those that are kept, and tries again what has failed.
    Keep(KeepRequest),
    /// Removes the kept copy.
    Release,
    /// Adds a guest.
    Share {
        /// The guest.
        guest: UserName,
        /// The name of the job.
        name: String,
    },
    /// Removes a guest.
    Unshare(UserName),
    /// Takes these paths out of the copy.
    Withdraw(Vec<String>),
    /// Records that its owner changes files of a finished attempt.
    Edit,
}

/// See [`super::Command::RecordCopy`]. The index in a step is that of the entry with its `Begin`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CopyStep {
    /// Begins a draft, and discards an earlier one.
    Begin {
        /// True if its blobs go into the bucket.
        is_in_bucket: bool,
    },
    /// Lets the heads accept these blobs. A majority has those of the batch before.
    Batch(LogIndex, Vec<Blob>),
    /// Replaces the copy by the draft, which lacks the tasks of these nodes.
    Finish(LogIndex, CopySummary, Vec<NodeId>),
    /// Discards the draft, which needs more than these bytes.
    OverQuota(LogIndex, Bytes),
    /// Discards the draft, for this reason.
    Fail(LogIndex, String),
    /// The bucket no longer has this discarded copy.
    Deleted(LogIndex),
}

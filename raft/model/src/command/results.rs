//! Commands that keep and share results.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::files::kept::index::CopyRoot;
use crate::files::kept::{CopySummary, Damage, KeepRequest, Trimmed};
use crate::files::repetition::Reading;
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
        /// The step that the job was submitted as.
        #[serde(default, with = "versioned::Since::<5>")]
        step: Option<crate::jobs::study::StepName>,
    },
    /// Removes a guest.
    Unshare(UserName),
    /// Takes these paths out of the copy.
    Withdraw(Vec<String>),
    /// Records that its owner changes files of a finished attempt.
    Edit,
    /// Records that its owner removes kept files from a node.
    Trim(#[serde(with = "versioned::VariantSince::<4>")] Trimmed),
    /// Lets its uploaded files, its environment and its images expire. Its sheet stays.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    ReleaseInputs,
    /// Records what a head is about to send to one of its tasks.
    Read(#[serde(with = "versioned::VariantSince::<4>")] Reading),
    /// Gives up its checkpoints.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    RemoveCheckpoints,
    /// Sets the title of its results. An empty one removes it.
    SetTitle(#[serde(with = "versioned::VariantSince::<4>")] String),
    /// Like [`ResultsChange::Edit`], for one task of an array.
    EditTask(#[serde(with = "versioned::VariantSince::<5>")] u32),
}

impl ResultsChange {
    /// True if the right to it passes on with the results. The others concern the job's nodes.
    pub fn is_for_holder(&self) -> bool {
        match self {
            ResultsChange::Keep(_)
            | ResultsChange::Release
            | ResultsChange::Share { .. }
            | ResultsChange::Unshare(_)
            | ResultsChange::Withdraw(_)
            | ResultsChange::ReleaseInputs
            | ResultsChange::SetTitle(_) => true,
            ResultsChange::Edit
            | ResultsChange::EditTask(_)
            | ResultsChange::Trim(_)
            | ResultsChange::Read(_)
            | ResultsChange::RemoveCheckpoints => false,
        }
    }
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

/// See [`super::Command::RecordRepair`]. A repair leaves the request and the status as they are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RepairStep {
    /// A part of this copy is missing or has other bytes.
    Damaged(LogIndex, String),
    /// All of this copy could be read.
    Intact(LogIndex),
    /// Begins a draft with the paths of the damaged copy. It grows by [`CopyStep::Batch`].
    Begin {
        /// True if its blobs go into the bucket.
        is_in_bucket: bool,
    },
    /// Replaces the copy by this draft.
    Finish(LogIndex, CopySummary),
    /// Discards this draft.
    Fail(LogIndex, Damage),
    /// Replaces the copy by one that was made after the backup from which the cluster is restored.
    Adopt(Box<CopyRoot>),
}

//! Commands about uploads.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::files::upload::{Content, Digest, Installed, Part};
use crate::id::{AttemptRef, JobId};
use crate::jobs::spec::JobSpec;
use crate::users::UserName;

/// See [`super::Command::ChangeUpload`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeUpload {
    /// The owner.
    pub user: UserName,
    /// The digest of its parts, or for an environment of what it is built from.
    pub id: Digest,
    /// The change.
    pub change: UploadChange,
}

/// See [`ChangeUpload::change`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UploadChange {
    /// Creates it unless it exists. Heads accept its parts from then on.
    Create {
        /// What the user uploads.
        name: String,
        /// Files or entries.
        content: Content,
        /// The content, in order.
        parts: Vec<Part>,
    },
    /// Records that a majority of the voters has each part, and counts as a use.
    Complete,
    /// Removes it, unless a job or a template needs it.
    Remove,
    /// Submits the build job of an environment, unless it is complete or being built.
    Build {
        /// The name of the file that describes the environment.
        name: String,
        /// The build job.
        spec: Box<JobSpec>,
    },
    /// Sets the parts of an environment. Heads accept them from then on.
    Built {
        /// The build job.
        build: JobId,
        /// What it has installed.
        installed: Installed,
        /// The archive of the environment, in order.
        parts: Vec<Part>,
    },
    /// Records that no head has one of its parts, or that the heads have all of them again.
    SetLost {
        /// True marks a complete upload as lost, and false a lost one as complete.
        #[serde(with = "versioned::VariantSince::<3>")]
        is_lost: bool,
        /// For an environment: the build job whose parts the leader has looked for.
        build: Option<JobId>,
    },
    /// Creates it for the checkpoint of a current attempt. Heads accept its parts from then on.
    OfferCheckpoint(
        #[serde(with = "versioned::VariantSince::<4>")] AttemptRef,
        Vec<Part>,
    ),
}

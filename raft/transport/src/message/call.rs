//! Calls of a node to a head. The response is a `Result<(), CallError>`.
//!
//! After `Ok` for a connection of a job, the stream is a [duplex](crate::duplex) stream on which
//! the node sends [`super::JobInput`] and receives [`super::JobOutput`].

use model::jobs::assignment::AttemptRef;
use serde::{Deserialize, Serialize};

/// A call. The attempt must be on the calling node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallRequest {
    /// Connects the attempt to the REST API, as its owner.
    Api(AttemptRef),
    /// Connects the attempt to [`super::Program::Step`] in this rank of its gang.
    Step(AttemptRef, u32),
    /// The attempt is ready to start. Succeeds once all of its gang are.
    Barrier(AttemptRef),
    /// Drains the calling node, for this reason.
    Drain(String),
    /// Requests the results at this position among the inputs of the attempt. They follow on a
    /// duplex stream, as [`model::files::lineage::ResultPart`]s.
    Results(
        #[serde(with = "versioned::VariantSince::<3>")] AttemptRef,
        u32,
    ),
    /// Requests the jobs whose directories other jobs still need. Lists of ids follow, of which
    /// the last is empty.
    #[serde(with = "versioned::UnitVariantSince::<3>")]
    NeededResults,
    /// Records what the calling node has observed.
    Observe(
        #[serde(with = "versioned::VariantSince::<3>")]
        Box<model::nodes::availability::Observation>,
    ),
    /// Requests the volumes. The time until the next request follows, then a
    /// [`model::files::volume_view::VolumeOrder`] for each in `Some`, and then `None`. Then follow
    /// the node's [`model::files::volume_view::MountPoints`] in parts, and an empty part.
    #[serde(with = "versioned::UnitVariantSince::<3>")]
    Volumes,
    /// Like [`CallRequest::Results`], for a node that may have some of them.
    SelectedResults(
        #[serde(with = "versioned::VariantSince::<4>")] AttemptRef,
        u32,
        model::files::lineage::ResultSelection,
    ),
    /// Asks whether the folder that an ended attempt has published counts. A `bool` follows.
    Acceptance(#[serde(with = "versioned::VariantSince::<4>")] AttemptRef),
    /// Asks about an attempt of this user. A [`model::files::checkpoint::Standing`] follows.
    Standing(
        #[serde(with = "versioned::VariantSince::<4>")] AttemptRef,
        model::users::UserName,
    ),
    /// Asks for the first of these jobs whose directories the node may remove early, because an
    /// intact copy has all their files. An `Option<JobId>` follows once that copy is read back.
    Evictable(#[serde(with = "versioned::VariantSince::<5>")] Vec<model::JobId>),
    /// The program of the attempt has succeeded. Succeeds once those of all its gang have. A `bool`
    /// follows: true if a rank that only runs steps has lost a process for lack of memory.
    ExitBarrier(#[serde(with = "versioned::VariantSince::<5>")] AttemptRef),
}

/// Why a call has failed, for people.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallError {
    /// It may succeed later, or at another head.
    Unavailable(String),
    /// It will not succeed.
    Refused(String),
}

impl CallError {
    /// [`CallError::Unavailable`].
    pub fn unavailable(reason: impl std::fmt::Display) -> CallError {
        CallError::Unavailable(format!("{reason}"))
    }
}

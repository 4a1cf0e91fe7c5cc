//! Messages with which nodes read uploads from a head, and send blobs to it.
//!
//! Each stream has one [`UploadRequest`] and one `Result<UploadResponse, UploadError>`. A raw frame
//! follows both: the content of a blob or an entry, or nothing.

use model::LogIndex;
use model::files::image_pin::ImagePin;
use model::files::stored_image::ImageDraft;
use model::files::upload::{Blob, Digest, Installed, Part, Upload};
use model::jobs::assignment::AttemptRef;
use model::users::UserName;
use serde::{Deserialize, Serialize};

/// A request about the uploads of one user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UploadRequest {
    /// The owner.
    pub user: UserName,
    /// The attempt for which a worker needs it. Only heads may omit it.
    pub attempt: Option<AttemptRef>,
    /// The head first waits until it has applied this entry.
    pub index: LogIndex,
    /// What to do.
    pub operation: UploadOperation,
}

/// See [`UploadRequest::operation`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UploadOperation {
    /// Send the record of an upload.
    Describe(Digest),
    /// Send the content of a blob.
    Read(Blob),
    /// Store a blob: for a worker on a majority of the voters, for a head only locally.
    Write(Blob),
    /// Send the entry of the attempt's task.
    Entry,
    /// Record the environment that the attempt has built, and list the blobs that are still to be
    /// written. If there are none, the environment is complete.
    Built(Installed, Vec<Part>),
    /// List the blobs of an upload that this head lacks.
    Missing(Digest),
    /// Count the blobs of all users that this head has yet to fetch.
    Backlog,
    /// List those of these blobs that are not on the disk of this head. It needs no state for that,
    /// so it also responds after it has left the Raft group.
    Find(#[serde(with = "versioned::VariantSince::<3>")] Vec<Blob>),
    /// Send the pin of this reference in the attempt's job. If it has none, record this one first.
    PinImage(
        #[serde(with = "versioned::VariantSince::<3>")] String,
        Option<Box<ImagePin>>,
    ),
    /// Like [`UploadOperation::Built`], for the image that the attempt saves.
    SaveImage(#[serde(with = "versioned::VariantSince::<3>")] ImageDraft),
    /// The same for its checkpoint, which has this digest.
    SaveCheckpoint(
        #[serde(with = "versioned::VariantSince::<4>")] Digest,
        Vec<Part>,
    ),
}

/// The response to an [`UploadRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UploadResponse {
    /// The operation has succeeded.
    Done,
    /// The record of an upload.
    Upload(Upload),
    /// Blobs that are missing.
    Missing(Vec<Blob>),
    /// The number of blobs to fetch, and whether the disk has no room for them.
    Backlog(
        usize,
        #[serde(default, with = "versioned::OptionalSince::<3>")] bool,
    ),
    /// The pin of an image.
    Pin(#[serde(with = "versioned::VariantSince::<3>")] Option<ImagePin>),
}

/// Why a request has failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum UploadError {
    /// Another head, or a later request, may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The disk of the head has no room.
    #[error("the disk of a head is nearly full")]
    NoSpace,
    /// No head would succeed.
    #[error("{0}")]
    Rejected(String),
}

impl UploadError {
    /// An error after which another head, or a later request, may succeed.
    pub fn unavailable(cause: impl std::fmt::Display) -> UploadError {
        UploadError::Unavailable(format!("{cause}"))
    }
}

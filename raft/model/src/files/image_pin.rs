//! What the image references of a job stand for, in all its tasks and attempts (ADR 61).

use alloc::collections::BTreeMap;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::stored_image::owner_of;
use crate::users::UserName;

/// The images of a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct JobImages {
    /// By normalized reference. The submission sets those of stored images, and the first node any
    /// other.
    pub pins: BTreeMap<String, ImagePin>,
    /// The reference under which its container is stored after a success.
    pub save_as: Option<String>,
}

/// One image. Engines know it by different digests, so each of these identifies it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ImagePin {
    /// Its digest in its registry, or on the heads.
    pub digest: Option<Digest>,
    /// Its ID in the engine of the first node.
    pub id: Option<Digest>,
    /// The digest of its layers and settings.
    pub identity: Option<Digest>,
    /// True if that node had pulled the tag earlier, and has not asked the registry again.
    pub is_earlier_copy: bool,
}

impl JobImages {
    /// Those of a job without any.
    pub const NONE: &JobImages = &JobImages {
        pins: BTreeMap::new(),
        save_as: None,
    };

    /// The owner and the upload of each stored image.
    pub fn stored(&self) -> impl Iterator<Item = (UserName, Digest)> {
        self.pins
            .iter()
            .filter_map(|(reference, pin)| owner_of(reference).zip(pin.digest))
    }
}

impl ImagePin {
    /// True if both are the same image.
    pub fn matches(&self, other: &ImagePin) -> bool {
        let pairs = [
            (self.digest, other.digest),
            (self.id, other.id),
            (self.identity, other.identity),
        ];
        pairs
            .iter()
            .any(|(own, other)| own.is_some() && own == other)
    }
}

//! Commands about stored images.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::files::stored_image::StoredImage;
use crate::files::upload::{Blob, Digest};
use crate::users::UserName;

/// See [`super::Command::ChangeImage`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeImage {
    /// The owner.
    pub user: UserName,
    /// The whole reference.
    pub name: String,
    /// The change.
    pub change: ImageChange,
}

/// See [`ChangeImage::change`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ImageChange {
    /// Lets the heads accept the parts of a version, unless it is complete.
    Create(Digest, StoredImage, Vec<Blob>),
    /// Moves the tag to a version, of which a majority of the voters has each part.
    Complete(Digest),
    /// Removes a tag, and its version with the last one. Also removes the versions without a tag
    /// that nothing needs, once the repository has no tags.
    Remove,
    /// Lets the members of a project run all versions of the repository, or with false no longer.
    Share(String, bool),
}

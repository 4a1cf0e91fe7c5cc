//! The images that users have pushed or saved.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::upload::UploadPart;

/// Request body of `POST /stored-images`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PushRequest {
    /// `NAME` or `NAME:TAG`.
    pub name: String,
    /// Its configuration in JSON, as in the OCI image specification.
    pub config: String,
    /// The lowest first.
    pub layers: Vec<PushedLayer>,
}

/// A layer of an image.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PushedLayer {
    /// The digest of its uncompressed tar archive.
    pub digest: String,
    /// The size of that archive.
    pub size_bytes: u64,
    /// That archive in sections of at most 4 MiB, each compressed with raw deflate. Empty for a
    /// layer that another image of the caller has.
    pub parts: Vec<UploadPart>,
}

/// Response of `POST /stored-images`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PushResponse {
    /// The name for job requests.
    pub name: String,
    /// The name of this version, which a later push does not change.
    pub pinned_name: String,
    /// The digests of the parts to send. If there are none, jobs can use the image.
    pub missing: Vec<String>,
}

/// A tag of a stored image, or a version without one.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StoredImage {
    /// The name for job requests.
    pub name: String,
    /// Who has stored it.
    pub owner: String,
    /// The digest of this version.
    pub digest: String,
    /// Such as `amd64`.
    pub architecture: String,
    /// Its compressed size. Layers that several images of a user share count once for the quota.
    pub size_bytes: u64,
    /// For its owner: the projects with which it is shared.
    pub projects: Vec<String>,
    /// `ready`, `replaced` if it has lost its tag, `incomplete` or `lost`.
    pub state: String,
}

/// Response of `GET /stored-images`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StoredImageList {
    /// The user's own images, and up to 5,000 that are shared with that user.
    pub items: Vec<StoredImage>,
    /// What the images and the kept results of the user take.
    pub usage_bytes: u64,
    /// The quota for both.
    pub quota_bytes: u64,
    /// The architectures of the nodes with Docker, the most frequent first.
    pub architectures: Vec<String>,
    /// The digests of the layers that a push need not send.
    pub layers: Vec<String>,
}

/// Further query parameters of `DELETE /stored-images`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ImageRemovalQuery {
    /// Proceed even if unfinished or kept jobs of other users need it. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force: Option<bool>,
}

/// Query parameters of the requests about one stored image.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct StoredImageQuery {
    /// The name of the image.
    pub name: String,
}

/// Request body of `POST /stored-images:share`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShareImageRequest {
    /// The name of the image. All its tags are shared.
    pub name: String,
    /// A project of the caller.
    pub project: String,
    /// Take it back instead.
    #[serde(default)]
    pub remove: bool,
}

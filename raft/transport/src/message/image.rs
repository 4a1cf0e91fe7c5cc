//! Messages with which a worker reads the image of an attempt from the image cache of a head.
//!
//! Each stream begins with an [`ImageRequest`]. The head responds with a
//! `Result<Descriptor, ImageError>`, and then sends the content in raw frames, if it was requested.
//! An empty frame ends the content early; an [`ImageError`] follows it.

use model::Bytes;
use model::files::upload::Digest;
use model::jobs::assignment::AttemptRef;
use serde::{Deserialize, Serialize};

/// Request for a part of an attempt's image. The head takes registry and repository from the job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImageRequest {
    /// The attempt and its fencing token.
    pub attempt: AttemptRef,
    /// The index of the step whose image it is, see [`model::jobs::spec::JobSpec::image_of_step`].
    pub step: usize,
    /// The id of the job's registry credentials as the worker knows them. The head uses no others,
    /// so the worker knows whether the image is private.
    pub credential_id: Option<String>,
    /// The part.
    pub object: ImageObject,
    /// The first byte to send; `None` requests only the descriptor.
    pub offset: Option<u64>,
}

/// A part of an image.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum ImageObject {
    /// The manifest or index that the job's image reference names.
    Root,
    /// A manifest or an index.
    Manifest(Digest),
    /// A layer or a configuration.
    Blob(Digest),
}

/// Describes a part of an image, as in the OCI image specification.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Descriptor {
    /// The digest of the content.
    pub digest: Digest,
    /// Bytes of the content.
    pub size: u64,
    /// The media type that the registry reports.
    pub media_type: String,
}

/// Why a head does not send a part of an image. Never quotes the registry; the head logs the cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum ImageError {
    /// The head does not cache this registry.
    #[error("no available head has this registry in `image_cache.registries`")]
    NotServed,
    /// The attempt is not assigned to the node, or the job's credentials have changed.
    #[error("the head does not know the attempt or its registry credentials")]
    UnknownAttempt,
    /// The registry denied access.
    #[error("access denied: the repository does not exist, or requires a login")]
    Denied,
    /// The registry does not have it.
    #[error("not found in the registry: check the name and the tag")]
    NotFound,
    /// The registry responded with status 429.
    #[error("registry rate limit reached")]
    RateLimited,
    /// The connection to the registry failed or timed out.
    #[error("the heads cannot reach the registry: an administrator finds the cause in their logs")]
    Unreachable,
    /// The registry does not follow the distribution protocol, or has failed.
    #[error("invalid response from the registry")]
    InvalidResponse,
    /// The content has this size, more than the whole cache.
    #[error("a layer of {0} exceeds `image_cache.size_mib` of the heads")]
    TooLarge(Bytes),
    /// The head has no room for the content now, or its disk has failed.
    #[error("the heads cannot store the image: an administrator finds the cause in their logs")]
    Storage,
    /// The connection to a head was lost, or a download that another job had started was refused.
    #[error("the transfer from a head was interrupted")]
    Interrupted,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_parsed_strictly() {
        let digest = Digest([0xa7; 32]);
        assert_eq!(Digest::parse(&digest.to_string()), Some(digest));
        for hex in [
            "a7".repeat(31),
            "a7".repeat(33),
            "+7".repeat(32),
            "é".repeat(32),
        ] {
            assert_eq!(Digest::parse(&format!("sha256:{hex}")), None, "{hex}");
        }
        assert_eq!(Digest::parse(&digest.hex()), None);
    }
}

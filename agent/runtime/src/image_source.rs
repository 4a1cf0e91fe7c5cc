//! Source of images for a node that does not pull them from their registries.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use transport::message::{Descriptor, ImageError, ImageRequest};

/// The bytes of a manifest or blob.
pub type ImageContent = BoxStream<'static, Result<Bytes, ImageError>>;

/// Reads manifests and blobs from the image cache of the cluster.
pub trait ImageSource: Send + Sync {
    /// True if the images of this registry come from the cache.
    fn serves(&self, registry: &str) -> bool;

    /// Reads a part of an attempt's image, which comes from this registry.
    ///
    /// # Errors
    /// Why no head sends it.
    fn read(
        &self,
        registry: &str,
        request: ImageRequest,
    ) -> BoxFuture<'static, Result<(Descriptor, ImageContent), ImageError>>;

    /// Runs after the pull, and before the image gets its name.
    ///
    /// # Errors
    /// If the image must not be used.
    fn verify(&self) -> BoxFuture<'_, Result<(), ImageError>> {
        Box::pin(async { Ok(()) })
    }
}

//! Pulls through the image cache of the heads.
//!
//! A head resolves the reference to a digest. The engine pulls that digest from an [`Endpoint`]
//! under a temporary name, so it verifies the content and skips the layers that it has. Then the
//! image gets its own name.

use std::io;
use std::sync::Arc;

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::AttemptRef;
use model::jobs::image::Reference;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;
use transport::message::{Digest, ImageError, ImageObject, ImageRequest, RegistryCredentials};

use super::DockerRuntime;
use super::private_images::repository;
use super::pull::{PullFailure, pull_once};
use super::pull_endpoint::Endpoint;
use super::pull_error::PullErrorKind;
use crate::ImageSource;

/// Beginning of the temporary repository of a pull without credentials.
const TEMPORARY_PUBLIC: &str = "godocker-public-";
/// The same for a pull with credentials.
const TEMPORARY_PRIVATE: &str = "godocker-private-";
/// Beginning of the tag that stands for a digest.
pub(super) const DIGEST_TAG: &str = "godocker-sha256-";

/// True for the name that a private image of another repository than `requested` has until its
/// pull is complete.
pub(super) fn is_private_pull_of_other(name: &str, requested: &str) -> bool {
    let address_and_path = name.strip_prefix("127.0.0.1:");
    let path = address_and_path.and_then(|rest| Some(rest.split_once('/')?.1));
    path.is_some_and(|path| {
        path.starts_with(TEMPORARY_PRIVATE) && !path.starts_with(&private_prefix(requested))
    })
}

/// The beginning of the temporary names of this repository's private images.
fn private_prefix(repository: &str) -> String {
    let hash = Digest(Sha256::digest(repository).into());
    format!("{TEMPORARY_PRIVATE}{}-", hash.hex())
}

impl DockerRuntime {
    /// The cache from which this image is pulled; `None` if it comes from its registry.
    pub(super) fn image_source(&self, image: &Reference) -> Option<&Arc<dyn ImageSource>> {
        let source = self.image_source.as_ref();
        source.filter(|source| source.serves(image.domain()))
    }

    /// The name that the image has in the engine. An engine records a digest only for the registry
    /// that it has pulled from, so an image from the cache gets a tag instead.
    pub(super) fn local_name(&self, image: &Reference) -> Result<String, String> {
        let reference = image.to_string();
        if image.tag().is_some_and(|tag| tag.starts_with(DIGEST_TAG)) {
            return Err(format!("tags that begin with `{DIGEST_TAG}` are reserved"));
        }
        match image
            .digest()
            .filter(|_| self.image_source(image).is_some())
        {
            Some(digest) => {
                let digest = Digest::parse(digest);
                let digest = digest.ok_or("the image cache supports only `sha256` digests")?;
                let repository = repository(&reference);
                Ok(format!("{repository}:{DIGEST_TAG}{}", digest.hex()))
            }
            None => Ok(reference),
        }
    }

    /// Pulls the image of a step of an attempt once, and gives it the name `local_name`.
    pub(super) async fn pull_cached(
        &self,
        source: &Arc<dyn ImageSource>,
        image: &Reference,
        local_name: &str,
        (attempt, step): (AttemptRef, usize),
        credentials: Option<&RegistryCredentials>,
    ) -> Result<(), PullFailure> {
        let request = ImageRequest {
            attempt,
            step,
            credential_id: credentials.map(|used| used.credential_id.clone()),
            // A head knows only the reference of the job, whose tag may have moved.
            object: image
                .digest()
                .and_then(Digest::parse)
                .map_or(ImageObject::Root, ImageObject::Manifest),
            offset: None,
        };
        let (registry, timeouts) = (image.domain(), self.config.timeouts);
        let root = source.read(registry, request.clone());
        let root = timeout(timeouts.pull_progress, root).await;
        let digest = root.unwrap_or(Err(ImageError::Unreachable))?.0.digest;
        let name = match credentials {
            Some(_) => private_prefix(repository(local_name)),
            None => TEMPORARY_PUBLIC.into(),
        };
        let endpoint = Endpoint::bind(&name, source.clone(), registry, request).await?;
        let temporary = format!("{}@{digest}", endpoint.repository());
        // If the pull is interrupted, the image garbage collection removes this name.
        self.pulled.add(&temporary)?;
        let mut pulled = tokio::select! {
            // The error of the cache is the cause of the engine's.
            biased;
            error = endpoint.serve() => Err(error.map_or_else(Into::into, Into::into)),
            pulled = pull_once(&self.engine, timeouts, &temporary, None) => pulled,
        };
        if pulled.is_ok() {
            pulled = source.verify().await.map_err(Into::into);
        }
        if pulled.is_ok() {
            self.engine.tag_image(&temporary, local_name).await?;
        }
        if self.engine.remove_image(&temporary).await? {
            self.pulled.remove(&temporary)?;
        }
        pulled
    }
}

impl From<ImageError> for PullFailure {
    fn from(error: ImageError) -> PullFailure {
        let kind = match error {
            ImageError::Denied | ImageError::NotFound | ImageError::TooLarge(_) => {
                PullErrorKind::Permanent
            }
            ImageError::NotServed
            | ImageError::UnknownAttempt
            | ImageError::RateLimited
            | ImageError::Unreachable
            | ImageError::InvalidResponse
            | ImageError::Storage
            | ImageError::Interrupted => PullErrorKind::Transient,
        };
        PullFailure::new(kind, &error)
    }
}

impl From<io::Error> for PullFailure {
    fn from(error: io::Error) -> PullFailure {
        PullFailure::new(PullErrorKind::Node, &error)
    }
}

impl From<RuntimeError> for PullFailure {
    fn from(error: RuntimeError) -> PullFailure {
        PullFailure::new(PullErrorKind::Node, &error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_name_tells_the_private_repository() {
        let name = format!("127.0.0.1:9/{}00@sha256:00", private_prefix("lab:1/a"));
        assert!(is_private_pull_of_other(&name, "eve:1/a"));
        assert!(!is_private_pull_of_other(&name, "lab:1/a"));
        let public = format!("127.0.0.1:9/{TEMPORARY_PUBLIC}00@sha256:00");
        assert!(!is_private_pull_of_other(&public, "eve:1/a"));
    }
}

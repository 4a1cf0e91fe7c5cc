//! Serves a stored image to the engine, from the blobs on the heads.
//!
//! An engine skips a layer that it has. So a user who knew only the digest of another's layer could
//! run it, if the node did not read each layer of each owner once.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use bytes::Bytes;
use checksum::Sha256;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use model::files::stored_image::{Layer, MANIFEST_TYPE, architecture};
use model::files::upload::{Blob, Digest, Part, Upload};
use model::jobs::assignment::Assignment;
use model::users::UserName;
use runtime::{ImageContent, ImageSource};
use tokio::task::spawn_blocking;
use tokio_util::task::AbortOnDropHandle;
use transport::message::{
    Descriptor, ImageError, ImageObject, ImageRequest, UploadOperation, UploadResponse,
};

use super::spool::create_private;
use super::{FETCHES_MAX, UploadCache};

/// Has an empty file for each layer that an owner has proved to have.
const VERIFIED: &str = "verified-layers";
const VERIFIED_RETENTION: Duration = Duration::from_secs(30 * 86_400);

#[derive(Clone)]
struct Source {
    cache: Arc<UploadCache>,
    assignment: Arc<Assignment>,
    owner: UserName,
    id: Digest,
    manifest: Bytes,
    config: Blob,
    upload: Arc<Upload>,
}

impl UploadCache {
    /// The source of the stored image of an attempt.
    pub(crate) async fn image_source(
        self: &Arc<Self>,
        assignment: &Assignment,
        owner: UserName,
        id: Digest,
    ) -> Result<Arc<dyn ImageSource>, RuntimeError> {
        let image = || assignment.spec.image.clone();
        let failed = |reason| RuntimeError::Image {
            image: image(),
            reason,
        };
        let malformed = || failed("unexpected response from a head".into());
        let response = self
            .call(assignment, UploadOperation::Describe(id), &[])
            .await;
        let response =
            response.map_err(|error| failed(format!("its owner may have removed it: {error}")))?;
        let UploadResponse::Upload(upload) = response.message else {
            return Err(malformed());
        };
        upload
            .loss_message()
            .map_or(Ok(()), |message| Err(failed(message)))?;
        let (stored, config) = upload
            .image()
            .zip(upload.blobs().next())
            .ok_or_else(malformed)?;
        if stored.architecture != architecture(std::env::consts::ARCH) {
            return Err(RuntimeError::LacksImage {
                image: image(),
                reason: format!("it is for {}", stored.architecture),
            });
        }
        Ok(Arc::new(Source {
            cache: self.clone(),
            assignment: assignment.clone().into(),
            owner,
            id,
            manifest: stored.manifest(config).into(),
            config,
            upload: upload.into(),
        }))
    }

    pub(super) fn gc_verified_layers(&self) {
        for file in fs::read_dir(self.dir.join(VERIFIED))
            .into_iter()
            .flatten()
            .flatten()
        {
            let verified_at = file.metadata().and_then(|file| file.modified());
            if verified_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > VERIFIED_RETENTION)) {
                // The next pass tries again.
                let _ = fs::remove_file(file.path());
            }
        }
    }
}

impl ImageSource for Source {
    fn serves(&self, _: &str) -> bool {
        true
    }

    fn read(
        &self,
        _: &str,
        request: ImageRequest,
    ) -> BoxFuture<'static, Result<(Descriptor, ImageContent), ImageError>> {
        let (digest, media_type) = match request.object {
            ImageObject::Root => (self.id, MANIFEST_TYPE),
            ImageObject::Manifest(digest) => (digest, MANIFEST_TYPE),
            ImageObject::Blob(digest) => (digest, "application/octet-stream"),
        };
        let found = if digest == self.id {
            Some((
                self.manifest.len() as u64,
                stream::iter([Ok(self.manifest.clone())]).boxed(),
            ))
        } else if digest == self.config.digest {
            Some((
                self.config.size.into(),
                stream::once(self.clone().fetch(self.config)).boxed(),
            ))
        } else {
            let found = self
                .upload
                .layers()
                .find(|(layer, _)| layer.digest == digest);
            found.map(|(layer, parts)| (layer.size, self.layer(layer, parts)))
        };
        let response = found.map(|(size, content)| {
            (
                Descriptor {
                    digest,
                    size,
                    media_type: media_type.into(),
                },
                content,
            )
        });
        Box::pin(async { response.ok_or(ImageError::NotFound) })
    }

    fn verify(&self) -> BoxFuture<'_, Result<(), ImageError>> {
        let unread = self
            .upload
            .layers()
            .filter(|(layer, _)| !self.proof(layer.digest).exists());
        let layers = Vec::from_iter(unread.map(|(layer, parts)| self.layer(layer, parts)));
        Box::pin(async move {
            for mut layer in layers {
                while layer.try_next().await?.is_some() {}
            }
            Ok(())
        })
    }
}

impl Source {
    /// The bytes of a layer. The last come only if all match its digest.
    fn layer(&self, layer: Layer, parts: &[Part]) -> ImageContent {
        let (this, proof) = (self.clone(), self.proof(layer.digest));
        let sections = stream::iter(parts.to_vec())
            .map(move |part| AbortOnDropHandle::new(tokio::spawn(this.clone().section(part.blob))));
        let start = (
            sections.buffered(FETCHES_MAX),
            Sha256::default(),
            parts.len(),
        );
        stream::try_unfold(start, move |(mut sections, hash, left)| {
            let proof = proof.clone();
            async move {
                let Some(section) = sections.next().await else {
                    return Ok(None);
                };
                let section = section.map_err(|_| ImageError::Interrupted)??;
                let check = move || {
                    let mut hash = hash;
                    hash.update(&section);
                    if left == 1 {
                        if Digest(hash.clone().finalize()) != layer.digest {
                            return Err(ImageError::InvalidResponse);
                        }
                        // Without the file, the layer is only read again.
                        let _ = create_private(&proof.with_file_name(""))
                            .and_then(|()| File::create(&proof));
                    }
                    Ok((section, hash))
                };
                let (section, hash) = spawn_blocking(check)
                    .await
                    .map_err(|_| ImageError::Interrupted)??;
                Ok(Some((section, (sections, hash, left - 1))))
            }
        })
        .boxed()
    }

    async fn section(self, blob: Blob) -> Result<Bytes, ImageError> {
        let part = self.fetch(blob).await?;
        let section = spawn_blocking(move || image_archive::inflate(&part)).await;
        section
            .ok()
            .and_then(Result::ok)
            .map(Bytes::from)
            .ok_or(ImageError::InvalidResponse)
    }

    async fn fetch(self, blob: Blob) -> Result<Bytes, ImageError> {
        let response = self
            .cache
            .call(&self.assignment, UploadOperation::Read(blob), &[])
            .await;
        response
            .map(|response| response.content)
            .map_err(|_| ImageError::Interrupted)
    }

    fn proof(&self, layer: Digest) -> PathBuf {
        let name = Sha256::digest(&[&layer.0, self.owner.0.as_bytes()].concat());
        self.cache.dir.join(VERIFIED).join(Digest(name).hex())
    }
}

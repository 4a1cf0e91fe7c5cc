//! Identifies the image that a tag names, and finds the image that another attempt has pinned.

use agent_core::runtime_error::RuntimeError;
use model::files::image_pin::ImagePin;
use model::files::stored_image::is_stored;
use model::files::upload::Digest;
use model::jobs::assignment::Assignment;
use model::jobs::image::normalize;
use model::jobs::spec::PullPolicy;

use super::DockerRuntime;
use super::private_images::repository;
use super::responses::Image;

impl DockerRuntime {
    /// Provides the image of a job on this node.
    pub(super) async fn ensure_image(
        &self,
        assignment: &Assignment,
    ) -> Result<Image, RuntimeError> {
        let spec = &assignment.spec;
        if is_stored(&spec.image) {
            let removed = || RuntimeError::Unavailable {
                call: "inspect image",
                reason: "it was removed after its pull".into(),
            };
            return self.stored_image(assignment).await?.ok_or_else(removed);
        }
        match spec.image_pin() {
            Some(pin) => Box::pin(self.ensure_pinned(assignment, pin)).await,
            None => Box::pin(self.ensure_reference(assignment, &spec.image, spec.pull)).await,
        }
    }

    /// See [`crate::Runtime::resolve_image`].
    pub(super) async fn find_pin(&self, assignment: &Assignment) -> Result<ImagePin, RuntimeError> {
        let spec = &assignment.spec;
        let mut earlier = None;
        if spec.pull == PullPolicy::Missing && !spec.image.contains('@') {
            earlier = self
                .inspect_image(&spec.image, assignment, spec.pull)
                .await?;
        }
        let image = self.ensure_image(assignment).await?;
        let pin = pin_of(&image, &spec.image);
        // With the store of containerd, an image that was built here has its ID as a digest.
        let was_pulled =
            || pin.digest.is_some() && pin.digest != pin.id || self.pulled.is_recorded(&spec.image);
        let is_earlier_copy = earlier.is_some_and(|earlier| earlier.id == image.id)
            && was_pulled()
            && self.is_public(&image, &spec.image);
        Ok(ImagePin {
            is_earlier_copy,
            ..pin
        })
    }

    async fn ensure_pinned(
        &self,
        assignment: &Assignment,
        pin: ImagePin,
    ) -> Result<Image, RuntimeError> {
        let name = &assignment.spec.image;
        let pull = match assignment.spec.pull {
            PullPolicy::Always | PullPolicy::Missing => PullPolicy::Missing,
            PullPolicy::Never => PullPolicy::Never,
        };
        let get = async |reference: &str, pull| match Box::pin(
            self.ensure_reference(assignment, reference, pull),
        )
        .await
        {
            Err(RuntimeError::Image { reason, .. }) => Ok(Err(reason)),
            result => result.map(Ok),
        };
        let is_pinned = |image: &Image| !image.is_stored && pin.matches(&pin_of(image, name));
        // This also checks that the user may still use the repository.
        let reason = match get(name, pull).await? {
            Ok(current) if is_pinned(&current) => return Ok(current),
            Ok(other) => {
                if let Some(id) = pin.id
                    && let Some(earlier) = self
                        .inspect_image(&id.to_string(), assignment, pull)
                        .await?
                        .filter(is_pinned)
                {
                    return Ok(earlier);
                }
                format!("it has another build, {:.19}", other.id)
            }
            Err(reason) => reason,
        };
        // A job of an earlier release has only an ID, which the store of containerd can pull.
        let pulled = match pin.digest.or(pin.id.filter(|_| pin.identity.is_none())) {
            Some(digest) => get(&format!("{}@{digest}", repository(name)), pull)
                .await?
                .ok(),
            // An engine records no digest of what it has pulled through the heads.
            None if assignment.spec.pull == PullPolicy::Always
                || pull != PullPolicy::Never && self.pulled.is_recorded(name) =>
            {
                get(name, PullPolicy::Always).await?.ok()
            }
            None => None,
        };
        pulled.filter(is_pinned).ok_or(RuntimeError::LacksImage {
            image: name.clone(),
            reason,
        })
    }
}

fn pin_of(image: &Image, reference: &str) -> ImagePin {
    let mut names =
        std::iter::once(reference.to_owned()).chain(image.names.iter().map(|name| normalize(name)));
    ImagePin {
        digest: names.find_map(|name| {
            Digest::parse(
                name.strip_prefix(repository(reference))?
                    .strip_prefix('@')?,
            )
        }),
        id: Digest::parse(&image.id),
        identity: image.identity.as_deref().and_then(Digest::parse),
        is_earlier_copy: false,
    }
}

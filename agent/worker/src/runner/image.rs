//! Settles which image an attempt runs, before its container is created (ADR 61).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use agent_core::runtime_error::RuntimeError;
use model::files::image_pin::ImagePin;
use model::files::stored_image::owner_of;
use model::jobs::assignment::Assignment;
use model::jobs::spec::JobSpec;
use transport::message::UploadError;

use super::shared::Shared;

/// What an attempt has learnt about its images.
#[derive(Default)]
pub(super) struct Pins {
    /// The pin that it reports with its start.
    pub(super) found: Option<Box<ImagePin>>,
    /// Those of its earlier steps, by reference.
    settled: BTreeMap<String, ImagePin>,
}

/// Returns the assignment of a step with the pin of its image, and pulls a stored image.
///
/// A job that can have several attempts gets its pin from a head. Any other saves that request,
/// and reports its pin with its start.
pub(super) async fn settle(
    shared: &Shared,
    job: &JobSpec,
    mut step: Assignment,
    pins: &mut Pins,
) -> Result<Assignment, RuntimeError> {
    if !pins.settled.is_empty() {
        Arc::make_mut(&mut step.spec)
            .images_mut()
            .pins
            .extend(pins.settled.clone());
    }
    let (runtime, spec) = (&shared.runtime, &step.spec);
    let Some(uploads) = shared
        .options
        .uploads
        .as_ref()
        .filter(|_| !spec.image.is_empty())
    else {
        return Ok(step);
    };
    if let Some(pin) = spec.image_pin() {
        if let Some((owner, id)) = owner_of(&spec.image).zip(pin.digest)
            && runtime.lacks_stored_image(&step).await?
        {
            runtime
                .pull_stored_image(&step, uploads.image_source(&step, owner, id).await?)
                .await?;
        }
        return Ok(step);
    }
    let is_repeated =
        step.array.is_some() || job.main_step() > 0 || job.requeue || job.retry.is_some();
    let ask = async |own| {
        let start = Instant::now();
        uploads
            .pin_image(&step, own)
            .await
            .map_err(|error| match error {
                UploadError::Rejected(reason) => RuntimeError::Unavailable {
                    call: "pin image",
                    reason,
                },
                UploadError::Unavailable(_) | UploadError::NoSpace => {
                    RuntimeError::NoHeadAvailable {
                        what: "image digest",
                        seconds: start.elapsed().as_secs(),
                    }
                }
            })
    };
    let pin = match runtime.resolve_image(&step).await {
        Ok(Some(own)) if is_repeated => ask(Some(own)).await?,
        // Another node may have got the image meanwhile.
        Err(RuntimeError::Image { image, reason }) if step.array.is_some() => {
            return Err(match ask(None).await? {
                Some(_) => RuntimeError::LacksImage { image, reason },
                None => RuntimeError::Image { image, reason },
            });
        }
        own => own?.inspect(|own| pins.found = Some(Box::new(*own))),
    };
    let spec = Arc::make_mut(&mut step.spec);
    let pinned = pin.map(|pin| (spec.image.clone(), pin));
    pins.settled.extend(pinned.clone());
    spec.images_mut().pins.extend(pinned);
    Ok(step)
}

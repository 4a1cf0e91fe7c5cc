//! Nodes that have different builds under one tag, and race to pin theirs.
//!
//! Checked: all nodes get the same pin for an array, so its containers have one build.

use agent_core::runtime_error::RuntimeError;
use anyhow::{Result, ensure};
use model::Command;
use model::files::image_pin::ImagePin;
use model::files::upload::Digest;
use model::jobs::assignment::Assignment;

use super::World;
use super::heads::Waiter;

impl World {
    /// Whether a node can create a container; `None` while it waits for the pin.
    pub(super) fn settle_image(
        &mut self,
        agent: usize,
        assignment: &Assignment,
    ) -> Result<Option<Result<(), RuntimeError>>> {
        let (state, id) = (self.log.state(), assignment.attempt.task.job);
        let job = state.job(id).filter(|job| {
            self.users.has_builds && job.array.is_some() && state.meta().version >= 3
        });
        let Some(job) = job else {
            return Ok(Some(Ok(())));
        };
        let image = job.spec.image.clone();
        let own = ImagePin {
            id: Some(Digest([u8::from(agent == 0); 32])),
            ..ImagePin::default()
        };
        let pin = assignment.spec.image_pin().or(job.spec.image_pin());
        // A head that is behind proposes it although the job has one.
        if assignment.spec.image_pin().is_none() {
            self.call(
                &Command::PinImage(id, (image.clone(), own).into()),
                Waiter::None,
            );
        }
        let Some(pin) = pin else { return Ok(None) };
        ensure!(
            *self.users.builds.entry(id).or_insert(pin) == pin,
            "images: job {id} has had two pins"
        );
        if !pin.matches(&own) {
            self.cover("a node lacked the image of a job");
            return Ok(Some(Err(RuntimeError::LacksImage {
                image,
                reason: String::new(),
            })));
        }
        Ok(Some(Ok(())))
    }
}

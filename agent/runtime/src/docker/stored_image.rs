//! Pulls the images that the heads store, and turns a container into one (ADR 61).

use std::io::Write;
use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::files::stored_image::DOMAIN;
use model::files::upload::Digest;
use model::jobs::assignment::Assignment;
use model::jobs::image::Reference;
use model::jobs::spec::{JobSpec, PullPolicy};

use super::DockerRuntime;
use super::private_images::repository;
use super::pull::{PullRequest, PullResult, with_retries};
use super::pull_cached::DIGEST_TAG;
use super::responses::Image;
use crate::ImageSource;

impl DockerRuntime {
    /// The stored image of a job, if this node has it.
    pub(super) async fn stored_image(
        &self,
        assignment: &Assignment,
    ) -> Result<Option<Image>, RuntimeError> {
        let (name, digest) = local_name(&assignment.spec)?;
        self.pulled.mark_used(&name)?;
        let image = self
            .inspect_image(&name, assignment, PullPolicy::Missing)
            .await?;
        Ok(image.map(|image| Image {
            identity: Some(digest.to_string()),
            ..image
        }))
    }

    pub(super) async fn pull_stored(
        &self,
        assignment: &Assignment,
        source: &Arc<dyn ImageSource>,
    ) -> Result<(), RuntimeError> {
        let spec = &assignment.spec;
        let (name, _) = local_name(spec)?;
        let parsed = Reference::parse(&name).map_err(|reason| unavailable(spec, reason))?;
        let request = PullRequest {
            key: &name,
            user: &assignment.owner.0,
            registry: DOMAIN,
        };
        let step = (assignment.attempt_ref(), spec.main_step());
        let once = || Box::pin(self.pull_cached(source, &parsed, &name, step, None));
        self.pulled.add(&name)?;
        match self
            .pulls
            .join(request, || {
                with_retries(self.config.timeouts.pull, &name, &once)
            })
            .await
        {
            PullResult::Done => self.pulled.add(&name),
            PullResult::Unavailable(reason) => Err(unavailable(spec, &reason)),
            PullResult::EngineError(reason) => Err(RuntimeError::Unavailable {
                call: "pull",
                reason,
            }),
        }
    }

    /// See [`crate::Runtime::export_container`].
    pub(super) async fn export(
        &self,
        attempt_dir: &AttemptDir,
        archive: &mut (dyn Write + Send),
    ) -> Result<serde_json::Value, RuntimeError> {
        let container = self.container_name(attempt_dir);
        let base = self
            .engine
            .inspect(&container)
            .await?
            .and_then(|found| found.image);
        let settings = self
            .engine
            .image_settings(&base.ok_or(RuntimeError::NotFound)?)
            .await?;
        // It has the variables of the job. No job can name it, because the name has no owner.
        let temporary = format!("{DOMAIN}/saving:{container}");
        self.pulled.add(&temporary)?;
        let exported = Box::pin(self.engine.export(&container, &temporary, archive)).await;
        if self.engine.remove_image(&temporary).await? {
            self.pulled.remove(&temporary)?;
        }
        exported.map(|()| settings)
    }
}

/// The name of the job's version in the engine, and its digest.
fn local_name(spec: &JobSpec) -> Result<(String, Digest), RuntimeError> {
    let digest = spec.image_pin().and_then(|pin| pin.digest);
    let digest = digest.ok_or_else(|| unavailable(spec, "the heads do not have it"))?;
    Ok((
        format!("{}:{DIGEST_TAG}{}", repository(&spec.image), digest.hex()),
        digest,
    ))
}

fn unavailable(spec: &JobSpec, reason: &str) -> RuntimeError {
    RuntimeError::Image {
        image: spec.image.clone(),
        reason: reason.into(),
    }
}

//! Image containers: created but never started, to read files of an image.
//!
//! They have no mounts. To read from a container, the engine mounts all that it has, and creates
//! missing mount points as root.

use agent_core::attempt_dir;
use agent_core::runtime_error::RuntimeError;
use bollard::models::{ContainerCreateBody, HostConfig};
use model::AttemptId;

use super::config::DockerConfig;
use super::responses::Image;
use super::{DockerRuntime, container, exit_reason};

/// A container of an image. In use until it is dropped; then reconciliation may remove it.
pub(super) struct ImageContainer<'a> {
    runtime: &'a DockerRuntime,
    /// Its name.
    pub(super) name: String,
}

impl ImageContainer<'_> {
    /// Removes the container. Fails if it was gone before: files that were not found may exist.
    pub(super) async fn remove(self) -> Result<(), RuntimeError> {
        if self.runtime.engine.inspect(&self.name).await?.is_none() {
            return Err(RuntimeError::Unavailable {
                call: "read image",
                reason: format!("container {} was removed meanwhile", self.name),
            });
        }
        self.runtime.remove_container(&self.name).await
    }
}

impl Drop for ImageContainer<'_> {
    fn drop(&mut self) {
        let mut local_state = self.runtime.local_state();
        local_state.image_containers.remove(&self.name);
    }
}

impl DockerRuntime {
    /// Creates a container of this image, on behalf of an attempt.
    pub(super) async fn create_image_container(
        &self,
        image: &Image,
        attempt: AttemptId,
    ) -> Result<ImageContainer<'_>, RuntimeError> {
        let name = name_prefix(&self.config) + &attempt_dir::name(attempt);
        self.local_state().image_containers.insert(name.clone());
        let container = ImageContainer {
            runtime: self,
            name,
        };
        self.remove_container(&container.name).await?;
        let created = self
            .engine
            .create(&container.name, body(&self.config, image));
        match Box::pin(created).await {
            Ok(_) => Ok(container),
            Err(error) => Err(exit_reason::classify_create_error(error)),
        }
    }

    /// True if this is an image container that an interrupted call has left.
    pub(super) fn is_unused_image_container(&self, name: &str) -> bool {
        name.starts_with(&name_prefix(&self.config))
            && !self.local_state().image_containers.contains(name)
    }
}

/// The name contains the node, because agents may share an engine.
fn name_prefix(config: &DockerConfig) -> String {
    let cluster = crate::container::cluster_prefix(config.cluster);
    format!("gd-{cluster}-image-{}-", config.node)
}

fn body(config: &DockerConfig, image: &Image) -> ContainerCreateBody {
    ContainerCreateBody {
        image: Some(image.id.clone()),
        // Never executed, but the engine requires a command.
        cmd: Some(vec!["/".into()]),
        labels: Some(container::labels_without_attempt(config)),
        host_config: Some(HostConfig {
            network_mode: Some("none".into()),
            log_config: Some(container::no_log()),
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    }
}

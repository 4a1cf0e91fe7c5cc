//! What the engine reports about itself and its images.

use std::collections::BTreeMap;
use std::path::PathBuf;

use agent_core::runtime_error::RuntimeError;
use bollard::models::ImageInspect;
use model::jobs::assignment::Assignment;
use model::{Bytes, MilliCpus};
use sha2::{Digest, Sha256};

use crate::image_config::ImageConfig;
use crate::shim::MOUNT_POINT;

/// Maximum size of an image's configuration, as JSON. The engine repeats the labels in every list
/// of containers.
const CONFIG_BYTES_MAX: usize = 256 << 10;
/// Maximum number of volumes that an image declares. The engine creates them for every container.
const VOLUMES_MAX: usize = 64;

/// What the engine reports about itself and its host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineInfo {
    /// Engine version.
    pub version: String,
    /// The negotiated API version.
    pub api: String,
    /// CPUs of the host.
    pub cpus: MilliCpus,
    /// Memory of the host.
    pub memory: Bytes,
    /// `1` or `2`.
    pub cgroup_version: String,
    /// `cgroupfs` or `systemd`.
    pub cgroup_driver: String,
    /// Containers keep running while the engine restarts.
    pub live_restore: bool,
    /// The engine's data directory.
    pub root_dir: String,
    /// The data directory of containerd, if that stores the images.
    pub containerd_dir: Option<PathBuf>,
    /// The engine confines containers with SELinux.
    pub has_selinux: bool,
    /// The CDI devices that it has found, as `KIND=NAME`. Docker lists them from 28.3.
    pub cdi_devices: Vec<String>,
}

/// An image on this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Image {
    /// The engine's id.
    pub(super) id: String,
    /// See [`identity`].
    pub(super) identity: Option<String>,
    /// Its references on this node, with tag or digest.
    pub(super) names: Vec<String>,
    /// True if a user has stored it on the heads.
    pub(super) is_stored: bool,
    /// Prepended to the job's arguments.
    pub(super) entrypoint: Vec<String>,
    /// The default arguments.
    pub(super) cmd: Vec<String>,
    /// Where its program starts.
    pub(super) workdir: String,
    /// The signal that stops its program.
    pub(super) stop_signal: String,
    /// Its environment variables, `NAME=VALUE`.
    pub(super) env: Vec<String>,
    /// The paths that it declares as volumes.
    pub(super) volumes: Vec<String>,
    /// Size of its configuration as JSON.
    pub(super) config_bytes: usize,
}

impl From<ImageInspect> for Image {
    fn from(response: ImageInspect) -> Image {
        let identity = identity(&response);
        let config = response.config.unwrap_or_default();
        let config_bytes = serde_json::to_vec(&config).map_or(usize::MAX, |json| json.len());
        let tags = response.repo_tags.unwrap_or_default().into_iter();
        Image {
            id: response.id.unwrap_or_default(),
            identity,
            is_stored: config
                .labels
                .is_some_and(|labels| labels.contains_key(model::files::stored_image::LABEL)),
            names: tags
                .chain(response.repo_digests.unwrap_or_default())
                .collect(),
            entrypoint: config.entrypoint.unwrap_or_default(),
            cmd: config.cmd.unwrap_or_default(),
            workdir: config.working_dir.unwrap_or_default(),
            stop_signal: config.stop_signal.unwrap_or_default(),
            env: config.env.unwrap_or_default(),
            volumes: config.volumes.unwrap_or_default(),
            config_bytes,
        }
    }
}

/// A digest of the architecture, the unpacked layers, and the settings that affect a program.
/// Unlike the engine's id, it is equal in both image stores. Stored environments have it, so its
/// input must not change. `None` if the engine omits the layers.
fn identity(image: &ImageInspect) -> Option<String> {
    let (layers, config) = (
        image.root_fs.as_ref()?.layers.as_ref()?,
        image.config.as_ref()?,
    );
    let lists = [&config.env, &config.entrypoint, &config.cmd]
        .map(|list| list.as_deref().unwrap_or_default());
    let key = serde_json::json!([
        image.architecture,
        layers,
        lists,
        config.working_dir.as_deref().unwrap_or_default()
    ]);
    Some(format!(
        "sha256:{}",
        hex::encode(Sha256::digest(key.to_string()))
    ))
}

impl Image {
    /// The variables of a job in this image.
    pub(super) fn variables(&self, assignment: &Assignment) -> BTreeMap<String, String> {
        let mut variables =
            crate::environment::variables(assignment, crate::container::JOB_DIR, &self.env);
        let spec = &assignment.spec;
        // If the engine hides the layers, a tag is identified by what another node has seen of this
        // image, or else by its ID. Any other reference already names the content.
        let is_tag = !spec.image.contains('@') && !self.is_stored;
        let identity = self
            .identity
            .clone()
            .or_else(|| Some(spec.image_pin()?.identity?.to_string()))
            .or_else(|| is_tag.then(|| self.id.clone()));
        if let Some(identity) = identity {
            variables.insert(
                "GO_IMAGE".into(),
                model::jobs::image::normalize(&assignment.spec.image),
            );
            variables.insert("GO_IMAGE_ID".into(), identity);
        }
        variables
    }

    /// What it says about its program.
    pub(super) fn config(&self) -> ImageConfig<'_> {
        ImageConfig {
            entrypoint: &self.entrypoint,
            cmd: &self.cmd,
            workdir: &self.workdir,
            stop_signal: &self.stop_signal,
        }
    }

    /// Rejects an image whose containers would be a burden for the engine.
    pub(super) fn check_config(&self) -> Result<(), RuntimeError> {
        let (bytes, volumes) = (self.config_bytes, self.volumes.len());
        let reason = if bytes > CONFIG_BYTES_MAX {
            format!(
                "the image's configuration has {bytes} bytes, at most {CONFIG_BYTES_MAX} are \
                 allowed: shorten its labels and environment"
            )
        } else if volumes > VOLUMES_MAX {
            format!("the image declares {volumes} volumes, at most {VOLUMES_MAX} are allowed")
        } else if self
            .volumes
            .iter()
            .any(|path| path.contains(&MOUNT_POINT[1..]))
        {
            format!("the image declares a volume in {MOUNT_POINT}, which is reserved")
        } else {
            return Ok(());
        };
        Err(RuntimeError::InvalidRequest { reason })
    }
}

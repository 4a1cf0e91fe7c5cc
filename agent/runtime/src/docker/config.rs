//! Configuration of the Docker runtime.

use std::path::PathBuf;
use std::time::Duration;

use model::{ClusterId, NodeId};

/// The network that the agent creates, used unless the configuration names another one.
pub(super) const DEFAULT_NETWORK: &str = "godocker";

/// How to reach the engine, and the settings of this node's containers.
#[derive(Clone, Debug)]
pub struct DockerConfig {
    /// The engine's socket, `unix:///path`.
    pub socket: String,
    /// The cluster; the first eight digits of its id are part of every container's name.
    pub cluster: ClusterId,
    /// This node. Other agents of the cluster may share the engine.
    pub node: NodeId,
    /// User and group id of jobs whose owner has no Unix account.
    pub default_ids: (u32, u32),
    /// The Docker network of jobs with network access. The agent creates `godocker` itself.
    pub network: String,
    /// Host port range for published ports, `first-last`. Empty: the engine chooses.
    pub ports: String,
    /// The kind of CDI devices that GPUs are. Empty: as the engine lists them.
    pub gpu_cdi_kind: String,
    /// Devices, or directories of them, for jobs on the host network.
    pub rdma_devices: Vec<String>,
    /// Directory where the agent mounts volumes. The engine makes only other volumes read-only.
    pub mounts: PathBuf,
    /// File with the repositories that were pulled with credentials.
    pub private_images: PathBuf,
    /// Directory that records the images this agent has pulled.
    pub pulled_images: PathBuf,
    /// Image garbage collection thresholds.
    pub image_gc: ImageGc,
    /// Directory of the shims, see [`crate::shim::Shims`].
    pub shims: PathBuf,
    /// Maximum number of processes and threads of a job.
    pub pids_max: u32,
    /// Maximum number of concurrent pulls.
    pub pulls_max: usize,
    /// Timeouts of engine calls.
    pub timeouts: Timeouts,
}

/// Timeouts of engine calls.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Inspecting, listing and signalling.
    pub call: Duration,
    /// Creating and removing a container.
    pub create: Duration,
    /// Starting a container.
    pub start: Duration,
    /// Pulling one image, including retries.
    pub pull: Duration,
    /// How long a pull may make no progress.
    pub pull_progress: Duration,
    /// How long waiting for an exit tolerates an engine that does not answer.
    pub unavailable: Duration,
    /// One health probe. Doubled while the engine is slow.
    pub probe: Duration,
    /// Upper limit of the probe's timeout.
    pub probe_max: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts {
            call: Duration::from_secs(10),
            create: Duration::from_secs(60),
            start: Duration::from_secs(60),
            pull: Duration::from_secs(4 * 3_600),
            pull_progress: Duration::from_secs(60),
            unavailable: Duration::from_secs(60),
            probe: Duration::from_secs(15),
            probe_max: Duration::from_secs(240),
        }
    }
}

impl DockerConfig {
    /// The default configuration.
    pub fn new(socket: String, cluster: ClusterId, node: NodeId) -> DockerConfig {
        DockerConfig {
            socket,
            cluster,
            node,
            default_ids: (65534, 65534),
            network: DEFAULT_NETWORK.into(),
            ports: String::new(),
            gpu_cdi_kind: String::new(),
            rdma_devices: Vec::new(),
            mounts: PathBuf::from("/var/lib/godocker/mounts"),
            private_images: PathBuf::from("/var/lib/godocker/private-images"),
            pulled_images: PathBuf::from("/var/lib/godocker/pulled-images"),
            image_gc: ImageGc {
                high_percent: 85,
                low_percent: 80,
            },
            shims: PathBuf::from("/var/lib/godocker/shims"),
            pids_max: crate::container::PIDS_MAX,
            pulls_max: 8,
            timeouts: Timeouts::default(),
        }
    }
}

/// When unused images are removed, in percent of the engine's disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ImageGc {
    /// Removal starts above this usage.
    pub high_percent: u8,
    /// Removal stops at this usage.
    pub low_percent: u8,
}

//! Nodes of the cluster: role, capacity, status and join tokens.

pub mod allocation;
pub mod availability;
pub mod gpu;
pub mod gpu_selection;
pub mod label;
pub mod named;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
pub use primitives::{DesiredRaftRole, NodeRole, NodeStatus};
use serde::{Deserialize, Serialize};

use self::gpu::Gpu;
use self::label::{LabelSelector, Labels};
use crate::cluster::certificate::NodeCertificate;
use crate::files::volume_view::VolumeLack;
use crate::format::ClusterVersions;
use crate::id::{LogIndex, NodeId};
use crate::jobs::spec::JobSpec;
use crate::limits;
use crate::resource::Resources;
use crate::unit::Timestamp;
use crate::users::{TokenId, UserName};

/// The runtime that a node runs attempts with.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[strum(serialize_all = "snake_case")]
pub enum RuntimeKind {
    /// Containers of a Docker engine.
    #[default]
    Docker,
    /// Processes in namespaces and cgroups, without an image.
    Process,
    /// Runs nothing; for simulation.
    Mock,
    /// Containers that a program provides.
    Plugin,
}

/// What a node reports about itself when its agent connects.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The resources it offers to jobs; `None` if it runs no jobs.
    pub capacity: Option<Resources>,
    /// The GPUs that `capacity` counts.
    pub gpus: Vec<Gpu>,
    /// Its runtime.
    pub runtime: RuntimeKind,
    /// Its `goagent` version.
    pub version: String,
    /// The cluster versions that its release supports.
    pub cluster_versions: ClusterVersions,
    /// The address of its QUIC endpoint, `host:port`; empty if it only makes outgoing connections.
    pub peer_addr: String,
    /// The address of its REST API, `host:port`; empty for workers.
    pub api_addr: String,
    /// The address of its SSH gateway, `host:port`; empty if it has none.
    pub ssh_addr: String,
    /// The host name or IP address at which the tasks of a gang reach it.
    pub address: String,
    /// Where it mounts the shared storage of job directories; empty if they are on its own disk.
    pub shared_dir: String,
    /// The days for which it keeps the directories of finished attempts.
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub retention_days: Option<u64>,
    /// Its processor architecture, as images name it.
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub architecture: String,
}

/// A node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Node {
    /// The id, which is the log index that admitted it.
    pub id: NodeId,
    /// The unique name.
    pub name: String,
    /// The role in its certificate.
    pub role: NodeRole,
    /// When it joined.
    pub joined_at: Timestamp,
    /// What it last reported about itself.
    pub info: NodeInfo,
    /// The current status.
    pub status: NodeStatus,
    /// When the status last changed.
    pub status_since: Timestamp,
    /// Why it is drained; `None` if it is not. Nothing new is placed on a drained node.
    pub drain_reason: Option<String>,
    /// When the attempts of a drained node are preempted; `None`: they run to their end.
    pub drain_deadline: Option<Timestamp>,
    /// The labels that operators have set. A node cannot attract jobs with labels of its own.
    pub labels: Labels,
    /// The last images that it has started, oldest first. It probably still has them.
    pub images: Arc<Vec<String>>,
    /// The Raft role that it should have.
    pub raft_role: DesiredRaftRole,
    /// SHA-256 of the public key in its certificate.
    pub key_hash: [u8; 32],
    /// Its certificate, as it last reported it.
    pub certificate: Option<NodeCertificate>,
    /// The most that jobs may use: what the node offered when it joined or was last resumed by an
    /// operator. A node cannot attract more jobs by reporting a larger capacity.
    pub approved_capacity: Option<Resources>,
    /// Attempts that the node has failed since its last successful one, by owner.
    pub failures: BTreeMap<UserName, FailureCount>,
    /// Who has set `drain_reason`, and when; `None` if that was before cluster version 3.
    #[serde(default, with = "versioned::Since::<3>")]
    pub drained: Option<Drain>,
    /// What jobs cannot have of it now.
    #[serde(default, with = "versioned::Since::<3>")]
    pub availability: Arc<availability::Availability>,
}

/// See [`Node::drained`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Drain {
    /// When it was committed.
    pub at: Timestamp,
    /// The operator; `None` if the cluster has drained the node by itself.
    pub by: Option<UserName>,
}

/// Why a node cannot run a task even if it is idle, in the order of the checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mismatch<'a> {
    /// The job lists other nodes, or excludes this one.
    Name,
    /// See [`Node::supports`].
    Runtime,
    /// It does not match this required selector.
    Label(&'a LabelSelector),
    /// It has too few of this [`named`] resource.
    Resource(&'a str),
    /// It has too few GPUs of the model.
    Gpus,
    /// It has too few CPUs, or too little memory or scratch space.
    Size,
    /// It could run the job, but cannot get its image.
    Image,
    /// It could run the job, but cannot use the volume with this name.
    Volume(VolumeLack, &'a str),
}

impl Mismatch<'_> {
    /// Why a job does not accept the node with this name.
    pub fn of_name(spec: &JobSpec, name: &str) -> Option<Mismatch<'static>> {
        if spec.placement().nodes_without_image.contains(name) {
            return Some(Mismatch::Image);
        }
        (!spec.placement().allows_node(name)).then_some(Mismatch::Name)
    }
}

/// Attempts of one user that a node has failed in a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureCount {
    /// Their number.
    pub count: u32,
    /// The log entry that counted the last one. Attempts placed before it are not counted.
    pub at: LogIndex,
}

/// A single-use token with which a node joins the cluster, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinToken {
    /// The id (public half).
    pub id: TokenId,
    /// SHA-256 of the secret half.
    pub hash: [u8; 32],
    /// The role of the node that joins.
    pub role: NodeRole,
    /// The user who created it.
    pub created_by: UserName,
    /// When it expires.
    pub expires_at: Timestamp,
    /// The node that joined with it, and SHA-256 of that node's public key. The same key may repeat
    /// the request, in case the response was lost.
    pub used_by: Option<(NodeId, [u8; 32])>,
}

impl NodeInfo {
    /// Returns the first invalid field, with its limit.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        let count = self.capacity.unwrap_or_default().gpus;
        if self.gpus.len() != count as usize || !gpu::are_valid(&self.gpus) {
            let max = limits::GPUS_MAX;
            return Some(("gpus", format!("at most {max}, valid and distinct")));
        }
        let texts = [
            ("architecture", &self.architecture, limits::NAME_BYTES_MAX),
            ("version", &self.version, limits::NAME_BYTES_MAX),
            ("peer_addr", &self.peer_addr, limits::ADDR_BYTES_MAX),
            ("api_addr", &self.api_addr, limits::ADDR_BYTES_MAX),
            ("ssh_addr", &self.ssh_addr, limits::ADDR_BYTES_MAX),
            ("address", &self.address, limits::ADDR_BYTES_MAX),
            ("shared_dir", &self.shared_dir, limits::PATH_BYTES_MAX),
        ];
        let too_long = texts.into_iter().find(|(_, text, max)| text.len() > *max);
        too_long.map(|(field, _, max)| (field, format!("at most {max} bytes")))
    }
}

impl RuntimeKind {
    /// True if the runtime can start jobs with an image, or without one.
    pub fn supports(self, has_image: bool) -> bool {
        match self {
            RuntimeKind::Docker | RuntimeKind::Plugin => has_image,
            RuntimeKind::Process => !has_image,
            RuntimeKind::Mock => true,
        }
    }
}

impl Node {
    /// True if the scheduler may place attempts on the node.
    pub fn is_schedulable(&self) -> bool {
        self.status == NodeStatus::Ready
            && self.drain_reason.is_none()
            && self.info.capacity.is_some()
    }

    /// True if the node's runtime can start this job: containers need an image, plain processes
    /// must not have one.
    pub fn supports(&self, spec: &JobSpec) -> bool {
        let needs_docker =
            || spec.images().save_as.is_some() || spec.images().stored().next().is_some();
        self.info.runtime.supports(!spec.image.is_empty())
            && !(self.info.runtime == RuntimeKind::Plugin && needs_docker())
    }

    /// True if both nodes run jobs, and the same kinds of them.
    pub(crate) fn is_like(&self, other: &Node) -> bool {
        let kind = |node: &Node| node.info.capacity.map(|_| node.info.runtime);
        kind(self) == kind(other) && self.info.gpus.is_empty() == other.info.gpus.is_empty()
    }

    /// The resources that jobs may use: what the node offers, limited to what was accepted; zero if
    /// it runs no jobs.
    pub fn capacity(&self) -> Resources {
        let offered = self.info.capacity.unwrap_or_default();
        offered.min(&self.approved_capacity.unwrap_or(offered))
    }

    /// The GPUs that jobs may use: the first of those that the node offers.
    pub fn gpus(&self) -> impl Iterator<Item = &Gpu> {
        self.info.gpus.iter().take(self.capacity().gpus as usize)
    }

    /// True if the node has as many GPUs of the right model as the job requests.
    pub fn has_gpus_for(&self, spec: &JobSpec) -> bool {
        gpu_selection::are_enough(self.gpus(), spec)
    }

    /// True if a task of the job with these resources could start on the node if it were idle.
    /// A volume that may yet appear there is no hindrance.
    pub fn can_run(&self, spec: &JobSpec, requested: &Resources) -> bool {
        matches!(
            self.mismatch(spec, requested),
            None | Some(Mismatch::Volume(
                VolumeLack::Missing | VolumeLack::NotCompared | VolumeLack::OpensOther,
                _
            ))
        )
    }

    /// The first reason why the node could not run such a task even if it were idle.
    pub fn mismatch<'a>(&self, spec: &'a JobSpec, requested: &Resources) -> Option<Mismatch<'a>> {
        Mismatch::of_name(spec, &self.name).or_else(|| self.mismatch_of_kind(spec, requested))
    }

    /// Like [`Node::mismatch`], for all nodes that differ from this one only in their names.
    pub fn mismatch_of_kind<'a>(
        &self,
        spec: &'a JobSpec,
        requested: &Resources,
    ) -> Option<Mismatch<'a>> {
        if !self.supports(spec) {
            return Some(Mismatch::Runtime);
        }
        if let Some(selector) = spec.placement().missing_label(&self.labels) {
            return Some(Mismatch::Label(selector));
        }
        if let Some(name) = named::missing(&self.labels, &spec.placement().resources, |_| 0) {
            return Some(Mismatch::Resource(name));
        }
        if spec.gpu_count() > 0 && !self.has_gpus_for(spec) {
            return Some(Mismatch::Gpus);
        }
        if !self.capacity().fits(requested) {
            return Some(Mismatch::Size);
        }
        self.lacking_volume(spec)
            .map(|(lack, name)| Mismatch::Volume(lack, name))
    }

    /// What an exclusive task with this request gets: all CPUs and all memory.
    pub fn whole(&self, requested: &Resources) -> Resources {
        let capacity = self.capacity();
        Resources {
            cpu: capacity.cpu.min(limits::CPU_MAX),
            memory: capacity.memory.min(limits::MEMORY_MAX),
            ..*requested
        }
    }

    /// The most that a task is charged here, if that depends on the node.
    pub fn charged(&self, spec: &JobSpec, requested: &Resources) -> Option<Resources> {
        if spec.placement().exclusive {
            return Some(self.whole(requested));
        }
        let share = spec.gpu_share()?;
        let accepted = self.gpus().filter(|gpu| spec.gpu_filter().accepts(gpu));
        Some(Resources {
            gpu_parts: accepted.map(|gpu| gpu.parts_of(share)).max()?,
            ..*requested
        })
    }

    /// True if the node offers more than was accepted. An operator accepts it by resuming the node.
    pub fn has_grown(&self) -> bool {
        self.info.capacity.unwrap_or_default() != self.capacity()
    }
}

//! What a node offers but jobs cannot have now, because people work on it directly, a GPU has
//! failed, or it lacks the files of a volume (ADR 62).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::gpu::Gpu;
use super::{Node, NodeStatus};
use crate::files::volume_view::{MountPoints, VolumeLack, VolumeView};
use crate::jobs::spec::JobSpec;
use crate::users::UserName;
use crate::{Bytes, MilliCpus, Resources};

/// See [`Node::availability`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Availability {
    /// As the node has last reported it.
    pub withheld: Withheld,
    /// The GPUs that operators have drained, with their reasons.
    pub drained_gpus: BTreeMap<String, String>,
    /// What the node has found at the path of each volume.
    pub volumes: BTreeMap<String, VolumeView>,
    /// What follows from the views of all nodes, by volume.
    pub lacks: BTreeMap<String, VolumeLack>,
    /// Those of all volumes.
    pub mount_points: MountPoints,
    /// Set while it lacks space and may remove nothing more: the users who were notified of that.
    #[serde(default, with = "versioned::Since::<5>")]
    pub full: Option<BTreeSet<UserName>>,
}

/// The part of its capacity that a node keeps from jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Withheld {
    /// For other processes.
    pub cpu: MilliCpus,
    /// For other processes.
    pub memory: Bytes,
    /// By id: the condition, and who uses it or what is wrong.
    pub gpus: BTreeMap<String, (GpuCondition, String)>,
}

/// Why a GPU is not given out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum GpuCondition {
    /// A process that is no job of this GPU uses it.
    UsedOutside,
    /// Its driver reports an error, or does not answer.
    Faulty,
    /// An operator has taken it out of use.
    Drained,
}

/// What a node has observed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Observation {
    /// Replaces [`Availability::withheld`].
    Withheld(Withheld),
    /// Its view of a volume.
    Volume {
        /// The name of the volume.
        name: String,
        /// The path at which it has looked, which may have been changed since.
        host_path: String,
        /// What it has found. [`VolumeView::compared`] is ignored.
        view: VolumeView,
    },
    /// It has looked for the probe file of another node.
    Probe {
        /// The name of the volume.
        name: String,
        /// See [`VolumeView::probe`].
        probe: u64,
        /// True if the file was there.
        is_seen: bool,
    },
    /// It has seen these file systems of a volume.
    Mounted(MountPoints),
    /// Whether it lacks space for job directories, after it has removed all that it may.
    Full(#[serde(with = "versioned::VariantSince::<5>")] bool),
}

impl GpuCondition {
    /// For people.
    pub fn as_str(self) -> &'static str {
        match self {
            GpuCondition::UsedOutside => "used outside",
            GpuCondition::Faulty => "faulty",
            GpuCondition::Drained => "drained",
        }
    }
}

impl Withheld {
    /// Why an attempt with these GPUs must not start.
    pub fn refusal(&self, gpus: &[String]) -> Option<String> {
        let (id, (condition, _)) = gpus.iter().find_map(|id| self.gpus.get_key_value(id))?;
        Some(alloc::format!("GPU {id} is {}", condition.as_str()))
    }
}

impl Node {
    /// True if it is connected, and takes no jobs because it lacks space.
    pub fn is_full(&self) -> bool {
        self.status == NodeStatus::NotReady && self.availability.full.is_some()
    }

    /// Why a GPU is not given out, with the details; `None` if it is.
    pub fn gpu_condition(&self, id: &str) -> Option<(GpuCondition, &str)> {
        let drained = self.availability.drained_gpus.get(id);
        let reported = self.availability.withheld.gpus.get(id);
        drained
            .map(|reason| (GpuCondition::Drained, reason.as_str()))
            .or(reported.map(|(condition, detail)| (*condition, detail.as_str())))
    }

    /// Its GPUs without a condition.
    pub fn usable_gpus(&self) -> impl Iterator<Item = &Gpu> {
        self.gpus()
            .filter(|gpu| self.gpu_condition(&gpu.id).is_none())
    }

    /// Its capacity without the CPUs and the memory that other processes use.
    pub fn usable(&self) -> Resources {
        let Withheld { cpu, memory, .. } = self.availability.withheld;
        self.capacity().minus(&Resources {
            cpu,
            memory,
            ..Resources::ZERO
        })
    }

    /// The first volume that keeps a job from this node.
    pub(super) fn lacking_volume<'a>(&self, spec: &'a JobSpec) -> Option<(VolumeLack, &'a str)> {
        let lacks = &self.availability.lacks;
        if lacks.is_empty() {
            return None;
        }
        spec.volume_uses().find_map(|(name, is_transfer)| {
            Some((
                *lacks.get(name).filter(|lack| lack.prevents(is_transfer))?,
                name,
            ))
        })
    }
}

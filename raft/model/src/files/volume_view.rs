//! What nodes find at the path of a volume, and which of them see the same files (ADR 62).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

pub use super::volume_nodes::{Sharing, VolumeNodes};
use crate::cluster::policy::Volume;
use crate::jobs::spec::JobSpec;

/// Total length of the [`MountPoints`] of one node: enough for some 10,000.
const MOUNT_POINTS_BYTES_MAX: usize = 256 << 10;
/// Length from which a message has no further mount point. With one more, it fits into a frame.
const MESSAGE_BYTES: usize = 8 << 10;
/// The longest path on Linux.
const POINT_BYTES_MAX: usize = 4_096;

/// Where a node has seen file systems of volumes. They stay known when a volume is changed or
/// removed, since another path may be on one that is missing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MountPoints(pub BTreeSet<String>);

/// File systems that an administrator has unmounted on purpose.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unmounted {
    /// They were mounted at or below this path.
    pub path: String,
    /// The name of their node; `None` for all nodes.
    pub node: Option<String>,
}

/// What one node has found.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeView {
    /// Why it cannot use the directory now.
    pub missing: Option<String>,
    /// True if it may still have one, on a file system that is not mounted or does not answer.
    pub is_hidden: bool,
    /// The directory as it was last seen. Its files still count while it is missing.
    pub directory: Option<Directory>,
    /// The number in the name of a file that it has written there for the other nodes.
    pub probe: Option<u64>,
    /// By [`Directory::storage`]: whether it has seen the probe file of that one.
    pub compared: BTreeMap<u64, bool>,
    /// The paths inside other volumes at which links and mounts show its files too. They have the
    /// variables of its own path.
    #[serde(default, with = "versioned::Since::<5>")]
    pub aliases: BTreeSet<String>,
}

/// The directory of a volume on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Directory {
    /// Equal on two nodes only if they see the same files.
    pub storage: u64,
    /// Stays equal on a node for as long as the directory is not replaced.
    pub identity: u64,
    /// True on a disk of the node. Two such directories with different identities differ.
    pub is_local: bool,
    /// The mount point of its file system.
    pub mount_point: String,
    /// Where the fixed path of the volume leads, if it goes through a link.
    #[serde(default, with = "versioned::Since::<5>")]
    pub target: Option<String>,
}

/// Why a node cannot use a volume. The greatest among the nodes is named as the cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum VolumeLack {
    /// It has other files than the node that the volume names.
    OtherFiles,
    /// It lacks the directory.
    Missing,
    /// It may have other files.
    NotCompared,
    /// Nodes have different files, and the volume names none of them.
    NoHome,
    /// Through a link, it contains the directory of a volume with fewer users.
    #[serde(with = "versioned::UnitVariantSince::<5>")]
    OpensOther,
}

/// What a head tells a node about one volume.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeOrder {
    /// The volume, without its access list.
    pub volume: Volume,
    /// What the cluster has recorded of this node.
    pub view: Option<VolumeView>,
    /// What follows from that.
    pub lack: Option<VolumeLack>,
    /// Transfers may use a user's directory on the node's own disk, among others on a file server.
    pub allows_local: bool,
    /// The node is to keep a probe file in the directory.
    pub writes_probe: bool,
    /// The probe files of other nodes that it is to look for.
    pub probes: Vec<u64>,
}

impl MountPoints {
    /// For people, with the remedy.
    pub fn describe_loss(point: &str) -> String {
        format!(
            "nothing is mounted at {point}; if that is intended, name it in goctl admin volume \
             rescan --unmounted"
        )
    }

    /// Adds those of `seen` that fit. True if all do.
    pub fn add(&mut self, seen: &MountPoints) -> bool {
        let mut bytes: usize = self.0.iter().map(String::len).sum();
        for point in &seen.0 {
            let fits =
                point.len() <= POINT_BYTES_MAX && bytes + point.len() <= MOUNT_POINTS_BYTES_MAX;
            if fits && self.0.insert(point.clone()) {
                bytes += point.len();
            }
        }
        self.0.is_superset(&seen.0)
    }

    /// Divides them into parts that fit into a message. None is empty.
    pub fn parts(&self) -> Vec<MountPoints> {
        let (mut parts, mut part, mut bytes) = (Vec::new(), MountPoints::default(), 0);
        for point in &self.0 {
            part.0.insert(point.clone());
            bytes += point.len() + 1;
            if bytes >= MESSAGE_BYTES {
                parts.push(core::mem::take(&mut part));
                bytes = 0;
            }
        }
        parts.extend((bytes > 0).then_some(part));
        parts
    }
}

impl Unmounted {
    /// True if this mount point is meant.
    pub(crate) fn includes(&self, point: &str) -> bool {
        point
            .strip_prefix(self.path.trim_end_matches('/'))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl VolumeView {
    /// One inside each volume that contains it would suffice.
    pub const ALIASES_MAX: usize = 16;
}

impl Directory {
    /// What a node has found, given what it had found before.
    ///
    /// # Errors
    /// If this is what lay beneath a mount that is gone.
    pub fn following(self, known: Option<&Directory>) -> Result<Directory, String> {
        let above = format!("{}/", self.mount_point.trim_end_matches('/'));
        match known {
            Some(known) if known.identity == self.identity => Ok(Directory {
                storage: known.storage,
                ..self
            }),
            Some(Directory { mount_point, .. })
                if *mount_point != above && mount_point.starts_with(&above) =>
            {
                Err(MountPoints::describe_loss(mount_point))
            }
            Some(_) | None => Ok(self),
        }
    }
}

impl VolumeLack {
    /// Mounts may use a copy; inputs, outputs and `cp` may not.
    pub fn prevents(self, is_transfer: bool) -> bool {
        is_transfer || matches!(self, VolumeLack::Missing | VolumeLack::OpensOther)
    }

    /// For people, with the remedy.
    pub fn describe(self, name: &str) -> String {
        match self {
            VolumeLack::NoHome => format!(
                "nodes have different files in volume {name}, so inputs, outputs and cp need one \
                 of them: goctl admin volume set {name} --node NODE"
            ),
            VolumeLack::OtherFiles => format!(
                "inputs and outputs of volume {name} need the node that goctl volumes names"
            ),
            VolumeLack::OpensOther => format!(
                "volume {name} is closed, because through a link or a mount it contains a volume \
                 with fewer users; goctl admin health names both"
            ),
            VolumeLack::Missing => format!("the directory of volume {name} is missing"),
            VolumeLack::NotCompared => format!(
                "it is not yet known whether nodes see the same files in volume {name}; if that \
                 lasts, see goctl volumes -o wide for a node that is off or lacks its disk, or \
                 else give goctl admin volume set --node or --assume-shared"
            ),
        }
    }
}

impl Volume {
    /// True if both have the same fixed path, however it is written.
    pub(crate) fn has_directory_of(&self, other: &Volume) -> bool {
        let [own, other] = [self, other].map(|it| {
            it.fixed_path()
                .split('/')
                .filter(|name| !["", "."].contains(name))
        });
        own.eq(other)
    }

    /// The part of its host path that is the same for all jobs.
    pub fn fixed_path(&self) -> &str {
        match self.host_path.split_once('$') {
            Some((before, _)) => &before[..before.rfind('/').unwrap_or(0).max(1).min(before.len())],
            None => &self.host_path,
        }
    }
}

impl JobSpec {
    /// The names of its volumes, with true for those of its inputs and outputs.
    pub fn volume_uses(&self) -> impl Iterator<Item = (&str, bool)> {
        let staged = self
            .staging
            .iter()
            .flat_map(|staging| staging.volumes().into_keys());
        let mounted = self
            .volumes
            .iter()
            .map(|mount| (mount.name.as_str(), false));
        let of_results = self.attachments().lineage().volumes.iter();
        let transfers = staged.chain(of_results.map(String::as_str));
        transfers.map(|name| (name, true)).chain(mounted)
    }
}

/// The directories of a volume, in groups that are known to have the same files.
#[derive(Default)]
pub(crate) struct StorageGroups {
    /// Leads from each storage to the lowest of its group, which names the group.
    parents: BTreeMap<u64, u64>,
    /// The identity of the local directory of a group.
    disks: BTreeMap<u64, u64>,
    /// Pairs of groups, of which one has missed the probe file of the other.
    apart: BTreeSet<(u64, u64)>,
}

impl StorageGroups {
    pub(crate) fn new<'a>(views: impl Iterator<Item = &'a VolumeView>) -> StorageGroups {
        let found = Vec::from_iter(
            views.filter_map(|view| Some((view.directory.as_ref()?, &view.compared))),
        );
        let mut groups = StorageGroups {
            parents: found
                .iter()
                .map(|(own, _)| (own.storage, own.storage))
                .collect(),
            ..StorageGroups::default()
        };
        for wanted in [true, false] {
            for (own, compared) in &found {
                for (other, _) in compared.iter().filter(|(_, is_seen)| **is_seen == wanted) {
                    let Some((one, other)) = groups.of(own.storage).zip(groups.of(*other)) else {
                        continue;
                    };
                    if wanted {
                        groups.parents.insert(one.max(other), one.min(other));
                    } else if one != other {
                        groups.apart.extend([(one, other), (other, one)]);
                    }
                }
            }
        }
        for (own, _) in found.iter().filter(|(own, _)| own.is_local) {
            groups
                .disks
                .extend(groups.of(own.storage).map(|group| (group, own.identity)));
        }
        groups
    }

    /// The group of a storage; `None` if no node has it.
    pub(crate) fn of(&self, mut storage: u64) -> Option<u64> {
        loop {
            match *self.parents.get(&storage)? {
                parent if parent == storage => return Some(storage),
                parent => storage = parent,
            }
        }
    }

    /// Compares two storages.
    pub(crate) fn between(&self, one: u64, other: u64) -> Sharing {
        let Some((one, other)) = self.of(one).zip(self.of(other)) else {
            return Sharing::Unknown;
        };
        let disks = self.disks.get(&one).zip(self.disks.get(&other));
        if one == other {
            Sharing::Same
        } else if self.apart.contains(&(one, other))
            || disks.is_some_and(|(one, other)| one != other)
        {
            Sharing::Different
        } else {
            Sharing::Unknown
        }
    }

    /// True if a directory is on the disk of a node.
    pub(crate) fn has_disk(&self) -> bool {
        !self.disks.is_empty()
    }

    /// Compares all.
    pub(crate) fn overall(&self) -> Sharing {
        if !self.apart.is_empty() || self.disks.values().min() != self.disks.values().max() {
            Sharing::Different
        } else if self
            .parents
            .iter()
            .filter(|(own, parent)| own == parent)
            .count()
            > 1
        {
            Sharing::Unknown
        } else {
            Sharing::Same
        }
    }
}

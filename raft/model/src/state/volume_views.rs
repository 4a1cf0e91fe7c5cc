//! Finds the nodes of a volume, and decides which of them compare their files.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::State;
use crate::cluster::policy::Volume;
use crate::files::volume_view::{Sharing, StorageGroups, VolumeOrder, VolumeView};
use crate::nodes::{Node, NodeStatus, RuntimeKind};
use crate::projects::AccessList;
use crate::since;

/// Probe files that a node looks for at a time.
const PROBES_MAX: usize = 16;

impl State {
    /// The nodes that have looked for a volume, and what they have found.
    pub fn volume_views<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Node, &'a VolumeView)> {
        self.nodes()
            .filter_map(move |node| Some((node, node.availability.volumes.get(name)?)))
    }

    /// The nodes that have yet to look for a volume.
    pub fn nodes_without_view<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Node> {
        self.nodes().filter(move |node| {
            self.has(since::VOLUME_VIEWS)
                && node.info.capacity.is_some()
                && node.info.runtime != RuntimeKind::Mock
                && !node.availability.volumes.contains_key(name)
        })
    }

    /// True if a node that is off, or whose disk is missing, has not shown whether it has a copy.
    pub(crate) fn may_have_unseen_copy(&self, name: &str) -> bool {
        self.nodes_without_view(name).next().is_some()
            || self
                .volume_views(name)
                .any(|(_, view)| view.is_hidden && view.directory.is_none())
    }

    /// The pairs of volumes of which the first opens the second on a node, but only through a link
    /// or a mount.
    pub fn volumes_opened_by_links<'a>(&'a self, node: &Node) -> Vec<(&'a Volume, &'a Volume)> {
        let views = &node.availability.volumes;
        let resolved = |volume: &Volume| {
            let directory = views.get(&volume.name).and_then(|it| it.directory.as_ref());
            volume.path_through(directory.and_then(|it| it.target.as_deref()))
        };
        let has_other_path = |view: &VolumeView| {
            let is_linked = view.directory.iter().any(|it| it.target.is_some());
            is_linked || !view.aliases.is_empty()
        };
        let mut pairs = Vec::new();
        if !views.values().any(has_other_path) {
            return pairs;
        }
        let paths = Vec::from_iter(self.volumes().map(|volume| (volume, resolved(volume))));
        for (outer, path) in &paths {
            for (inner, inner_path) in &paths {
                let aliases = views
                    .get(&inner.name)
                    .into_iter()
                    .flat_map(|it| &it.aliases);
                let mut inner_paths = aliases.chain([inner_path]);
                let is_opened = inner_paths.any(|other| outer.opens_at(path, inner, other));
                if is_opened && !outer.opens(inner) {
                    pairs.push((*outer, *inner));
                }
            }
        }
        pairs
    }

    pub(crate) fn storage_groups(&self, name: &str) -> StorageGroups {
        StorageGroups::new(self.volume_views(name).map(|(_, view)| view))
    }

    /// What a node is told about a volume.
    pub fn volume_order(&self, node: &Node, volume: &Volume) -> VolumeOrder {
        let others = self.to_compare(node, volume).unwrap_or_default();
        VolumeOrder {
            volume: Volume {
                access: AccessList {
                    everyone: volume.access.everyone,
                    ..AccessList::default()
                },
                ..volume.clone()
            },
            view: node.availability.volumes.get(&volume.name).cloned(),
            lack: node.availability.lacks.get(&volume.name).copied(),
            allows_local: volume.nodes.is_assumed_shared
                || match &volume.nodes.home {
                    Some(home) => *home == node.name,
                    None => !volume.writable || self.volume_views(&volume.name).nth(1).is_none(),
                },
            writes_probe: !others.is_empty(),
            probes: others
                .iter()
                .filter_map(|view| view.probe)
                .take(PROBES_MAX)
                .collect(),
        }
    }

    /// The views with which a node compares its own. The first ready node of each storage does so.
    fn to_compare<'a>(&'a self, node: &Node, volume: &'a Volume) -> Option<Vec<&'a VolumeView>> {
        let own = node
            .availability
            .volumes
            .get(&volume.name)
            .filter(|_| volume.nodes.needs_probe)?;
        let own = own.directory.as_ref()?.storage;
        let mut first = BTreeMap::new();
        for (other, view) in self.volume_views(&volume.name) {
            if let (NodeStatus::Ready, None, Some(directory)) =
                (other.status, &view.missing, &view.directory)
            {
                first.entry(directory.storage).or_insert((other.id, view));
            }
        }
        first.get(&own).filter(|(id, _)| *id == node.id)?;
        let groups = self.storage_groups(&volume.name);
        first.retain(|other, _| groups.between(own, *other) == Sharing::Unknown);
        Some(first.into_values().map(|(_, view)| view).collect())
    }
}

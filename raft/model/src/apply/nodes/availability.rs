//! Records what nodes observe, drains GPUs, and derives which nodes may use each volume.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid, not_found};
use crate::cluster::policy::Volume;
use crate::command::{ObjectKind, Rejection, Reply};
use crate::files::volume_view::{Sharing, StorageGroups, Unmounted, VolumeLack, VolumeView};
use crate::id::NodeId;
use crate::nodes::Node;
use crate::nodes::availability::{Availability, Observation};
use crate::table::RecordKey;
use crate::text::truncated;

/// Entries of [`VolumeView::compared`].
const COMPARED_MAX: usize = 1_024;

impl ApplyContext<'_> {
    pub(in crate::apply) fn observe(
        &mut self,
        id: NodeId,
        observation: Observation,
    ) -> Result<Reply, Rejection> {
        let node = self.node(id)?;
        let (name, view) = match observation {
            Observation::Withheld(mut withheld) => {
                withheld.gpus.retain(|id, (_, detail)| {
                    *detail = truncated(core::mem::take(detail));
                    node.info.gpus.iter().any(|gpu| gpu.id == *id)
                });
                self.change_availability(id, |own| own.withheld = withheld);
                return Ok(Reply::Done);
            }
            Observation::Volume {
                name,
                host_path,
                view,
            } => {
                let is_current = self
                    .state
                    .volume(&name)
                    .is_some_and(|it| it.host_path == host_path);
                let view =
                    is_current.then(|| replacing(node.availability.volumes.get(&name), view));
                (name, view)
            }
            Observation::Mounted(seen) => {
                self.change_availability(id, |own| {
                    own.mount_points.add(&seen);
                });
                return Ok(Reply::Done);
            }
            Observation::Full(false) => {
                self.change_availability(id, |own| own.full = None);
                return Ok(Reply::Done);
            }
            Observation::Full(true) => {
                let users = self.state.unnotified_disk_users(&node);
                for user in &users {
                    self.notify_of_full_node(user, &node);
                }
                self.change_availability(id, |own| own.full.get_or_insert_default().extend(users));
                return Ok(Reply::Done);
            }
            Observation::Probe {
                name,
                probe,
                is_seen,
            } => {
                let view = self.after_probe(&node, &name, probe, is_seen);
                (name, view)
            }
        };
        if let Some(view) = view {
            self.change_availability(id, |own| drop(own.volumes.insert(name.clone(), view)));
            self.settle_volume(&name);
            self.settle_links(id);
        }
        Ok(Reply::Done)
    }

    /// `None` if the probe file was withdrawn, because it may have been deleted before the look.
    fn after_probe(
        &self,
        node: &Node,
        name: &str,
        probe: u64,
        is_seen: bool,
    ) -> Option<VolumeView> {
        let (_, writer) = self
            .state
            .volume_views(name)
            .find(|(_, view)| view.probe == Some(probe))?;
        let (mut view, groups) = (
            node.availability.volumes.get(name)?.clone(),
            self.state.storage_groups(name),
        );
        view.compared
            .retain(|storage, _| groups.of(*storage).is_some());
        view.compared
            .insert(writer.directory.as_ref()?.storage, is_seen);
        (view.compared.len() <= COMPARED_MAX).then_some(view)
    }

    pub(in crate::apply) fn drain_gpu(
        &mut self,
        id: NodeId,
        gpu: String,
        reason: Option<String>,
    ) -> Result<Reply, Rejection> {
        let node = self.node(id)?;
        let is_listed = |id: &String| node.info.gpus.iter().any(|gpu| gpu.id == *id);
        if !is_listed(&gpu) {
            let name = &node.name;
            return Err(invalid(
                "gpu",
                format!("{name} has no such GPU: goctl nodes {name} shows their IDs"),
            ));
        }
        self.change_availability(id, |own| {
            own.drained_gpus
                .retain(|other, _| *other != gpu && is_listed(other));
            own.drained_gpus
                .extend(reason.map(|reason| (gpu, truncated(reason))));
        });
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn rescan_volume(
        &mut self,
        name: &str,
        unmounted: Option<&Unmounted>,
    ) -> Result<Reply, Rejection> {
        self.state
            .volume(name)
            .ok_or_else(|| not_found(ObjectKind::Volume, name))?;
        if let Some(unmounted) = unmounted {
            self.forget_mount_points(unmounted)?;
        }
        self.forget_volume_views(name);
        self.settle_volume(name);
        Ok(Reply::Done)
    }

    /// Also forgets the directories that any volume had on these file systems.
    fn forget_mount_points(&mut self, unmounted: &Unmounted) -> Result<(), Rejection> {
        if !unmounted.path.starts_with('/') {
            return Err(invalid("unmounted", "must be an absolute path"));
        }
        if let Some(named) = &unmounted.node
            && self.state.node_named(named).is_none()
        {
            return Err(invalid("node", "no node has this name: see goctl nodes"));
        }
        let meant = self.state.nodes().filter(|node| {
            unmounted
                .node
                .as_ref()
                .is_none_or(|named| *named == node.name)
        });
        let changed = Vec::from_iter(meant.filter_map(|node| {
            let mut own = Availability::clone(&node.availability);
            own.mount_points
                .0
                .retain(|point| !unmounted.includes(point));
            own.volumes.retain(|_, view| {
                view.directory
                    .as_ref()
                    .is_none_or(|known| !unmounted.includes(&known.mount_point))
            });
            (own != *node.availability).then_some((node.id, own))
        }));
        if changed.is_empty() {
            let nodes = unmounted.node.as_deref().unwrap_or("any node");
            let message = format!(
                "no file system there is remembered for {nodes}: give the path and the node of the \
                 message \"nothing is mounted at\""
            );
            return Err(invalid("unmounted", message));
        }
        for (id, new) in changed {
            self.change_availability(id, |own| *own = new);
        }
        for name in Vec::from_iter(self.state.volumes().map(|volume| volume.name.clone())) {
            self.settle_volume(&name);
        }
        Ok(())
    }

    /// Removes what the nodes have found of a volume.
    pub(in crate::apply) fn forget_volume_views(&mut self, name: &str) {
        for id in Vec::from_iter(self.state.nodes().map(|node| node.id)) {
            self.change_availability(id, |own| {
                own.volumes.remove(name);
                own.lacks.remove(name);
            });
        }
    }

    pub(in crate::apply) fn check_volume_nodes(&self, volume: &Volume) -> Result<(), Rejection> {
        if let Some(home) = &volume.nodes.home
            && self
                .state
                .volume(&volume.name)
                .is_none_or(|old| old.nodes.home != volume.nodes.home)
            && self
                .state
                .node_named(home)
                .is_none_or(|node| node.info.capacity.is_none())
        {
            return Err(invalid(
                "node",
                "no node of this name runs jobs: see goctl nodes",
            ));
        }
        if volume.nodes.home.is_some() && volume.nodes.is_assumed_shared {
            return Err(invalid(
                "node",
                "a volume that is assumed to be shared has none: unset one of both",
            ));
        }
        let path = &volume.host_path;
        if volume.nodes.creates_dirs
            && (!volume.writable || !path.contains('$') || path.contains("$PROJECT"))
        {
            let message = "needs a writable volume whose path has $USER or $UID, and no $PROJECT";
            return Err(invalid("create_dirs", message));
        }
        Ok(())
    }

    /// Derives whether a volume is shared, and what each node lacks of it.
    pub(in crate::apply) fn settle_volume(&mut self, name: &str) {
        let Some(mut volume) = self.state.volume(name).cloned() else {
            return;
        };
        let groups = self.state.storage_groups(name);
        let is_assumed = volume.nodes.is_assumed_shared;
        let sharing = match groups.overall() {
            _ if is_assumed => Sharing::Same,
            Sharing::Same if groups.has_disk() && self.state.may_have_unseen_copy(name) => {
                Sharing::Unknown
            }
            found @ (Sharing::Same | Sharing::Unknown | Sharing::Different) => found,
        };
        volume.nodes.sharing = sharing;
        let home = volume
            .nodes
            .home
            .as_ref()
            .and_then(|home| self.state.node_named(home));
        let (mut changed, mut needs_probe) = (Vec::new(), false);
        for node in self.state.nodes() {
            let lack = lack_of(node, &volume, home, &groups);
            needs_probe |= lack == Some(VolumeLack::NotCompared);
            if node.availability.lacks.get(name) != lack.as_ref() {
                changed.push((node.id, lack));
            }
        }
        for (id, lack) in changed {
            self.change_availability(id, |own| {
                own.lacks.remove(name);
                own.lacks.extend(lack.map(|lack| (name.into(), lack)));
            });
        }
        volume.nodes.needs_probe = needs_probe && volume.writable;
        if self.state.volume(name) != Some(&volume) {
            self.mark_dirty(RecordKey::Volume(name.into()));
            self.state.volumes.insert_mut(name.into(), volume);
        }
    }

    /// Closes the volumes that open others through links, on all nodes, and reopens the rest.
    pub(in crate::apply) fn settle_all_links(&mut self) {
        for id in Vec::from_iter(self.state.nodes().map(|node| node.id)) {
            self.settle_links(id);
        }
    }

    fn settle_links(&mut self, id: NodeId) {
        let Some(node) = self.state.node(id) else {
            return;
        };
        let pairs = self.state.volumes_opened_by_links(node);
        let now = BTreeSet::from_iter(pairs.iter().map(|(outer, _)| outer.name.clone()));
        let lacks = node.availability.lacks.iter();
        let closed = lacks.filter(|(_, lack)| **lack == VolumeLack::OpensOther);
        let before = BTreeSet::from_iter(closed.map(|(name, _)| name.clone()));
        for name in now.symmetric_difference(&before) {
            self.change_availability(id, |own| {
                own.lacks.remove(name);
                if now.contains(name) {
                    own.lacks.insert(name.clone(), VolumeLack::OpensOther);
                }
            });
            self.settle_volume(name);
        }
    }

    fn change_availability(&mut self, id: NodeId, change: impl FnOnce(&mut Availability)) {
        let Some(node) = self.state.node(id) else {
            return;
        };
        let mut availability = Availability::clone(&node.availability);
        change(&mut availability);
        if availability != *node.availability {
            self.put_node(Node {
                availability: Arc::new(availability),
                ..node.clone()
            });
        }
    }
}

fn lack_of(
    node: &Node,
    volume: &Volume,
    home: Option<&Node>,
    groups: &StorageGroups,
) -> Option<VolumeLack> {
    // Only `settle_links` ends this.
    if node.availability.lacks.get(&volume.name) == Some(&VolumeLack::OpensOther) {
        return Some(VolumeLack::OpensOther);
    }
    let [own, at_home] =
        [Some(node), home].map(|node| node?.availability.volumes.get(&volume.name));
    if own.is_some_and(|view| view.missing.is_some()) {
        return Some(VolumeLack::Missing);
    }
    let sharing = match (home, own.zip(at_home)) {
        _ if volume.nodes.is_assumed_shared || node.info.capacity.is_none() => Sharing::Same,
        (None, _) if volume.writable => volume.nodes.sharing,
        (Some(home), None) if home.id != node.id => Sharing::Unknown,
        (None, _) | (Some(_), None) => Sharing::Same,
        (Some(_), Some((own, at_home))) => {
            let both = own.directory.as_ref().zip(at_home.directory.as_ref());
            let found = both.map(|(own, at_home)| groups.between(own.storage, at_home.storage));
            // No probe will tell more of a read-only volume.
            found
                .filter(|found| volume.writable || *found == Sharing::Same)
                .unwrap_or(Sharing::Different)
        }
    };
    match sharing {
        Sharing::Same => None,
        Sharing::Unknown => Some(VolumeLack::NotCompared),
        Sharing::Different => Some(home.map_or(VolumeLack::NoHome, |_| VolumeLack::OtherFiles)),
    }
}

/// The view after a report, whose node may not yet have known the old one.
fn replacing(old: Option<&VolumeView>, new: VolumeView) -> VolumeView {
    // A mount can show the files of a volume that lacks one of its file systems.
    let aliases = new.aliases.into_iter().take(VolumeView::ALIASES_MAX);
    let mut view = VolumeView {
        aliases: aliases.map(truncated).collect(),
        missing: None,
        is_hidden: false,
        probe: new.probe,
        ..old.cloned().unwrap_or_default()
    };
    let found = new
        .directory
        .filter(|_| new.missing.is_none())
        .ok_or((new.missing.unwrap_or_default(), new.is_hidden));
    let known = view.directory.as_ref();
    match found.and_then(|found| found.following(known).map_err(|reason| (reason, true))) {
        Ok(mut found) => {
            found.mount_point = truncated(found.mount_point);
            found.target = found.target.map(truncated);
            if view
                .directory
                .is_some_and(|known| known.storage != found.storage)
            {
                view.compared.clear();
            }
            view.directory = Some(found);
        }
        Err((reason, is_hidden)) => {
            (view.missing, view.is_hidden) = (Some(truncated(reason)), is_hidden);
            view.probe = None;
        }
    }
    view
}

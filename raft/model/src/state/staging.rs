//! Permissions of inputs and outputs. Volumes follow the rules of mounts, URLs those of the
//! network.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use crate::cluster::policy::{Network, RootVolumes};
use crate::command::{ObjectKind, Rejection};
use crate::files::staging::{StagingAccess, VolumeAccess};
use crate::files::volume_view::{Sharing, VolumeLack};
use crate::id::{NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::spec::JobSpec;
use crate::nodes::{Node, NodeStatus};
use crate::users::UserName;

impl State {
    /// What the inputs and outputs of a job may access on a node; `None` if it has none. Omits
    /// volumes that its owner may no longer use.
    pub fn staging_access(&self, job: &Job, task: TaskId, node: NodeId) -> Option<StagingAccess> {
        let (owner, spec) = (&job.owner, &job.spec);
        let attachments = spec.attachments();
        if spec.staging.is_none()
            && attachments.files.is_empty()
            && attachments.lineage().inputs.is_empty()
        {
            return None;
        }
        let volumes = spec
            .volume_uses()
            .filter_map(|(name, is_transfer)| is_transfer.then_some(name));
        let volumes = volumes
            .filter_map(|name| Some((name.into(), self.volume_access(owner, spec, name).ok()?)));
        Some(StagingAccess {
            volumes: volumes.collect(),
            handover: self.handover(job, task),
            submitted_at: spec.keep_on().map(|_| job.submitted_at),
            public_addresses: self.may_use_network(owner, spec),
            networks: self.policy.jobs.input_networks.clone(),
            disk_quotas: match spec.disk_limit {
                Some(_) => Vec::new(),
                None => self.remaining_disk_quotas(owner, &spec.project, node),
            },
        })
    }

    /// Checks that the user may read the inputs and write the outputs. Only the node can check the
    /// address of a URL.
    pub(crate) fn check_staging(&self, by: &UserName, spec: &JobSpec) -> Result<(), Rejection> {
        let Some(staging) = &spec.staging else {
            return Ok(());
        };
        for (name, is_written) in staging.volumes() {
            if !self.volume_access(by, spec, name)?.writable && is_written {
                let whom = if spec.run_as_root { " for root" } else { "" };
                return Err(forbidden(format!(
                    "output: volume {name} is read-only{whom}"
                )));
            }
        }
        let has_networks = !self.policy.jobs.input_networks.is_empty();
        if staging.has_urls() && !has_networks && !self.may_use_network(by, spec) {
            let what =
                "URLs in inputs and outputs are not allowed: ask an administrator for access";
            return Err(forbidden(what.into()));
        }
        Ok(())
    }

    /// Rejects inputs and outputs whose files would depend on the node that the job gets.
    pub(crate) fn check_volume_homes(&self, spec: &JobSpec) -> Result<(), Rejection> {
        let lacks_home = |name| {
            self.volume(name).is_some_and(|volume| {
                volume.writable
                    && volume.nodes.sharing == Sharing::Different
                    && volume.nodes.home.is_none()
            })
        };
        match spec
            .volume_uses()
            .find(|(name, is_transfer)| *is_transfer && lacks_home(name))
        {
            Some((name, _)) => Err(Rejection::Invalid {
                field: "inputs, outputs".into(),
                message: VolumeLack::NoHome.describe(name),
            }),
            None => Ok(()),
        }
    }

    /// The directory of the volume on which a job has published, if `reader` could reach that
    /// directory with a job of their own.
    pub fn published_host_path(
        &self,
        volume: &str,
        (owner, project): (&UserName, &str),
        reader: &UserName,
    ) -> Option<String> {
        let volume = self.volume(volume)?;
        let account = self.user(&reader.0)?;
        let written = volume.host_path_for(self.user(&owner.0)?, project)?;
        self.projects()
            .filter(|own| own.can_submit(reader) && volume.access.allows(reader, &own.name))
            .filter_map(|own| volume.host_path_for(account, &own.name))
            .find(|reached| *reached == written)
    }

    /// The ready workers whose files are those of a volume. Without any, those that are not ready:
    /// they start no jobs, but still serve files.
    pub fn nodes_with_volume<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Node> {
        let is_known = self.volume_views(name).next().is_some()
            || self.nodes_without_view(name).next().is_some();
        let with_status = move |status| {
            self.nodes().filter(move |node| {
                node.status == status
                    && node.info.capacity.is_some()
                    && !node.availability.lacks.contains_key(name)
                    && node.availability.volumes.contains_key(name) == is_known
            })
        };
        match with_status(NodeStatus::Ready).next() {
            Some(_) => with_status(NodeStatus::Ready),
            None => with_status(NodeStatus::NotReady),
        }
    }

    pub(crate) fn volume_access(
        &self,
        by: &UserName,
        spec: &JobSpec,
        name: &str,
    ) -> Result<VolumeAccess, Rejection> {
        let volume = self.volume(name);
        let volume = volume.filter(|volume| volume.access.allows(by, &spec.project));
        let volume = volume.ok_or_else(|| Rejection::NotFound {
            kind: ObjectKind::Volume,
            name: name.into(),
        })?;
        if spec.run_as_root && self.policy.jobs.root_volumes == RootVolumes::Denied {
            return Err(forbidden(
                "running as root with volumes is not allowed".into(),
            ));
        }
        let user = self.user(&by.0);
        let host_path = user.and_then(|user| volume.host_path_for(user, &spec.project));
        let no_id = || {
            let remedy = by.user_id_remedy();
            forbidden(format!("volume {name}: {by} has no user id: {remedy}"))
        };
        Ok(VolumeAccess {
            host_path: host_path.ok_or_else(no_id)?,
            writable: volume.writable && !spec.run_as_root,
        })
    }

    /// True if the job may use the network `bridge` or `host`, whether it does or not.
    fn may_use_network(&self, by: &UserName, spec: &JobSpec) -> bool {
        let policy = &self.policy.jobs;
        policy.default_network(spec) == Network::Bridge
            || policy.bridge_access.allows(by, &spec.project)
            || policy.host_network_access.allows(by, &spec.project)
    }
}

fn forbidden(what: String) -> Rejection {
    Rejection::Forbidden { what }
}

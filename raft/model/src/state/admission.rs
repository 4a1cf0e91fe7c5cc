//! Checks whether a job is permitted by memberships, access lists and policy. They run when the job
//! is submitted and again before it starts, because an administrator may have revoked access since.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use super::State;
use crate::cluster::policy::{JobPolicy, Network, RootVolumes};
use crate::command::{ObjectKind, Rejection};
use crate::jobs::image;
use crate::jobs::spec::JobSpec;
use crate::projects::Project;
use crate::users::{User, UserName};

impl State {
    /// Returns why a pending job of this owner and project may not start, regardless of its spec:
    /// the account is disabled, or no longer a member of the project.
    pub fn owner_denial(&self, owner: &UserName, project: &str) -> Option<String> {
        if self.user(&owner.0).is_none_or(|user| user.disabled) {
            return Some(format!("the account of {owner} is disabled"));
        }
        let is_member = self.member_project(owner, project).is_some();
        (!is_member).then(|| format!("{owner} is no longer a member of project {project}"))
    }

    /// Returns why a pending job may not start because of its spec.
    pub fn spec_denial(&self, owner: &UserName, spec: &JobSpec) -> Option<String> {
        let queue = self.queue(&spec.queue);
        if queue.is_some_and(|queue| !queue.access.allows(owner, &spec.project)) {
            return Some(format!(
                "{owner} no longer has access to queue {}",
                spec.queue
            ));
        }
        let result = self.check_container(owner, spec);
        let result = result.and_then(|()| self.check_volumes(owner, spec));
        let result = result.and_then(|()| self.check_staging(owner, spec));
        match result.err()? {
            Rejection::NotFound { kind, name } => {
                Some(format!("{owner} no longer has access to {kind} {name}"))
            }
            Rejection::Forbidden { what } => Some(what),
            other => Some(format!("{other:?}")),
        }
    }

    /// Returns a project if the user may charge jobs to it. Hides the existence of other projects.
    pub(crate) fn member_project(&self, user: &UserName, name: &str) -> Option<&Project> {
        self.project(name)
            .filter(|project| project.can_submit(user))
    }

    pub(super) fn check_image_rules(&self, image: &str) -> Result<(), Rejection> {
        let Err(denied) = self.policy.jobs.allows_image(image) else {
            return Ok(());
        };
        let reason = match denied {
            Some(rule) => format!("denied by rule `{}`", rule.pattern),
            None => String::from("not allowed by any rule"),
        };
        let image = image::familiar(image);
        forbidden(format!("image {image}: {reason}"))
    }

    /// Checks image, published ports, network and root.
    pub(crate) fn check_container(&self, by: &UserName, spec: &JobSpec) -> Result<(), Rejection> {
        let policy = &self.policy.jobs;
        for image in spec.references() {
            self.check_image_rules(image)?;
            self.check_image_access(by, image)?;
        }
        if !spec.ports.is_empty() && !policy.publish_access.allows(by, &spec.project) {
            let what = "publishing ports is not allowed: ask an administrator for access";
            return forbidden(what.into());
        }
        let default = policy.default_network(spec);
        let network = spec.network.unwrap_or(default);
        let restricted = match network {
            Network::None => None,
            _ if spec.attachments().is_build && network == self.policy.software.build_network => {
                None
            }
            Network::Bridge if network == default => None,
            Network::Bridge => Some(("bridge", &policy.bridge_access)),
            Network::Host => Some(("host", &policy.host_network_access)),
        };
        if let Some((name, _)) = restricted.filter(|(_, list)| !list.allows(by, &spec.project)) {
            let what = format!("network {name} is not allowed: ask an administrator for access");
            return forbidden(what);
        }
        if spec.run_as_root && !policy.root_access.allows(by, &spec.project) {
            let what = "running as root is not allowed: ask an administrator for access";
            return forbidden(what.into());
        }
        if spec.run_as_root
            && !spec.volumes.is_empty()
            && policy.root_volumes == RootVolumes::Denied
        {
            let what = "running as root with volumes is not allowed";
            return forbidden(what.into());
        }
        Ok(())
    }

    /// Checks that the user has access to the volumes and that no two share a mount path.
    pub(crate) fn check_volumes(&self, by: &UserName, spec: &JobSpec) -> Result<(), Rejection> {
        let mut mount_paths = BTreeSet::new();
        for mount in &spec.volumes {
            let volume = self.volume(&mount.name);
            let volume = volume.filter(|volume| volume.access.allows(by, &spec.project));
            let volume = volume.ok_or_else(|| Rejection::NotFound {
                kind: ObjectKind::Volume,
                name: mount.name.clone(),
            })?;
            if !mount_paths.insert(&volume.mount_path) {
                let what = format!("volume {}: its mount path is already in use", volume.name);
                return forbidden(what);
            }
            if let Some(target) = spec.target_overlapping(&volume.mount_path) {
                let (name, path) = (&volume.name, &volume.mount_path);
                let what = format!("volume {name} at {path} overlaps with the mount at {target}");
                return forbidden(what);
            }
            let host_path = |user: &User| volume.host_path_for(user, &spec.project);
            if self.user(&by.0).and_then(host_path).is_none() {
                let (name, remedy) = (&volume.name, by.user_id_remedy());
                return forbidden(format!("volume {name}: {by} has no user id: {remedy}"));
            }
        }
        Ok(())
    }
}

impl JobPolicy {
    /// The network of a job that requests none. Published ports require a bridge.
    pub fn default_network(&self, spec: &JobSpec) -> Network {
        match spec.ports.is_empty() {
            true => self.default_network,
            false => Network::Bridge,
        }
    }
}

fn forbidden(what: String) -> Result<(), Rejection> {
    Err(Rejection::Forbidden { what })
}

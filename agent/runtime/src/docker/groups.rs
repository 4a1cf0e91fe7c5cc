//! Cgroup layout: each container's cgroup is a child of its attempt's.
//!
//! The attempt's cgroup outlives the container and keeps its resource totals and OOM kills until
//! the attempt is removed.

use agent_core::attempt_dir::name;
use model::{AttemptId, ClusterId};

use super::config::DockerConfig;
use super::responses::EngineInfo;
use crate::container::cluster_prefix;
use crate::systemd;
use crate::usage::CgroupPaths;

/// Where an engine with the `systemd` driver puts containers without a cgroup parent, by default.
const ENGINE_SLICE: &str = "system.slice";

/// How attempts get their own cgroup, by the engine's cgroup driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Groups {
    /// Driver `cgroupfs`: a plain cgroup below this one.
    Plain(String),
    /// Driver `systemd` with cgroup v2: a slice with this name prefix.
    Slice(String),
    /// Driver `systemd` with cgroup v1: attempts have no cgroup, because a slice does not account
    /// for everything in it.
    Shared,
}

impl Groups {
    /// Chooses the layout for this engine.
    pub(super) fn new(config: &DockerConfig, info: &EngineInfo) -> Groups {
        let prefix = group_prefix(config.cluster);
        match (info.cgroup_driver.as_str(), info.cgroup_version.as_str()) {
            ("cgroupfs", _) => Groups::Plain(prefix),
            ("systemd", "2") => Groups::Slice(prefix),
            _ => Groups::Shared,
        }
    }

    /// The layout for an engine that uses whichever driver it is told to.
    pub(crate) fn of_host(cluster: ClusterId) -> Groups {
        let is_unified = CgroupPaths::named("").is_ok_and(|root| root.unified);
        match is_unified && systemd::is_booted() {
            true => Groups::Slice(group_prefix(cluster)),
            false => Groups::Plain(group_prefix(cluster)),
        }
    }

    /// The value of `CgroupParent` for the attempt's container.
    pub(crate) fn parent(&self, attempt: AttemptId) -> Option<String> {
        match self {
            Groups::Plain(_) => self.path(attempt).map(|path| format!("/{path}")),
            Groups::Slice(_) => self.slice(attempt),
            Groups::Shared => None,
        }
    }

    /// The value of `CgroupParent` for containers that belong to no attempt.
    pub(crate) fn common_parent(&self) -> Option<String> {
        match self {
            Groups::Plain(root) => Some(format!("/{root}")),
            Groups::Slice(_) => Some(systemd::PARENT_SLICE.into()),
            Groups::Shared => None,
        }
    }

    /// The attempt's cgroup, relative to the root of every hierarchy.
    pub(crate) fn path(&self, attempt: AttemptId) -> Option<String> {
        match self {
            Groups::Plain(root) => Some(format!("{root}/{}", name(attempt))),
            Groups::Slice(_) => {
                let slice = self.slice(attempt)?;
                Some(format!("{}/{slice}", systemd::PARENT_SLICE))
            }
            Groups::Shared => None,
        }
    }

    /// The attempt's slice. systemd treats each `-` in a slice's name as a level of the tree.
    pub(crate) fn slice(&self, attempt: AttemptId) -> Option<String> {
        match self {
            Groups::Slice(prefix) => {
                let name = name(attempt).replace('-', "_");
                Some(format!("{prefix}_{name}.slice"))
            }
            Groups::Plain(_) | Groups::Shared => None,
        }
    }
}

fn group_prefix(cluster: ClusterId) -> String {
    format!("godocker-{}", cluster_prefix(cluster))
}

/// Finds the cgroup of an attempt's running container without the engine, whatever its driver is.
/// `container`: the container's id, empty if it is unknown.
pub(super) fn find_cgroup(
    cluster: ClusterId,
    attempt: AttemptId,
    container: &str,
) -> Option<CgroupPaths> {
    let names = possible_cgroups(cluster, attempt, container).into_iter();
    let mut groups = names.filter_map(|name| CgroupPaths::named(&name).ok());
    groups.find(|group| group.processes.is_dir())
}

/// The cgroups that a container may have, by cgroup driver and version: its own, if its id is
/// known, then those of its attempt.
fn possible_cgroups(cluster: ClusterId, attempt: AttemptId, container: &str) -> Vec<String> {
    let prefix = group_prefix(cluster);
    let plain = Groups::Plain(prefix.clone()).path(attempt);
    let slice = Groups::Slice(prefix).path(attempt);
    let mut names = Vec::new();
    if !container.is_empty() {
        let scope = format!("docker-{container}.scope");
        names.extend(plain.iter().map(|group| format!("{group}/{container}")));
        names.extend(slice.iter().map(|slice| format!("{slice}/{scope}")));
        names.push(format!("{ENGINE_SLICE}/{scope}"));
    }
    names.extend(plain.into_iter().chain(slice));
    names
}

#[cfg(test)]
mod tests {
    use model::{Bytes, JobId, MilliCpus, NodeId};

    use super::*;

    fn groups(driver: &str, version: &str) -> (Option<String>, Option<String>) {
        let cluster = ClusterId(*b"\xab\xcd\xef\x01 and more...");
        let config = DockerConfig::new("unix:///run/docker.sock".into(), cluster, NodeId(3));
        let info = EngineInfo {
            containerd_dir: None,
            has_selinux: false,
            version: "20.10.24".into(),
            api: "1.41".into(),
            cpus: MilliCpus(2_000),
            memory: Bytes::mebi(1),
            cgroup_version: version.into(),
            cgroup_driver: driver.into(),
            live_restore: true,
            root_dir: "/var/lib/docker".into(),
            cdi_devices: Vec::new(),
        };
        let attempt = JobId(12).task().attempt(2);
        let groups = Groups::new(&config, &info);
        (groups.parent(attempt), groups.path(attempt))
    }

    #[test]
    fn cgroup_layout_follows_driver_and_version() {
        let parent_and_path = |parent: &str, path: &str| (Some(parent.into()), Some(path.into()));
        let plain = parent_and_path("/godocker-abcdef01/12-0-2", "godocker-abcdef01/12-0-2");
        assert_eq!(groups("cgroupfs", "1"), plain);
        assert_eq!(groups("cgroupfs", "2"), plain);
        let slice = "godocker-abcdef01_12_0_2.slice";
        assert_eq!(
            groups("systemd", "2"),
            parent_and_path(slice, &format!("godocker.slice/{slice}"))
        );
        assert_eq!(groups("systemd", "1"), (None, None));
    }

    #[test]
    fn container_is_found_with_every_cgroup_driver() {
        let cluster = ClusterId(*b"\xab\xcd\xef\x01 and more...");
        let attempt = JobId(12).task().attempt(2);
        let of_attempt = [
            "godocker-abcdef01/12-0-2",
            "godocker.slice/godocker-abcdef01_12_0_2.slice",
        ];
        assert_eq!(possible_cgroups(cluster, attempt, ""), of_attempt);
        let of_container = [
            "godocker-abcdef01/12-0-2/c0ffee",
            "godocker.slice/godocker-abcdef01_12_0_2.slice/docker-c0ffee.scope",
            "system.slice/docker-c0ffee.scope",
        ];
        let all = [of_container.as_slice(), &of_attempt].concat();
        assert_eq!(possible_cgroups(cluster, attempt, "c0ffee"), all);
    }
}

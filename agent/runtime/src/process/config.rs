//! Configuration of the process runtime.

use std::path::{Path, PathBuf};

use agent_core::attempt_dir::AttemptDir;
use model::{ClusterId, NodeId};

use crate::systemd;

/// Configuration of the process runtime.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessConfig {
    /// The directory of the shims.
    pub shims: PathBuf,
    /// The agent's data directory, hidden from attempts.
    pub data_dir: PathBuf,
    /// The shared storage of job directories, hidden from attempts.
    pub shared: Option<PathBuf>,
    /// Parent cgroup of the attempts, relative to the root of every hierarchy.
    pub cgroup: String,
    /// Run the attempts in a systemd scope, whose cgroup replaces `cgroup`.
    pub scopes: bool,
    /// User and group id of jobs whose owner has no Unix account.
    pub default_ids: (u32, u32),
    /// Attempts with the network `bridge` share the host's. Otherwise they have only loopback.
    pub host_network: bool,
    /// Jobs on the host network may lock all their memory.
    pub has_rdma: bool,
    /// Maximum number of processes and threads of an attempt.
    pub pids_max: u32,
    /// The node uses this runtime only for the attempts that it has already.
    pub only_finishes: bool,
}

impl ProcessConfig {
    /// The default configuration for one node of one cluster.
    pub fn new(data_dir: &Path, cluster: ClusterId, node: NodeId) -> ProcessConfig {
        let cluster: String = cluster.to_string().chars().take(12).collect();
        ProcessConfig {
            shims: data_dir.join("shims"),
            data_dir: data_dir.to_path_buf(),
            shared: None,
            cgroup: format!("godocker/{cluster}-{node}"),
            scopes: systemd::is_booted(),
            default_ids: (65_534, 65_534),
            host_network: false,
            has_rdma: false,
            pids_max: 4_096,
            only_finishes: false,
        }
    }

    /// The cgroup of an attempt without that of a slot, relative to the root of every hierarchy.
    pub fn cgroup_path(&self, attempt_dir: &AttemptDir) -> String {
        let parent = self.parent_cgroup();
        let (name, token) = (attempt_dir.name(), attempt_dir.fencing_token);
        format!("{parent}/{name}-{token}")
    }

    /// The parent of the cgroups of all attempts.
    pub(super) fn parent_cgroup(&self) -> String {
        let in_scope = |scope| format!("{}/{scope}", systemd::PARENT_SLICE);
        self.scope().map_or_else(|| self.cgroup.clone(), in_scope)
    }

    /// The systemd scope of all attempts; `None` without scopes.
    pub(super) fn scope(&self) -> Option<String> {
        let name = self.cgroup.replace('/', "-");
        self.scopes.then(|| format!("{name}.scope"))
    }
}

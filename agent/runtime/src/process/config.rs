//! Configuration of the process runtime.

use std::path::{Path, PathBuf};

use model::{ClusterId, NodeId};

use crate::systemd;

/// Configuration of the process runtime.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessConfig {
    /// Parent of the attempts' state directories, each with a spec and records.
    pub state: PathBuf,
    /// The agent's data directory, hidden from attempts.
    pub masked_paths: PathBuf,
    /// The shared storage of job directories, hidden from attempts.
    pub shared: Option<PathBuf>,
    /// Parent cgroup of the attempts, relative to the root of every hierarchy.
    pub cgroup: String,
    /// Run each attempt in its own systemd scope, whose cgroup replaces one below `cgroup`.
    pub scopes: bool,
    /// User and group id of jobs whose owner has no Unix account.
    pub default_ids: (u32, u32),
    /// Attempts with the network `bridge` share the host's. Otherwise they have only loopback.
    pub host_network: bool,
    /// Maximum number of processes and threads of an attempt.
    pub pids_max: u32,
    /// The executable that has the `shim` command.
    pub program: PathBuf,
}

impl ProcessConfig {
    /// The default configuration for one node of one cluster.
    pub fn new(data_dir: &Path, cluster: ClusterId, node: NodeId) -> ProcessConfig {
        let cluster: String = cluster.to_string().chars().take(12).collect();
        ProcessConfig {
            state: data_dir.join("process"),
            masked_paths: data_dir.to_path_buf(),
            shared: None,
            cgroup: format!("godocker/{cluster}-{node}"),
            scopes: systemd::is_booted(),
            default_ids: (65_534, 65_534),
            host_network: false,
            pids_max: 4_096,
            // Not the file's path: an upgrade may replace the executable while the agent runs.
            program: PathBuf::from("/proc/self/exe"),
        }
    }
}

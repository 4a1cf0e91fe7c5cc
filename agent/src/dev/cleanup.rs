//! Cleanup after a development cluster: running containers or processes of its attempts, their
//! mounts, and empty cgroups.

use std::path::Path;

use agent_core::runtime_error::RuntimeError;
use model::ClusterId;
use worker::{AttemptDirs, SecretsClient, Volumes};

use crate::config::Config;
use crate::daemon::runtime_detection::{self, NodeIdentity, RegistryAccess};
use crate::error::AgentError;
use crate::identity::DataDir;

/// Mount point of the cgroup file system.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Stops and removes all attempts of a node, then their mounts and its empty cgroups.
pub(super) async fn cleanup(config: &Config) -> Result<(), AgentError> {
    let dir = DataDir(config.node.data_dir.clone());
    if !dir.is_initialized() {
        return Ok(());
    }
    let owner = NodeIdentity::of(&dir.load()?, &dir)?;
    // No image is pulled here, so it needs no heads.
    let registries = RegistryAccess {
        credentials: SecretsClient::new(),
        cache: None,
    };
    let Some(runtime) = runtime_detection::runtime(config, &dir, owner, &registries).await? else {
        return Ok(());
    };
    let to_error = |error: RuntimeError| AgentError::Runtime {
        reason: error.to_string(),
    };
    let storage = AttemptDirs::new(dir.attempts(), owner.cluster);
    for status in runtime.list().await.map_err(to_error)? {
        let attempt_dir = storage.attempt_dir(status.attempt, status.fencing_token);
        runtime.remove(&attempt_dir).await.map_err(to_error)?;
    }
    // Warm containers belong to no attempt.
    runtime.remove_stale().await.map_err(to_error)?;
    let volumes = Volumes::new(&dir.mounts()).map_err(|error| AgentError::Runtime {
        reason: error.to_string(),
    })?;
    volumes.remove_stale(&[]);
    storage.unmount_stale(&[]);
    crate::daemon::scratch(config, &dir).remove_stale(&[]);
    remove_cgroups(owner.cluster);
    Ok(())
}

/// Removes the cluster's cgroups. The kernel refuses to remove those that are in use.
fn remove_cgroups(cluster: ClusterId) {
    let cluster = cluster.to_string();
    let docker_cgroup = format!("godocker-{}", &cluster[..8]);
    let Ok(hierarchies) = std::fs::read_dir(CGROUP_ROOT) else {
        return;
    };
    let hierarchies = hierarchies.flatten().map(|entry| entry.path());
    for hierarchy in hierarchies.chain([Path::new(CGROUP_ROOT).to_path_buf()]) {
        let _ = std::fs::remove_dir(hierarchy.join(&docker_cgroup));
        let process_cgroups = std::fs::read_dir(hierarchy.join("godocker"));
        for entry in process_cgroups.into_iter().flatten().flatten() {
            if entry
                .file_name()
                .to_string_lossy()
                .starts_with(&cluster[..12])
            {
                let _ = std::fs::remove_dir(entry.path());
            }
        }
    }
}

//! What the engine knows about containers.

use std::collections::HashMap;
use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use bollard::models::{
    ContainerInspectResponse, ContainerState as EngineState, ContainerStateStatusEnum,
};
use model::jobs::attempt::ExitStatus;
use model::sessions::PortBinding;
use model::{FencingToken, Timestamp};

use super::{DockerRuntime, container, exit_reason, ports, writable_layer};
use crate::Runtime;

/// The relevant part of a container's inspection.
#[derive(Clone, Debug)]
pub(super) struct ContainerInfo {
    /// Container id.
    pub(super) id: String,
    /// The fencing token in its labels; `None` if the container is not of this cluster.
    pub(super) fencing_token: Option<FencingToken>,
    /// When it was last started, by the engine's clock.
    pub(super) started_at: Timestamp,
    /// Its published ports; empty before it is running.
    pub(super) ports: Vec<PortBinding>,
    /// Files of the engine outside its writable layer; incomplete before it is running.
    pub(super) engine_files: Vec<PathBuf>,
    /// The directory of its writable layer, which the containerd store does not report.
    pub(super) layer: Option<PathBuf>,
    /// Its lifecycle phase.
    pub(super) phase: ContainerPhase,
}

/// Lifecycle phase of a container.
#[derive(Clone, Debug)]
pub(super) enum ContainerPhase {
    /// Never started.
    Created,
    /// Running or paused.
    Running {
        /// Its first process, in the engine's pid namespace.
        pid: u32,
    },
    /// Exited.
    Exited {
        /// The exit status of its first process.
        exit: ExitStatus,
        /// Exit time by the engine's clock.
        at: Timestamp,
    },
}

impl ContainerInfo {
    /// True if it is of this cluster, and has this fencing token or an older one.
    pub(super) fn is_at_most(&self, fencing_token: FencingToken) -> bool {
        self.fencing_token.is_some_and(|own| own <= fencing_token)
    }
}

impl DockerRuntime {
    /// Inspects the container with the attempt's name, even if its fencing token differs.
    pub(super) async fn find(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerInfo>, RuntimeError> {
        let name = self.container_name(attempt_dir);
        self.inspect_container(&name).await
    }

    /// Inspects a container by its name or id.
    pub(super) async fn inspect_container(
        &self,
        container: &str,
    ) -> Result<Option<ContainerInfo>, RuntimeError> {
        let response = self.engine.inspect(container).await?;
        Ok(response.map(|response| self.container_info(response)))
    }

    /// Inspects the attempt's container; fails if the fencing token differs.
    pub(super) async fn must_find(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<ContainerInfo, RuntimeError> {
        let info = self.find(attempt_dir).await?;
        info.filter(|info| info.fencing_token == Some(attempt_dir.fencing_token))
            .ok_or(RuntimeError::NotFound)
    }

    /// First process of a running container, in the engine's pid namespace; `None` if the container
    /// is not running.
    pub(super) async fn pid(&self, attempt_dir: &AttemptDir) -> Result<Option<u32>, RuntimeError> {
        let status = self.launched(attempt_dir)?;
        if !status.is_some_and(|status| status.state.is_alive()) {
            return Ok(None);
        }
        Ok(match self.must_find(attempt_dir).await?.phase {
            ContainerPhase::Running { pid } => Some(pid),
            ContainerPhase::Created | ContainerPhase::Exited { .. } => None,
        })
    }

    /// Files of the engine that a container can write to, and its writable layer. Empty before its
    /// start, because the list is complete only then.
    pub(super) async fn extra_files_of(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Vec<PathBuf>, RuntimeError> {
        let found = self.must_find(attempt_dir).await?;
        let layer = match (found.phase, self.launched(attempt_dir)?) {
            (ContainerPhase::Created, _) => return Ok(Vec::new()),
            (ContainerPhase::Running { pid }, Some(status)) if status.state.is_alive() => {
                // Otherwise the engine is on another host, and the pid is of an unrelated process.
                let cgroup = self.cgroup(attempt_dir);
                let is_local = cgroup.is_some_and(|cgroup| cgroup.pids().contains(&pid));
                is_local.then(|| writable_layer::find(pid)).flatten()
            }
            (ContainerPhase::Running { .. } | ContainerPhase::Exited { .. }, _) => found.layer,
        };
        Ok(found.engine_files.into_iter().chain(layer).collect())
    }

    /// The size of the writable layer of an exited container, if the engine does not name its
    /// directory.
    pub(super) async fn unlisted_bytes_of(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<u64, RuntimeError> {
        let found = self.must_find(attempt_dir).await?;
        match found.layer {
            Some(_) => Ok(0),
            None => self.engine.layer_bytes(&found.id).await,
        }
    }

    /// Force-removes the containers of earlier nodes that used this data directory, and the image
    /// containers of interrupted calls.
    pub(super) async fn remove_stale_containers(&self) -> Result<Vec<String>, RuntimeError> {
        let data_dir_labels = vec![container::node_label(&self.config)];
        let own_labels = container::own_labels(&self.config);
        let is_own = |labels: &HashMap<String, String>| {
            let labels: Vec<String> = labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
            own_labels.iter().all(|label| labels.contains(label))
        };
        let mut removed = self.warm.sandboxes.remove_stale(None).await?;
        for (name, labels) in self.engine.list_by_label(data_dir_labels).await? {
            let is_stale = if is_own(&labels) {
                Box::pin(self.warm.remove_if_stale(&name)).await;
                self.is_unused_image_container(&name)
            } else {
                container::is_named_by_agent(&name, &labels)
            };
            if is_stale {
                match self.remove_container(&name).await {
                    Ok(()) => removed.push(name),
                    Err(error) => tracing::warn!(name, %error, "cannot remove stale container"),
                }
            }
        }
        self.warm.remove_stale_files().await;
        Ok(removed)
    }

    fn container_info(&self, response: ContainerInspectResponse) -> ContainerInfo {
        let engine_files = engine_files(&response);
        let labels = response
            .config
            .and_then(|config| config.labels)
            .unwrap_or_default();
        let name = response.name.unwrap_or_default();
        let name = name.trim_start_matches('/');
        let identity = container::parse_labels(self.config.cluster, name, &labels);
        let port_map = response.network_settings.and_then(|network| network.ports);
        let ports = ports::published(&port_map.unwrap_or_default());
        let state = response.state.unwrap_or_default();
        let layer = response
            .graph_driver
            .and_then(|mut driver| driver.data.remove("UpperDir"));
        ContainerInfo {
            id: response.id.unwrap_or_default(),
            fencing_token: identity.map(|(_, fencing_token)| fencing_token),
            started_at: parse_timestamp(state.started_at.as_deref()),
            ports,
            engine_files,
            layer: layer.map(PathBuf::from),
            phase: phase(&state),
        }
    }
}

/// The image's volumes and the network files, which the engine mounts read-write. The job's own
/// volumes are mounts of type `bind` and do not count.
fn engine_files(response: &ContainerInspectResponse) -> Vec<PathBuf> {
    let mounts = response.mounts.iter().flatten();
    let volumes = mounts
        .filter(|mount| mount.typ.as_deref() == Some("volume"))
        .filter_map(|mount| mount.source.as_ref());
    let network = [
        &response.hosts_path,
        &response.hostname_path,
        &response.resolv_conf_path,
    ];
    let all = volumes.chain(network.into_iter().flatten());
    all.filter(|path| !path.is_empty())
        .map(PathBuf::from)
        .collect()
}

fn phase(state: &EngineState) -> ContainerPhase {
    use ContainerStateStatusEnum as Status;
    let exited = ContainerPhase::Exited {
        exit: ExitStatus {
            code: state.exit_code.and_then(|code| i32::try_from(code).ok()),
            signal: None,
            oom_killed: state.oom_killed.unwrap_or(false),
        },
        at: parse_timestamp(state.finished_at.as_deref()),
    };
    let has_run = parse_timestamp(state.started_at.as_deref()) != Timestamp(0);
    match state.status {
        Some(Status::RUNNING | Status::PAUSED | Status::RESTARTING | Status::STOPPING) => {
            let pid = state
                .pid
                .and_then(|pid| u32::try_from(pid).ok())
                .unwrap_or(0);
            ContainerPhase::Running { pid }
        }
        // Podman says `stopped` until it has cleaned up after an exit.
        Some(Status::EXITED | Status::STOPPED | Status::DEAD | Status::REMOVING) if has_run => {
            exited
        }
        Some(
            Status::EXITED
            | Status::STOPPED
            | Status::DEAD
            | Status::REMOVING
            | Status::CREATED
            | Status::EMPTY,
        )
        | None => ContainerPhase::Created,
    }
}

fn parse_timestamp(text: Option<&str>) -> Timestamp {
    text.and_then(exit_reason::parse_time).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use bollard::models::MountPoint;

    use super::*;

    #[test]
    fn engine_files_are_image_volumes_and_network_files() {
        let mount = |typ: &str, source: &str| MountPoint {
            typ: Some(typ.into()),
            source: Some(source.into()),
            ..MountPoint::default()
        };
        let response = ContainerInspectResponse {
            mounts: Some(vec![
                mount("bind", "/data/jobs/1-0-1/work"),
                mount("volume", "/engine/volumes/v/_data"),
            ]),
            hosts_path: Some("/engine/containers/c/hosts".into()),
            hostname_path: Some("/engine/containers/c/hostname".into()),
            resolv_conf_path: Some(String::new()),
            ..ContainerInspectResponse::default()
        };
        let expected = [
            "/engine/volumes/v/_data",
            "/engine/containers/c/hosts",
            "/engine/containers/c/hostname",
        ];
        assert_eq!(engine_files(&response), expected.map(PathBuf::from));
    }
}

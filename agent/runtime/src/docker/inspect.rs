//! Converts the engine's inspection of containers to their status.

use std::collections::HashMap;
use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::container::{ContainerState, ContainerStatus};
use agent_core::runtime_error::RuntimeError;
use bollard::models::{
    ContainerInspectResponse, ContainerState as EngineState, ContainerStateStatusEnum,
};
use futures_util::{StreamExt, TryStreamExt};
use model::attempt::{ExitStatus, StartInfo};
use model::port::PortBinding;
use model::{AttemptId, FencingToken, Timestamp};

use super::{DockerRuntime, container, exit_reason, ports, writable_layer};
use crate::Runtime;

/// Maximum number of concurrent inspections while listing.
const INSPECTS_MAX: usize = 8;

/// The relevant part of a container's inspection.
#[derive(Clone, Debug)]
pub(super) struct ContainerInfo {
    /// Container id.
    pub(super) id: String,
    /// The attempt in its labels; `None` if the container is not of this cluster.
    pub(super) attempt: Option<AttemptId>,
    /// The fencing token in its labels; `None` if the container is not of this cluster.
    pub(super) fencing_token: Option<FencingToken>,
    /// When it was created, by the engine's clock.
    pub(super) created_at: Timestamp,
    /// Start time and image; not valid before it has started.
    pub(super) started: StartInfo,
    /// Its published ports; empty before it is running.
    pub(super) ports: Vec<PortBinding>,
    /// Files of the engine outside its writable layer; incomplete before it is running.
    pub(super) engine_files: Vec<PathBuf>,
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
        /// The exit status; without a code if a crash of the engine has lost it.
        exit: ExitStatus,
        /// Exit time by the engine's clock.
        at: Timestamp,
    },
}

impl DockerRuntime {
    /// Inspects the container with the attempt's name, even if its fencing token differs.
    pub(super) async fn find(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerInfo>, RuntimeError> {
        let name = self.container_name(attempt_dir);
        let info = self.inspect_by_name(&name).await?;
        match info {
            Some(info) if info.fencing_token == Some(attempt_dir.fencing_token) => {
                Box::pin(self.recover(attempt_dir, info)).await
            }
            other => Ok(other),
        }
    }

    /// Inspects a container as the engine knows it.
    pub(super) async fn inspect_by_name(
        &self,
        name: &str,
    ) -> Result<Option<ContainerInfo>, RuntimeError> {
        let Some(response) = self.engine.inspect(name).await? else {
            return Ok(None);
        };
        let info = self.container_info(response).await;
        if let ContainerPhase::Running { .. } = info.phase {
            let id = info.id.clone();
            self.local_state().running.insert(name.into(), id);
        }
        Ok(Some(info))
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
        Ok(match self.must_find(attempt_dir).await?.phase {
            ContainerPhase::Running { pid } => Some(pid),
            ContainerPhase::Created | ContainerPhase::Exited { .. } => None,
        })
    }

    /// Files of the engine that a running container can write to, and its writable layer. Empty if
    /// it is not running, because the list is complete only then.
    pub(super) async fn extra_files_of(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Vec<PathBuf>, RuntimeError> {
        let found = self.must_find(attempt_dir).await?;
        let ContainerPhase::Running { pid } = found.phase else {
            return Ok(Vec::new());
        };
        // Otherwise the engine is on another host, and the pid is of an unrelated process.
        let cgroup = self.cgroup(attempt_dir);
        let is_local = cgroup.is_some_and(|cgroup| cgroup.pids().contains(&pid));
        let layer = is_local.then(|| writable_layer::find(pid)).flatten();
        Ok(found.engine_files.into_iter().chain(layer).collect())
    }

    /// Status of one attempt; `None` if the container has another fencing token.
    pub(super) async fn status(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        match self.find(attempt_dir).await? {
            Some(info) if info.fencing_token == Some(attempt_dir.fencing_token) => {
                let name = self.container_name(attempt_dir);
                self.classify(&name, info).await
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Status of every container of this node and cluster.
    pub(super) async fn list_statuses(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let containers = self
            .engine
            .list_by_label(container::own_labels(&self.config))
            .await?;
        let inspections = futures_util::stream::iter(containers).map(|(name, _)| async move {
            let Some(response) = self.engine.inspect(&name).await? else {
                return Ok(None);
            };
            self.classify(&name, self.container_info(response).await)
                .await
        });
        inspections
            .buffered(INSPECTS_MAX)
            .try_filter_map(|status| async { Ok(status) })
            .try_collect()
            .await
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
        let mut removed = Vec::new();
        for (name, labels) in self.engine.list_by_label(data_dir_labels).await? {
            let is_stale = if is_own(&labels) {
                self.is_unused_image_container(&name)
            } else {
                container::is_named_by_agent(&name, &labels)
            };
            if is_stale {
                match self.remove_by_name(&name).await {
                    Ok(()) => removed.push(name),
                    Err(error) => tracing::warn!(name, %error, "cannot remove stale container"),
                }
            }
        }
        Ok(removed)
    }

    async fn classify(
        &self,
        name: &str,
        info: ContainerInfo,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        let Some((attempt, fencing_token)) = info.attempt.zip(info.fencing_token) else {
            return Ok(None);
        };
        let state = match info.phase {
            ContainerPhase::Created => ContainerState::Created,
            ContainerPhase::Running { .. } => ContainerState::Running(info.started),
            ContainerPhase::Exited { exit, at } => {
                let killed_by_engine = self.is_daemon_kill(name, &info.started, exit, at).await?;
                ContainerState::Exited {
                    start_info: info.started,
                    exit,
                    killed_by_engine,
                }
            }
        };
        Ok(Some(ContainerStatus {
            attempt,
            fencing_token,
            state,
        }))
    }

    /// True if a restart of the engine or the host killed the container. Fails if the engine must
    /// be asked and does not answer.
    async fn is_daemon_kill(
        &self,
        name: &str,
        started: &StartInfo,
        exit: ExitStatus,
        at: Timestamp,
    ) -> Result<bool, RuntimeError> {
        if self.local_state().signalled.contains(name) {
            return Ok(false);
        }
        if exit.code.is_none() {
            return Ok(true);
        }
        let container_exit = exit_reason::ContainerExit {
            started: started.at,
            ended: at,
            exit,
            live_restore: false,
        };
        if !exit_reason::maybe_daemon_kill(&container_exit) {
            return Ok(false);
        }
        let boot = Timestamp(clock::now().0.saturating_sub(clock::boottime().0));
        if exit_reason::killed_by_shutdown(&container_exit, boot) {
            return Ok(true);
        }
        let daemon_start = exit_reason::daemon_start_time(&self.config.socket).await?;
        let Some(daemon_start) =
            daemon_start.filter(|start| exit_reason::killed_by_daemon(&container_exit, *start))
        else {
            return Ok(false);
        };
        // The configuration may have changed when the engine restarted.
        let live_restore = self.info.live_restore && self.engine.info().await?.live_restore;
        let container_exit = exit_reason::ContainerExit {
            live_restore,
            ..container_exit
        };
        Ok(exit_reason::killed_by_daemon(&container_exit, daemon_start))
    }

    async fn container_info(&self, response: ContainerInspectResponse) -> ContainerInfo {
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
        let id = response.id.unwrap_or_default();
        let attempt = identity.map(|(attempt, _)| attempt);
        let mut phase = phase(&state);
        if let (ContainerPhase::Exited { exit, .. }, Some(attempt)) = (&mut phase, attempt)
            && !exit.oom_killed
        {
            exit.oom_killed = self.stats.oom_killed(attempt).await;
        }
        let started = StartInfo {
            at: parse_timestamp(state.started_at.as_deref()),
            container: id.clone(),
            image_digest: response.image.unwrap_or_default(),
        };
        ContainerInfo {
            id,
            attempt,
            fencing_token: identity.map(|(_, fencing_token)| fencing_token),
            created_at: parse_timestamp(response.created.as_deref()),
            started,
            ports,
            engine_files,
            phase,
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
        Some(Status::EXITED | Status::DEAD | Status::REMOVING) if has_run => exited,
        Some(
            Status::EXITED | Status::DEAD | Status::REMOVING | Status::CREATED | Status::EMPTY,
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

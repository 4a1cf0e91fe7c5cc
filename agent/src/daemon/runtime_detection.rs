//! Selects the container runtime of a node. No fault changes it, because processes isolate less.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_core::progress::PersistedAttempt;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::nodes::RuntimeKind;
use model::{ClusterId, NodeId};
use runtime::docker::absent::AbsentEngine;
use runtime::docker::{DockerConfig, DockerRuntime, ImageGc};
use runtime::plugin::{LaunchedAttempts, PluginConfig, PluginRuntime};
use runtime::process::{ProcessConfig, ProcessRuntime};
use runtime::{CredentialProvider, ImageSource, Runtime};
use worker::HeadClient;

use crate::config::{Config, RuntimeChoice, RuntimeConfig};
use crate::error::AgentError;
use crate::identity::{self, DataDir, NodeRecord};

/// Interval at which a node without its engine tries to connect.
const ENGINE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Cluster and node id, for the names and labels of containers.
#[derive(Clone, Copy)]
pub(crate) struct NodeIdentity {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
}

impl NodeIdentity {
    pub(crate) fn of(file: &NodeRecord, dir: &DataDir) -> Result<NodeIdentity, AgentError> {
        let identity = dir.identity(file)?;
        Ok(NodeIdentity {
            cluster: identity.cluster,
            node: identity.node,
        })
    }
}

/// What a runtime needs to pull images.
pub(crate) struct RegistryAccess {
    pub(crate) credentials: Arc<dyn CredentialProvider>,
    /// The image cache of the heads.
    pub(crate) cache: Option<Arc<dyn ImageSource>>,
}

/// Kind of the attempts that a restarted node takes over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ExistingAttempts {
    Nothing,
    Containers(usize),
    Programs(usize),
    /// Containers of a plugin.
    Plugin(usize),
}

impl ExistingAttempts {
    /// A node's attempts all belong to one runtime: it never changes runtimes while any exists.
    fn of(
        attempts: &[(Assignment, PersistedAttempt)],
        launched: LaunchedAttempts,
        chosen: &RuntimeChoice,
    ) -> ExistingAttempts {
        let in_container = |(assignment, _): &&(Assignment, _)| !assignment.spec.image.is_empty();
        match attempts.iter().filter(in_container).count() {
            0 if attempts.is_empty() => ExistingAttempts::Nothing,
            0 => ExistingAttempts::Programs(attempts.len()),
            // Attempts that were not launched can be started by any runtime with images.
            containers
                if launched.plugin > 0
                    || (launched.other == 0 && matches!(chosen, RuntimeChoice::Exec(_))) =>
            {
                ExistingAttempts::Plugin(containers)
            }
            containers => ExistingAttempts::Containers(containers),
        }
    }

    /// Returns an error message if the configured runtime cannot see these attempts. They would be
    /// reported as lost while they continue to run.
    fn conflict(self, chosen: &RuntimeChoice) -> Option<String> {
        let (count, what, needed) = match (self, chosen) {
            (
                ExistingAttempts::Containers(count),
                RuntimeChoice::Process | RuntimeChoice::Exec(_),
            ) => (count, "containers", "docker"),
            (ExistingAttempts::Programs(count), RuntimeChoice::Docker | RuntimeChoice::Exec(_)) => {
                (count, "processes", "process")
            }
            (
                ExistingAttempts::Plugin(count),
                RuntimeChoice::Auto | RuntimeChoice::Docker | RuntimeChoice::Process,
            ) => (count, "containers of a plugin", "exec:PATH"),
            _ => return None,
        };
        Some(format!(
            "{count} attempts run on this node as {what}: set runtime.kind to `{needed}` until \
             they have finished (`goctl admin node drain` prevents new ones)"
        ))
    }
}

/// The runtime that is configured, or that `auto` stands for on this node. That is decided once:
/// only a node that an earlier release has created, and that has no Docker, gets processes.
pub(crate) fn choice(config: &Config, dir: &DataDir) -> Result<RuntimeChoice, AgentError> {
    let (path, kind) = (dir.auto_runtime(), &config.runtime.kind);
    if !path.exists() {
        let search_path = env::var_os("PATH").unwrap_or_default();
        let has_docker = is_docker_installed(&config.runtime, env::split_paths(&search_path));
        let keeps_processes = *kind == RuntimeChoice::Auto && !has_docker;
        let name = if keeps_processes {
            "process\n"
        } else {
            "docker\n"
        };
        identity::write(&path, name.as_bytes(), 0o644)?;
    }
    Ok(recorded_choice(config, dir))
}

/// Like [`choice`], but decides nothing.
pub(crate) fn recorded_choice(config: &Config, dir: &DataDir) -> RuntimeChoice {
    let has_processes = identity::read(&dir.auto_runtime()).is_ok_and(|it| it.trim() == "process");
    match &config.runtime.kind {
        RuntimeChoice::Auto if has_processes => RuntimeChoice::Process,
        other => other.clone(),
    }
}

/// An engine that is down may have no socket, so its programs and its setting count too.
fn is_docker_installed(
    config: &RuntimeConfig,
    mut program_dirs: impl Iterator<Item = PathBuf>,
) -> bool {
    let socket = &config.docker_socket;
    *socket != RuntimeConfig::default().docker_socket
        || program_dirs.any(|dir| dir.join("dockerd").exists() || dir.join("docker").exists())
        || Path::new(socket.trim_start_matches("unix://")).exists()
}

/// Returns the runtime of the node's existing attempts. If that is an engine that is down, the node
/// still serves its files.
pub(crate) async fn for_existing_attempts(
    config: &Config,
    dir: &DataDir,
    owner: NodeIdentity,
    attempts: &[(Assignment, PersistedAttempt)],
    registries: &RegistryAccess,
) -> Result<Option<Arc<dyn Runtime>>, AgentError> {
    let chosen = &choice(config, dir)?;
    let launched = match attempts {
        [] => LaunchedAttempts::default(),
        _ => LaunchedAttempts::count(&dir.shims()).map_err(|error| AgentError::Runtime {
            reason: error.to_string(),
        })?,
    };
    let existing = ExistingAttempts::of(attempts, launched, chosen);
    if let Some(reason) = existing.conflict(chosen) {
        return Err(AgentError::Runtime { reason });
    }
    match (chosen, existing) {
        (RuntimeChoice::Auto, ExistingAttempts::Programs(_)) => {
            process(config, dir, owner, true).map(Some)
        }
        (RuntimeChoice::Auto | RuntimeChoice::Docker, _) => {
            let docker = docker(config, dir, owner, registries).await;
            docker.or_else(|error| absent(dir, owner, &error)).map(Some)
        }
        _ => runtime(config, dir, owner, registries).await,
    }
}

fn absent(
    dir: &DataDir,
    owner: NodeIdentity,
    error: &AgentError,
) -> Result<Arc<dyn Runtime>, AgentError> {
    tracing::error!(%error, "waiting for the container engine");
    let cause = format!(
        "{error}; start Docker, or set runtime.kind to `process` to run jobs without images"
    );
    match AbsentEngine::new(cause, owner.cluster, &dir.shims()) {
        Ok(absent) => Ok(Arc::new(absent)),
        Err(error) => Err(AgentError::Runtime {
            reason: error.to_string(),
        }),
    }
}

/// Waits until a node whose runtime has a lasting fault can start again with Docker. Pending
/// forever on other nodes.
pub(crate) async fn wait_for_engine(config: &Config, worker: &HeadClient) {
    if !worker.has_lasting_fault() {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(ENGINE_POLL_INTERVAL).await;
        let can_start = match worker.runtime() == RuntimeKind::Process {
            true => worker.is_idle(),
            false => try_engine(config).await.is_ok(),
        };
        if can_start {
            return;
        }
    }
}

/// Fails unless the container engine responds.
pub(crate) async fn try_engine(config: &Config) -> Result<(), RuntimeError> {
    let socket = config.runtime.docker_socket.clone();
    let mut options = DockerConfig::new(socket, ClusterId::default(), NodeId(0));
    options.shims = DataDir(config.node.data_dir.clone()).shims();
    DockerRuntime::connect(options).await.map(drop)
}

/// Creates the configured runtime; `None`: the node runs no jobs.
pub(crate) async fn runtime(
    config: &Config,
    dir: &DataDir,
    owner: NodeIdentity,
    registries: &RegistryAccess,
) -> Result<Option<Arc<dyn Runtime>>, AgentError> {
    Ok(Some(match &choice(config, dir)? {
        RuntimeChoice::None => return Ok(None),
        RuntimeChoice::Auto | RuntimeChoice::Docker => {
            docker(config, dir, owner, registries).await?
        }
        RuntimeChoice::Process => process(config, dir, owner, false)?,
        RuntimeChoice::Exec(program) => Arc::new(plugin(config, program, dir, owner)?),
        RuntimeChoice::Mock => mock(config, dir)?,
    }))
}

async fn docker(
    config: &Config,
    dir: &DataDir,
    owner: NodeIdentity,
    registries: &RegistryAccess,
) -> Result<Arc<dyn Runtime>, AgentError> {
    let socket = config.runtime.docker_socket.clone();
    let mut options = DockerConfig::new(socket, owner.cluster, owner.node);
    options.default_ids = (config.runtime.default_uid, config.runtime.default_gid);
    options.network = config.runtime.docker_network.clone();
    options.ports = config.runtime.docker_port_range.clone();
    options.mounts = dir.mounts();
    options.gpu_cdi_kind = config.runtime.gpu_cdi_kind.clone();
    options.rdma_devices = config.runtime.rdma_devices.clone();
    options.private_images = dir.private_images();
    options.pulled_images = dir.pulled_images();
    options.timeouts.pull = Duration::from_secs(60) * config.runtime.pull_timeout_minutes;
    options.image_gc = ImageGc {
        high_percent: config.runtime.image_gc_high_percent,
        low_percent: config.runtime.image_gc_low_percent,
    };
    options.shims = dir.shims();
    match DockerRuntime::connect(options).await {
        Ok(docker) => Ok(Arc::new(
            docker
                .with_credentials(registries.credentials.clone())
                .with_image_source(registries.cache.clone()),
        )),
        Err(error) => Err(AgentError::Runtime {
            reason: error.to_string(),
        }),
    }
}

fn process(
    config: &Config,
    dir: &DataDir,
    owner: NodeIdentity,
    only_finishes: bool,
) -> Result<Arc<dyn Runtime>, AgentError> {
    let mut options = ProcessConfig::new(&dir.0, owner.cluster, owner.node);
    options.only_finishes = only_finishes;
    options.default_ids = (config.runtime.default_uid, config.runtime.default_gid);
    options.shared = config.storage.shared_dir();
    options.has_rdma = !config.runtime.rdma_devices.is_empty();
    options.host_network = config.runtime.docker_network == "host";
    match ProcessRuntime::new(options) {
        Ok(process) => Ok(Arc::new(process)),
        Err(error) => Err(AgentError::Runtime {
            reason: error.to_string(),
        }),
    }
}

/// Creates the runtime of a plugin. Succeeds even if the program does not work, because running
/// attempts do not need it.
pub(crate) fn plugin(
    config: &Config,
    program: &Path,
    dir: &DataDir,
    owner: NodeIdentity,
) -> Result<PluginRuntime, AgentError> {
    let options = PluginConfig {
        program: program.into(),
        requires_digests: config.runtime.require_digests,
        cluster: owner.cluster,
        node: owner.node,
        default_ids: (config.runtime.default_uid, config.runtime.default_gid),
        shims: dir.shims(),
    };
    PluginRuntime::new(options).map_err(|error| AgentError::Runtime {
        reason: error.to_string(),
    })
}

#[cfg(not(feature = "mock"))]
fn mock(_: &Config, _: &DataDir) -> Result<Arc<dyn Runtime>, AgentError> {
    Err(AgentError::Runtime {
        reason: crate::error::MOCK_UNAVAILABLE.into(),
    })
}

#[cfg(feature = "mock")]
fn mock(config: &Config, dir: &DataDir) -> Result<Arc<dyn Runtime>, AgentError> {
    let trace = &config.runtime.mock_trace;
    let trace = (!trace.is_empty()).then(|| trace.into());
    match runtime::mock::MockRuntime::new(&dir.0.join("mock"), trace) {
        Ok(mock) => Ok(Arc::new(mock)),
        Err(error) => Err(AgentError::Runtime {
            reason: error.to_string(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_core::progress::AttemptProgress;
    use model::jobs::spec::JobSpec;
    use model::{FencingToken, JobId};

    use super::*;

    fn attempts(images: &[&str]) -> Vec<(Assignment, PersistedAttempt)> {
        let attempt = |image: &&str| {
            let assignment = Assignment {
                attempt: JobId(1).task().attempt(1),
                fencing_token: FencingToken(1),
                owner: "ada".into(),
                ids: None,
                spec: Arc::new(JobSpec {
                    image: (*image).into(),
                    ..JobSpec::default()
                }),
                hidden_paths: Vec::new(),
                visible_paths: Vec::new(),
                mounts: Vec::new(),
                staging: None,
                gpus: Vec::new(),
                node: "n1".into(),
                stop_on_lease_expiry: false,
                array: None,
            };
            let persisted = PersistedAttempt {
                progress: AttemptProgress::Accepted,
                stop: None,
            };
            (assignment, persisted)
        };
        images.iter().map(attempt).collect()
    }

    #[test]
    fn runtime_that_cannot_see_existing_attempts_is_rejected() {
        let conflict = |images: &[&str], chosen| {
            let launched = LaunchedAttempts::default();
            ExistingAttempts::of(&attempts(images), launched, &chosen).conflict(&chosen)
        };
        let reason =
            conflict(&["debian:12"], RuntimeChoice::Process).expect("containers need docker");
        assert!(reason.contains("runtime.kind to `docker`"), "{reason}");
        assert!(conflict(&[""], RuntimeChoice::Docker).is_some());
        for chosen in [RuntimeChoice::Auto, RuntimeChoice::Docker] {
            assert_eq!(conflict(&["debian:12"], chosen), None);
        }
        assert_eq!(conflict(&[""], RuntimeChoice::Process), None);
        assert_eq!(conflict(&[], RuntimeChoice::Process), None);
    }

    #[test]
    fn auto_keeps_what_was_decided_once() {
        let top = tempfile::tempdir().expect("a directory");
        let (dir, mut config) = (DataDir(top.path().into()), Config::default());
        dir.create().expect("a new node");
        assert_eq!(choice(&config, &dir).ok(), Some(RuntimeChoice::Auto));
        std::fs::write(dir.auto_runtime(), "process\n").expect("an upgraded node");
        config.runtime.docker_socket = "unix:///elsewhere".into();
        assert_eq!(choice(&config, &dir).ok(), Some(RuntimeChoice::Process));
        std::fs::remove_file(dir.auto_runtime()).expect("a node of an earlier release");
        assert_eq!(choice(&config, &dir).ok(), Some(RuntimeChoice::Auto));

        let config = RuntimeConfig::default();
        let is_installed = || is_docker_installed(&config, [dir.0.clone()].into_iter());
        assert_eq!(is_installed(), Path::new("/var/run/docker.sock").exists());
        std::fs::write(dir.0.join("dockerd"), "").expect("a program");
        assert!(is_installed());
    }

    #[test]
    fn plugin_and_docker_do_not_take_over_running_containers_of_each_other() {
        let exec = RuntimeChoice::Exec("/plugin".into());
        for (plugin, other, chosen, has_conflict) in [
            (1, 0, &exec, false),
            (0, 0, &exec, false),
            (0, 1, &exec, true),
            (1, 0, &RuntimeChoice::Auto, true),
            (0, 1, &RuntimeChoice::Auto, false),
        ] {
            let launched = LaunchedAttempts { plugin, other };
            let existing = ExistingAttempts::of(&attempts(&["debian:12"]), launched, chosen);
            let conflict = existing.conflict(chosen);
            assert_eq!(conflict.is_some(), has_conflict, "{launched:?} {chosen:?}");
        }
    }
}

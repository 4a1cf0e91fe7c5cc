//! Selects the container runtime of a node: as configured, or detected.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_core::progress::PersistedAttempt;
use model::jobs::assignment::Assignment;
use model::nodes::RuntimeKind;
use model::{ClusterId, NodeId};
use runtime::docker::{DockerConfig, DockerRuntime, ImageGc};
use runtime::plugin::{LaunchedAttempts, PluginConfig, PluginRuntime};
use runtime::process::{ProcessConfig, ProcessRuntime};
use runtime::{CredentialProvider, ImageSource, Runtime};

use crate::config::{Config, RuntimeChoice};
use crate::error::AgentError;
use crate::identity::{DataDir, NodeRecord};

/// Interval of connection attempts while existing attempts need the engine.
const ENGINE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which an idle node without an engine looks for one.
const ENGINE_POLL_INTERVAL: Duration = Duration::from_secs(10);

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

/// Returns the runtime of the node's existing attempts. Waits for a container engine that is down:
/// without it their state is unknown.
pub(crate) async fn for_existing_attempts(
    config: &Config,
    dir: &DataDir,
    owner: NodeIdentity,
    attempts: &[(Assignment, PersistedAttempt)],
    registries: &RegistryAccess,
) -> Result<Option<Arc<dyn Runtime>>, AgentError> {
    let chosen = &config.runtime.kind;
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
        (RuntimeChoice::Docker | RuntimeChoice::Auto, ExistingAttempts::Containers(_)) => {}
        (RuntimeChoice::Auto, ExistingAttempts::Programs(_)) => {
            return process(config, dir, owner).map(Some);
        }
        _ => return runtime(config, dir, owner, registries).await,
    }
    loop {
        match docker(config, dir, owner, registries).await {
            Ok(docker) => return Ok(Some(docker)),
            Err(error) => {
                let count = attempts.len();
                tracing::warn!(
                    %error,
                    count,
                    "waiting for the container engine of existing attempts"
                );
                tokio::time::sleep(ENGINE_RETRY_INTERVAL).await;
            }
        }
    }
}

/// Waits until a container engine is available and `is_idle` returns true. Pending forever unless
/// `runtime.kind` is `auto` and the node has fallen back to processes.
pub(crate) async fn wait_for_engine(
    config: &Config,
    current: RuntimeKind,
    is_idle: impl Fn() -> bool,
) {
    if config.runtime.kind != RuntimeChoice::Auto || current != RuntimeKind::Process {
        return std::future::pending().await;
    }
    let socket = config.runtime.docker_socket.clone();
    let mut options = DockerConfig::new(socket, ClusterId::default(), NodeId(0));
    options.shims = DataDir(config.node.data_dir.clone()).shims();
    loop {
        tokio::time::sleep(ENGINE_POLL_INTERVAL).await;
        if is_idle() && DockerRuntime::connect(options.clone()).await.is_ok() {
            return;
        }
    }
}

/// Creates the configured runtime; `None`: the node runs no jobs.
pub(crate) async fn runtime(
    config: &Config,
    dir: &DataDir,
    owner: NodeIdentity,
    registries: &RegistryAccess,
) -> Result<Option<Arc<dyn Runtime>>, AgentError> {
    Ok(Some(match &config.runtime.kind {
        RuntimeChoice::None => return Ok(None),
        RuntimeChoice::Docker => docker(config, dir, owner, registries).await?,
        RuntimeChoice::Process => process(config, dir, owner)?,
        RuntimeChoice::Exec(program) => Arc::new(plugin(config, program, dir, owner)?),
        RuntimeChoice::Mock => mock(config, dir)?,
        RuntimeChoice::Auto => match docker(config, dir, owner, registries).await {
            Ok(docker) => docker,
            Err(error) => {
                tracing::warn!(
                    %error,
                    "no container engine, running jobs as processes without images"
                );
                process(config, dir, owner)?
            }
        },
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
) -> Result<Arc<dyn Runtime>, AgentError> {
    let mut options = ProcessConfig::new(&dir.0, owner.cluster, owner.node);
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

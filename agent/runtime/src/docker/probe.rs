//! Health probe of the engine: creates, starts and removes a container that belongs to no job.
//!
//! An engine may answer every query but start no container (containerd stopped, disk full, runtime
//! missing), so only a complete run shows that it works. The image is empty and created locally, so
//! that nothing is pulled. The only process is the shim, which exits at once without
//! arguments.

use std::future::Future;
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use bollard::models::{ContainerCreateBody, HostConfig};
use model::{ClusterId, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use super::config::DockerConfig;
use super::engine::ApiError;
use super::read_only_mount::ReadOnlyMount;
use super::{DockerRuntime, container};
use crate::shim::container::executable;

/// The empty image.
pub(super) const IMAGE: &str = "godocker/probe:1";
/// Subdirectory of the shims that the container mounts.
const MOUNT_SOURCE: &str = "probe";
/// Memory limit in bytes: more than the smallest that the engine allows.
const MEMORY: i64 = 32 << 20;
/// Poll interval while the container is running.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl DockerRuntime {
    /// Checks that the engine can run attempts.
    pub(super) async fn probe_engine(&self) -> Result<(), RuntimeError> {
        let _only_probe = self.probe_lock.lock().await;
        self.engine.check_version().await;
        let started_at = Instant::now();
        let outcome = self.probe_within(self.probe_deadline.current()).await;
        self.probe_deadline.record(started_at.elapsed(), &outcome);
        outcome
    }

    async fn probe_within(&self, limit: Duration) -> Result<(), RuntimeError> {
        let (config, engine) = (&self.config, &self.engine);
        let name = name(config.cluster, config.node);
        let budget = ProbeClock {
            deadline: Instant::now() + limit,
            seconds: limit.as_secs(),
        };
        let mount = ReadOnlyMount::of_shim(self.shims.path().join(MOUNT_SOURCE));
        self.shims.create_mount_source(&mount.source, None)?;
        budget.run("remove", self.remove_container(&name)).await?;
        let known = engine.image(IMAGE);
        if budget.run("inspect image", known).await?.is_none() {
            let created = engine.import_empty(IMAGE);
            budget.run("import", with_call("import", created)).await?;
        }
        budget
            .run("create network", self.ensure_network(&config.network))
            .await?;
        let created = engine.create(&name, body(config, &mount));
        Box::pin(budget.run("create", with_call("create", created))).await?;
        let started = engine.start(&name);
        budget.run("start", with_call("start", started)).await?;
        budget.run("wait", self.wait_exited(&name)).await?;
        budget.run("remove", self.remove_container(&name)).await
    }

    /// Waits until the container has exited. The engine then removes it by itself.
    async fn wait_exited(&self, name: &str) -> Result<(), RuntimeError> {
        loop {
            let found = self.engine.inspect(name).await?;
            let state = found.and_then(|found| found.state);
            if !state.is_some_and(|state| state.running.unwrap_or(false)) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Deadline of a whole probe.
struct ProbeClock {
    deadline: Instant,
    seconds: u64,
}

impl ProbeClock {
    /// Runs one step within the deadline.
    async fn run<T>(
        &self,
        call: &'static str,
        step: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, RuntimeError> {
        let seconds = self.seconds;
        let result = timeout_at(self.deadline, step).await;
        result.unwrap_or(Err(RuntimeError::TimedOut { call, seconds }))
    }
}

async fn with_call<T>(
    call: &'static str,
    request: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, RuntimeError> {
    request
        .await
        .map_err(|error| error.into_runtime_error(call))
}

/// The name contains the node, because agents may share an engine.
fn name(cluster: ClusterId, node: NodeId) -> String {
    format!(
        "gd-{}-probe-{node}",
        crate::container::cluster_prefix(cluster)
    )
}

fn body(config: &DockerConfig, mount: &ReadOnlyMount) -> ContainerCreateBody {
    ContainerCreateBody {
        image: Some(IMAGE.into()),
        entrypoint: Some(vec![executable()]),
        // Somebody may have pulled another image under this name.
        healthcheck: Some(container::no_health_check()),
        labels: Some(container::labels_without_attempt(config)),
        host_config: Some(HostConfig {
            auto_remove: Some(true),
            memory: Some(MEMORY),
            mounts: Some(vec![mount.into()]),
            network_mode: Some(config.network.clone()),
            cap_drop: Some(vec!["ALL".into()]),
            security_opt: Some(vec!["no-new-privileges".into()]),
            log_config: Some(container::no_log()),
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    }
}

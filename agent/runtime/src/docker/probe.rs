//! Health probe of the engine: creates, starts and removes a container that belongs to no job.
//!
//! An engine may answer every query but start no container (containerd stopped, disk full, runtime
//! missing), so only a complete run shows that it works. The image is empty and created locally, so
//! that nothing is pulled. The only process is the shim, which exits at once without
//! arguments.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use agent_core::runtime_error::{RuntimeError, first_line};
use bollard::models::{ContainerCreateBody, HostConfig};
use model::{ClusterId, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use super::config::DockerConfig;
use super::engine::ApiError;
use super::read_only_mount::ReadOnlyMount;
use super::{DockerRuntime, container, devices};
use crate::shim::container::executable;

/// The empty image.
pub(super) const IMAGE: &str = "godocker/probe:1";
/// Subdirectory of the shims that the container mounts.
const MOUNT_SOURCE: &str = "probe";
/// Memory limit in bytes: more than the smallest that the engine allows.
const MEMORY: i64 = 32 << 20;
/// The same with GPUs, whose hooks run in the container.
const MEMORY_WITH_GPUS: i64 = 512 << 20;
/// Poll interval while the container is running.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl DockerRuntime {
    /// Checks that the engine can run attempts.
    pub(super) async fn probe_engine(&self) -> Result<(), RuntimeError> {
        let _only_probe = self.probe_lock.lock().await;
        self.engine.check_version().await;
        let started_at = Instant::now();
        let outcome = self.probe_within(self.probe_deadline.current(), &[]).await;
        self.probe_deadline.record(started_at.elapsed(), &outcome);
        outcome
    }

    /// See [`crate::Runtime::probe_gpus`].
    pub(super) async fn find_unusable_gpus(
        &self,
        ids: &[String],
    ) -> Result<BTreeMap<String, String>, RuntimeError> {
        let mut faults = BTreeMap::new();
        if ids.len() > 1 && self.probe_with(ids).await.is_ok() {
            return Ok(faults);
        }
        for id in ids {
            if let Err(error) = self.probe_with(std::slice::from_ref(id)).await {
                // The fault is that of the GPU only if a container without it starts.
                Box::pin(self.probe_engine()).await?;
                faults.insert(id.clone(), describe_fault(&error));
            }
        }
        Ok(faults)
    }

    async fn probe_with(&self, gpus: &[String]) -> Result<(), RuntimeError> {
        let _only_probe = self.probe_lock.lock().await;
        Box::pin(self.probe_within(self.probe_deadline.current(), gpus)).await
    }

    async fn probe_within(&self, limit: Duration, gpus: &[String]) -> Result<(), RuntimeError> {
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
        let mut body = body(config, &mount);
        if let Some(host) = &mut body.host_config
            && !gpus.is_empty()
        {
            let listed = budget
                .run("info", Box::pin(engine.info()))
                .await?
                .cdi_devices;
            host.memory = Some(MEMORY_WITH_GPUS);
            devices::add_gpus(host, gpus, &config.gpu_cdi_kind, &listed);
        }
        let created = engine.create(&name, body);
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

fn describe_fault(error: &RuntimeError) -> String {
    format!(
        "Docker cannot give it to a container ({}). Install the container toolkit of its maker, \
         and restart Docker. After an upgrade of the driver, write the CDI file again: with \
         systemctl restart nvidia-cdi-refresh.service, or where that service is missing, with \
         nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml",
        first_line(&error.to_string())
    )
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

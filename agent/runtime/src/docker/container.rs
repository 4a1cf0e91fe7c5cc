//! Builds the request that creates a job's container: name, labels and settings. Pure functions,
//! without calls to the engine.
//!
//! Nothing in a job's spec can relax the sandbox; the security settings are constants.

use std::collections::HashMap;
use std::path::Path;

use agent_core::attempt_dir::{self, AttemptDir};
use bollard::models::{
    ContainerCreateBody, HealthConfig, HostConfig, HostConfigCgroupnsModeEnum, HostConfigLogConfig,
    Mount, MountType, RestartPolicy, RestartPolicyNameEnum,
};
use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use model::users::UnixIds;
use model::{AttemptId, ClusterId, FencingToken, MilliCpus};

use super::config::DockerConfig;
use super::devices;
use super::ports;
use super::read_only_mount::ReadOnlyMount;
use super::responses::Image;
use crate::container::{JOB_DIR, LABEL_DIRECTORY, ROOT_CAPABILITIES, cluster_prefix, runs_as};
use crate::environment;
use crate::shim::container::entrypoint;

/// Label with the cluster's id.
pub(super) const LABEL_CLUSTER: &str = "godocker.cluster";
/// Label with the node's id.
pub(super) const LABEL_NODE: &str = "godocker.node";
/// Label with the attempt, `12_0#1`.
pub(super) const LABEL_ATTEMPT: &str = "godocker.attempt";
/// Label with the fencing token of the assignment.
pub(super) const LABEL_FENCING_TOKEN: &str = "godocker.fencing-token";
/// Label with the job's owner.
pub(super) const LABEL_OWNER: &str = "godocker.owner";
/// Words of a command that the engine shows.
const SHOWN_WORDS_MAX: usize = 16;

/// The container's name.
pub(super) fn name(cluster: ClusterId, attempt: AttemptId) -> String {
    let attempt = attempt_dir::name(attempt);
    format!("gd-{}-{attempt}", cluster_prefix(cluster))
}

/// True if an agent of the cluster in these labels gave the container its name. Labels alone prove
/// nothing, because a container inherits those of its image.
pub(super) fn is_named_by_agent(container: &str, labels: &HashMap<String, String>) -> bool {
    let cluster = labels.get(LABEL_CLUSTER).and_then(|id| id.get(..8));
    cluster.is_some_and(|cluster| container.starts_with(&format!("gd-{cluster}-")))
}

/// The labels that identify containers of this node.
pub(super) fn own_labels(config: &DockerConfig) -> Vec<String> {
    vec![
        format!("{LABEL_CLUSTER}={}", config.cluster),
        format!("{LABEL_NODE}={}", config.node),
    ]
}

/// The label of all containers created by an agent with this data directory, including those of an
/// earlier node.
pub(super) fn node_label(config: &DockerConfig) -> String {
    format!("{LABEL_DIRECTORY}={}", config.shims.display())
}

/// Reads the attempt and its fencing token from labels; `None` for another cluster, and if the
/// container does not have the attempt's name: it inherits labels of its image.
pub(super) fn parse_labels(
    cluster: ClusterId,
    container: &str,
    labels: &HashMap<String, String>,
) -> Option<(AttemptId, FencingToken)> {
    if labels.get(LABEL_CLUSTER)? != &cluster.to_string() {
        return None;
    }
    let attempt = labels.get(LABEL_ATTEMPT)?.parse().ok()?;
    let fencing_token = labels.get(LABEL_FENCING_TOKEN)?.parse().ok()?;
    (container == name(cluster, attempt)).then_some((attempt, FencingToken(fencing_token)))
}

/// Host properties that container settings depend on.
#[derive(Clone, Copy)]
pub(super) struct HostLimits<'a> {
    /// Cgroup parent of the container; `None`: the engine's default.
    pub(super) cgroup_parent: Option<&'a str>,
    /// CPUs of the host. The engine rejects a higher limit.
    pub(super) cpus: MilliCpus,
    /// See [`super::EngineInfo::cdi_devices`].
    pub(super) cdi_devices: &'a [String],
}

/// What the node contributes to a container.
#[derive(Clone, Copy)]
pub(super) struct HostContext<'a> {
    pub(super) limits: HostLimits<'a>,
    pub(super) image: &'a Image,
    /// The shim's directory and the files in `/etc`.
    pub(super) mounts: &'a [ReadOnlyMount],
}

/// The body of the request that creates the container.
pub(super) fn create_body(
    config: &DockerConfig,
    context: HostContext<'_>,
    assignment: &Assignment,
    attempt_dir: &AttemptDir,
) -> ContainerCreateBody {
    let UnixIds { uid, gid, .. } = runs_as(assignment, config.default_ids);
    let HostContext { image, .. } = context;
    let vars = image.variables(assignment);
    let env = vars.iter().map(|(name, value)| format!("{name}={value}"));
    let network = network(config, assignment);
    let mut command = image.config().command(&assignment.spec);
    command.truncate(SHOWN_WORDS_MAX);
    ContainerCreateBody {
        // By id, because the name may meanwhile refer to another image.
        image: Some(image.id.clone()),
        entrypoint: Some(entrypoint(shim::MODE_INIT)),
        // Only for `docker ps`: the shim receives the program in its launch message.
        cmd: Some(command),
        user: Some(format!("{uid}:{gid}")),
        hostname: (!shares_hostname(&network)).then(|| environment::hostname(assignment)),
        // Otherwise the engine manages the empty network, which can take half of a start.
        network_disabled: (network == NO_NETWORK).then_some(true),
        working_dir: Some(JOB_DIR.into()),
        env: Some(env.collect()),
        labels: Some(labels(config, assignment)),
        exposed_ports: ports::exposed(&assignment.spec.ports),
        // The shim recognizes a shutdown of the engine by it.
        stop_signal: Some("SIGTERM".into()),
        healthcheck: Some(no_health_check()),
        host_config: Some(host_config(config, context, assignment, attempt_dir)),
        ..ContainerCreateBody::default()
    }
}

fn labels(config: &DockerConfig, assignment: &Assignment) -> HashMap<String, String> {
    let mut labels = labels_without_attempt(config);
    labels.extend([
        (LABEL_ATTEMPT.into(), assignment.attempt.to_string()),
        (
            LABEL_FENCING_TOKEN.into(),
            assignment.fencing_token.to_string(),
        ),
        (LABEL_OWNER.into(), assignment.owner.to_string()),
    ]);
    labels
}

/// The labels of a container that belongs to no attempt. Replaces every label of ours that its
/// image may have: it could name another user's attempt.
pub(super) fn labels_without_attempt(config: &DockerConfig) -> HashMap<String, String> {
    HashMap::from([
        (LABEL_CLUSTER.into(), config.cluster.to_string()),
        (LABEL_NODE.into(), config.node.to_string()),
        (LABEL_ATTEMPT.into(), String::new()),
        (LABEL_FENCING_TOKEN.into(), String::new()),
        (LABEL_OWNER.into(), String::new()),
        (LABEL_DIRECTORY.into(), config.shims.display().to_string()),
    ])
}

/// Disables the image's health check. The engine would run it as often as the image says, and the
/// job would not be charged for it.
pub(super) fn no_health_check() -> HealthConfig {
    HealthConfig {
        test: Some(vec!["NONE".into()]),
        ..HealthConfig::default()
    }
}

fn host_config(
    config: &DockerConfig,
    HostContext {
        limits: machine,
        mounts: binds,
        ..
    }: HostContext<'_>,
    assignment: &Assignment,
    attempt_dir: &AttemptDir,
) -> HostConfig {
    let (spec, ids) = (&assignment.spec, runs_as(assignment, config.default_ids));
    let network = network(config, assignment);
    let groups: Vec<String> = ids.groups.iter().map(u32::to_string).collect();
    let resources = spec.resources;
    let has_rdma = network == HOST_NETWORK && !config.rdma_devices.is_empty();
    let memory = i64::try_from(resources.memory.0).unwrap_or(i64::MAX);
    let nano_cpus = resources.cpu.min(machine.cpus).0.saturating_mul(1_000_000);
    let mut host = HostConfig {
        memory: Some(memory),
        // Equal to `memory`, which disables swap.
        memory_swap: Some(memory),
        nano_cpus: Some(i64::try_from(nano_cpus).unwrap_or(i64::MAX)),
        devices: has_rdma.then(|| devices::mappings(&config.rdma_devices)),
        ulimits: has_rdma.then(|| vec![devices::memlock()]),
        pids_limit: Some(i64::from(config.pids_max)),
        cgroup_parent: machine.cgroup_parent.map(str::to_owned),
        cgroupns_mode: Some(HostConfigCgroupnsModeEnum::PRIVATE),
        mounts: Some(mounts(config, binds, assignment, attempt_dir)),
        network_mode: Some(network),
        port_bindings: ports::bindings(&config.ports, &spec.ports),
        ipc_mode: Some("private".into()),
        // Counts as the job's memory, so it needs no lower limit.
        shm_size: Some(memory),
        cap_drop: Some(vec!["ALL".into()]),
        cap_add: spec
            .run_as_root
            .then(|| ROOT_CAPABILITIES.map(Into::into).into()),
        group_add: (!groups.is_empty()).then_some(groups),
        security_opt: Some(vec!["no-new-privileges".into()]),
        privileged: Some(false),
        log_config: Some(no_log()),
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        auto_remove: Some(false),
        ..HostConfig::default()
    };
    let gpus = &assignment.gpus;
    devices::add_gpus(&mut host, gpus, &config.gpu_cdi_kind, machine.cdi_devices);
    host
}

/// Docker's network mode without a network.
const NO_NETWORK: &str = "none";

/// Docker's network mode without a network namespace.
const HOST_NETWORK: &str = "host";

/// The Docker network mode of the job.
pub(super) fn network(config: &DockerConfig, assignment: &Assignment) -> String {
    match assignment.spec.network.unwrap_or_default() {
        Network::None => NO_NETWORK.into(),
        // On the network of the host, every user could enter an app.
        Network::Bridge if config.network == HOST_NETWORK && assignment.spec.is_app() => {
            NO_NETWORK.into()
        }
        Network::Bridge => config.network.clone(),
        Network::Host => HOST_NETWORK.into(),
    }
}

/// The content of `/etc/hosts`; `None` if the engine provides the file.
pub(super) fn hosts(config: &DockerConfig, assignment: &Assignment) -> Option<String> {
    (network(config, assignment) == NO_NETWORK)
        .then(|| environment::hosts_without_network(assignment))
}

/// True if a container with this network mode uses the host name of the host or another container.
fn shares_hostname(network: &str) -> bool {
    network == HOST_NETWORK || network.starts_with("container:")
}

/// Disables the engine's log: the shim writes the output to the job's files.
pub(super) fn no_log() -> HostConfigLogConfig {
    HostConfigLogConfig {
        typ: Some("none".into()),
        config: None,
    }
}

/// A bind mount. The type `bind` makes a missing source an error instead of an empty directory.
pub(super) fn mount(source: String, target: &str, read_only: bool) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source),
        target: Some(target.into()),
        read_only: Some(read_only),
        ..Mount::default()
    }
}

impl From<&ReadOnlyMount> for Mount {
    fn from(ReadOnlyMount { source, target }: &ReadOnlyMount) -> Mount {
        mount(source.to_string_lossy().into_owned(), target, true)
    }
}

/// The bind mounts of the job directory, the volumes and the agent's files.
fn mounts(
    config: &DockerConfig,
    binds: &[ReadOnlyMount],
    assignment: &Assignment,
    attempt_dir: &AttemptDir,
) -> Vec<Mount> {
    let work = attempt_dir.work().to_string_lossy().into_owned();
    let volumes = assignment.mounts.iter().map(|volume| {
        // The agent's own mounts are read-only already. If the engine were asked for it too, it
        // would remount them and drop their `nodev` and `nosuid` flags.
        let mounted_by_agent = Path::new(&volume.host_path).starts_with(&config.mounts);
        let read_only = !volume.writable && !mounted_by_agent;
        mount(volume.host_path.clone(), &volume.mount_path, read_only)
    });
    std::iter::once(mount(work, JOB_DIR, false))
        .chain(volumes)
        .chain(binds.iter().map(Mount::from))
        .collect()
}

#[cfg(test)]
mod tests;

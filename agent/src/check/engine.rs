//! Checks of the container engine: version, settings, and a container that is started.

use std::time::Duration;

use model::{ClusterId, NodeId};
use runtime::Runtime;
use runtime::docker::{DockerConfig, DockerRuntime, EngineInfo};

use super::result::CheckResult;
use crate::config::Config;
use crate::identity::DataDir;

const NAME: &str = "docker";
/// Oldest tested major version of Docker.
const VERSION_MIN: u32 = 20;
/// Timeout of the container probe; generous, because a busy machine is slow but not broken.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(config: &Config, cluster: ClusterId, node: NodeId) -> Vec<CheckResult> {
    let socket = config.runtime.docker_socket.clone();
    let mut options = DockerConfig::new(socket.clone(), cluster, node);
    options.network = config.runtime.docker_network.clone();
    options.shims = DataDir(config.node.data_dir.clone()).shims();
    options.gpu_cdi_kind = config.runtime.gpu_cdi_kind.clone();
    options.timeouts.probe = PROBE_TIMEOUT;
    match DockerRuntime::connect(options).await {
        Ok(docker) => {
            let mut results = evaluate(docker.engine_info());
            let mode = std::fs::read_to_string("/sys/fs/selinux/enforce").ok();
            results.extend(
                mode.map(|mode| selinux(mode.trim() == "1" && docker.engine_info().has_selinux)),
            );
            let probe = docker.probe().await;
            results.push(container(probe.err().map(|error| error.to_string())));
            results.extend(snap(&docker.engine_info().root_dir));
            results.extend(gpus_in_container(config, &docker).await);
            results
        }
        Err(error) => vec![unavailable(&socket, &error.to_string())],
    }
}

/// `None` unless the node has GPUs that a container cannot get.
async fn gpus_in_container(config: &Config, docker: &DockerRuntime) -> Option<CheckResult> {
    let gpus = crate::gpus::offered(&config.runtime.gpus).await.ok()?;
    let ids = Vec::from_iter(gpus.into_iter().map(|gpu| gpu.id));
    let (id, fault) = docker.probe_gpus(&ids).await.ok()?.pop_first()?;
    let detail = format!("a test container cannot get the GPU {id}");
    Some(CheckResult::warn("gpus in containers", detail, fault))
}

/// The snap can mount only files in home directories, and refuses `no-new-privileges`.
fn snap(root_dir: &str) -> Option<CheckResult> {
    let detail = "Docker is installed as a snap, whose confinement lets it run no job";
    let hint = "save its images and volumes, run snap remove docker, and install docker.io";
    let is_snap = root_dir.starts_with("/var/snap/");
    is_snap.then(|| CheckResult::warn("snap", detail, hint))
}

/// The engine does not relabel the files that jobs mount, and a warm task cannot take on the label
/// of its container.
fn selinux(confines_containers: bool) -> CheckResult {
    let name = "selinux";
    if confines_containers {
        let detail = "the usual policy denies containers their job directory and volumes";
        return CheckResult::warn(
            name,
            detail,
            "remove \"selinux-enabled\" from the options of dockerd",
        );
    }
    let detail = "tasks of arrays cannot share containers, and start more slowly";
    CheckResult::warn(
        name,
        detail,
        "for many short tasks, use nodes without SELinux",
    )
}

/// Result of the container probe.
fn container(error: Option<String>) -> CheckResult {
    let name = "container";
    let Some(reason) = error else {
        return CheckResult::ok(name, "a test container was started and removed");
    };
    let hint = if reason.contains("apparmor_parser") {
        "apt-get install apparmor, then systemctl restart docker"
    } else {
        "check `docker run --rm hello-world` and `journalctl -u docker`"
    };
    CheckResult::fail(name, reason, hint)
}

fn unavailable(socket: &str, reason: &str) -> CheckResult {
    let detail = format!("no container engine on {socket}: {reason}");
    let hint = "install and start docker.io, or set its socket in runtime.docker_socket; to run \
                jobs without images, set runtime.kind to `process`";
    CheckResult::fail(NAME, detail, hint)
}

fn evaluate(info: &EngineInfo) -> Vec<CheckResult> {
    let detail = format!(
        "{} (API {}), data in {}",
        info.version, info.api, info.root_dir
    );
    let major = info
        .version
        .split('.')
        .next()
        .and_then(|text| text.parse::<u32>().ok());
    let version = match major {
        Some(major) if major < VERSION_MIN => CheckResult::warn(
            NAME,
            detail,
            format!("upgrade to Docker {VERSION_MIN} or later"),
        ),
        Some(_) | None => CheckResult::ok(NAME, detail),
    };
    let name = "live restore";
    let restore = if info.live_restore {
        CheckResult::ok(name, "containers survive a restart of the engine")
    } else {
        let detail = "containers stop when the engine stops";
        CheckResult::warn(
            name,
            detail,
            "set \"live-restore\": true in /etc/docker/daemon.json, then systemctl reload docker",
        )
    };
    let mut results = vec![version, restore];
    if let Some(dir) = &info.containerd_dir {
        results.push(CheckResult::ok(
            "images",
            format!("containerd stores them in {}", dir.display()),
        ));
    }
    if info.cgroup_driver == "systemd" && info.cgroup_version == "1" {
        let detail = "cgroup v1 with the systemd driver: the usage of short jobs is too low";
        let hint = "boot with cgroup v2, or set \"native.cgroupdriver=cgroupfs\" in \
                    exec-opts of /etc/docker/daemon.json";
        results.push(CheckResult::warn("usage", detail, hint));
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::result::CheckStatus;

    #[test]
    fn snap_is_known_by_its_data_directory() {
        assert!(snap("/var/snap/docker/common/var-lib-docker").is_some());
        assert!(snap("/var/lib/docker").is_none());
    }

    #[test]
    fn failed_container_probe_fails_the_check() {
        assert_eq!(container(None).status, CheckStatus::Ok);
        let reason = "AppArmor enabled on system but the docker-default profile could not be \
                   loaded: \
                   exec: \"apparmor_parser\": executable file not found in $PATH";
        let result = container(Some(reason.into()));
        assert_eq!(result.status, CheckStatus::Fail);
        assert!(result.hint.contains("install apparmor"), "{result:?}");
    }
}

//! Starts and removes a warm container.

use std::fs;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::runtime_error::RuntimeError;
use bollard::models::ContainerCreateBody;
use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::WarmContainers;
use super::baseline::Baseline;
use super::hostname::Hostname;
use super::profile::{Profile, Unsupported};
use crate::blocking;
use crate::docker::container::{self, HostContext, HostLimits, LABEL_OWNER};
use crate::docker::groups::Groups;
use crate::docker::inspect::{ContainerInfo, ContainerPhase};
use crate::docker::read_only_mount::ReadOnlyMount;
use crate::docker::responses::Image;
use crate::docker::{DockerRuntime, writable_layer};
use crate::sandbox::unavailable;
use crate::shim::container::{entrypoint, executes_shim, is_shim_covered};
use crate::shim::io_error;

/// Memory of a container beyond the limit of its tasks, so that only their own limit applies.
const SPARE_MEMORY_BYTES: i64 = 16 << 20;
/// How long the OCI runtime may take to execute the shim after the engine has reported the start.
const EXEC_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The part of a name that marks a warm container.
const NAME_INFIX: &str = "-warm-";

/// Makes the names of containers unique within one millisecond.
static STARTS: AtomicU64 = AtomicU64::new(0);

/// A running warm container. It is removed when this is dropped.
#[derive(Debug)]
pub(super) struct WarmContainer {
    pub(super) hostname: Hostname,
    /// Its PID 1.
    pub(super) pidfd: Arc<OwnedFd>,
    pub(super) profile: Profile,
    /// Its writable layer, and the files and volumes of the engine.
    pub(super) writable_files: Vec<PathBuf>,
    pub(super) baseline: Baseline,
    name: Name,
}

/// The name of a container. Dropping it removes the container, and its directory.
#[derive(Debug)]
struct Name {
    name: String,
    warm: Weak<WarmContainers>,
}

impl DockerRuntime {
    /// Starts a container for tasks like this one.
    pub(super) async fn start_warm_container(
        &self,
        assignment: &Assignment,
        image: &Image,
    ) -> Result<Result<WarmContainer, Unsupported>, RuntimeError> {
        let number = STARTS.fetch_add(1, Ordering::Relaxed);
        let (cluster, node) = (
            crate::container::cluster_prefix(self.config.cluster),
            self.config.node,
        );
        let name = format!(
            "gd-{cluster}{NAME_INFIX}{node}-{:x}-{number}",
            clock::now().0
        );
        self.warm.state().names.insert(name.clone());
        let (dir, warm) = (self.warm.dir(&name), Arc::downgrade(&self.warm));
        let name = Name { name, warm };
        // An empty directory in place of the job directory, which each task mounts for itself.
        let placeholder = AttemptDir {
            attempt: assignment.attempt,
            fencing_token: assignment.fencing_token,
            dir: dir.clone(),
        };
        fs::create_dir_all(placeholder.work()).map_err(|error| io_error(&dir, error))?;
        let mounts = self.create_mounts(dir.join("shim"), assignment, image);
        let body = self.warm_body(assignment, &placeholder, image, &mounts.await?);
        self.check_mount_points(&body, assignment, image).await?;
        let hostname = match &body.hostname {
            Some(hostname) => hostname.clone(),
            None => nix::unistd::gethostname()
                .unwrap_or_default()
                .to_string_lossy()
                .into(),
        };
        let hosts = container::hosts(&self.config, assignment);
        let hostname = Hostname {
            name: hostname,
            has_file: false,
            is_shared: body.hostname.is_none(),
            has_own_hosts: hosts.is_some(),
            hosts,
        };
        let id = self.create_container(&name.name, body, assignment).await?;
        let id = id.ok_or_else(|| unavailable("create", &"the container's name is in use"))?;
        self.start_container(&id, &assignment.owner.0).await?;
        let info = self.inspect_container(&id).await?;
        let info = info.ok_or(RuntimeError::NotFound)?;
        let (shim_dir, assignment) = (dir.join("shim"), assignment.clone());
        blocking("create", move || {
            Ok(WarmContainer::open(
                info,
                name,
                hostname,
                &shim_dir,
                &assignment,
            ))
        })
        .await
    }

    /// The request for a single container, without what belongs to one attempt.
    fn warm_body(
        &self,
        assignment: &Assignment,
        placeholder: &AttemptDir,
        image: &Image,
        mounts: &[ReadOnlyMount],
    ) -> ContainerCreateBody {
        let parent = Groups::new(&self.config, &self.info).common_parent();
        let limits = HostLimits {
            cgroup_parent: parent.as_deref(),
            cpus: self.info.cpus,
            cdi_devices: &[],
        };
        let context = HostContext {
            limits,
            image,
            mounts,
        };
        let mut body = container::create_body(&self.config, context, assignment, placeholder);
        let mut labels = container::labels_without_attempt(&self.config);
        labels.insert(LABEL_OWNER.into(), assignment.owner.to_string());
        body.labels = Some(labels);
        body.entrypoint = Some(entrypoint(shim::MODE_PAUSE));
        body.cmd = None;
        // If `nvidia` is the engine's default runtime, the image could ask for GPUs.
        let env = body.env.get_or_insert_default();
        env.retain(|variable| variable.starts_with("NVIDIA_VISIBLE_DEVICES="));
        if let Some(host) = &mut body.host_config {
            host.memory = host.memory.map(|it| it.saturating_add(SPARE_MEMORY_BYTES));
            host.memory_swap = host.memory;
            host.pids_limit = host.pids_limit.map(|limit| limit + 1);
        }
        body
    }
}

impl WarmContainer {
    /// Inspects a started container. Blocking.
    fn open(
        info: ContainerInfo,
        name: Name,
        mut hostname: Hostname,
        shim_dir: &Path,
        assignment: &Assignment,
    ) -> Result<WarmContainer, Unsupported> {
        let ContainerPhase::Running { pid } = info.phase else {
            return Err("the warm container has exited at once".into());
        };
        let not_visible = "the container is not a process of this host";
        let pidfd = Pid::from_raw(pid.cast_signed()).map(|it| pidfd_open(it, PidfdFlags::empty()));
        let pidfd = pidfd.and_then(Result::ok).ok_or(not_visible)?;
        if is_shim_covered(pid, shim_dir) || !wait_for_shim(pid, shim_dir) {
            return Err(not_visible.into());
        }
        let profile = Profile::read(pid, &shim_dir.join(shim::EXECUTABLE), assignment)?;
        hostname.inspect(pid, &info.engine_files)?;
        let moved = profile.cgroup.move_to_supervisor(pid);
        moved.map_err(|error| format!("the container's cgroup cannot be divided: {error}"))?;
        let writable_files = writable_files(info).ok_or("the engine does not use overlayfs")?;
        let has_own_network = assignment.spec.network != Some(Network::Host);
        Ok(WarmContainer {
            baseline: Baseline::take(&writable_files, has_own_network.then_some(pid))?,
            hostname,
            pidfd: Arc::new(pidfd),
            profile,
            writable_files,
            name,
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name.name
    }

    /// False if the engine or another program has stopped it.
    pub(super) fn is_running(&self) -> bool {
        let mut exited = [PollFd::new(&self.pidfd, PollFlags::IN)];
        poll(&mut exited, Some(&Timespec::default())) == Ok(0)
    }
}

/// The paths on the host to which a running container can write; `None` if they are unknown.
pub(super) fn writable_files(info: ContainerInfo) -> Option<Vec<PathBuf>> {
    let ContainerPhase::Running { pid } = info.phase else {
        return None;
    };
    let layer = writable_layer::find(pid)?;
    Some(info.engine_files.into_iter().chain([layer]).collect())
}

/// Waits until the process runs the shim in `dir`. Until then it is the OCI runtime, which has not
/// applied all restrictions. Blocking.
fn wait_for_shim(pid: u32, dir: &Path) -> bool {
    let started = Instant::now();
    while executes_shim(pid, dir) == Some(false) && started.elapsed() < EXEC_TIMEOUT {
        std::thread::sleep(POLL_INTERVAL);
    }
    executes_shim(pid, dir) == Some(true)
}

impl WarmContainers {
    /// The directory with the files that a container mounts.
    fn dir(&self, name: &str) -> PathBuf {
        self.sandboxes.shims().path().join("warm").join(name)
    }

    /// Removes a container of this node if it is a warm one that nothing uses: one of an earlier
    /// process, or one whose removal has failed.
    pub(in crate::docker) async fn remove_if_stale(&self, name: &str) {
        let is_known = self.state().names.contains(name);
        if name.contains(NAME_INFIX) && !is_known && !self.sandboxes.has_attempt_in(name) {
            self.remove(name).await;
        }
    }

    /// Removes the files of containers that a killed process was creating or removing.
    pub(in crate::docker) async fn remove_stale_files(&self) {
        for entry in fs::read_dir(self.dir("")).into_iter().flatten().flatten() {
            Box::pin(self.remove_if_stale(&entry.file_name().to_string_lossy())).await;
        }
    }

    /// If this fails, the container is removed later, as a stale one.
    async fn remove(&self, name: &str) {
        let _ = self.engine.remove(name).await;
        let _ = tokio::fs::remove_dir_all(self.dir(name)).await;
        self.state().names.remove(name);
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current().ok();
        let Some((warm, runtime)) = self.warm.upgrade().zip(runtime) else {
            return;
        };
        let name = std::mem::take(&mut self.name);
        runtime.spawn(async move { warm.remove(&name).await });
    }
}

//! Launches a shim in a container that an engine starts.
//!
//! The container has one read-only mount at [`MOUNT_POINT`]: a directory of its own with the
//! executable and, only during the start, the socket from which the shim receives its launch
//! message. The steps of a start:
//!
//! 1. [`super::Shims::create_mount_source`] for [`Shim::container_dir`], and create the container
//!    with    [`entrypoint`].
//! 2. [`Shim::listen_for_container`], and start the container unless it is running.
//! 3. [`LaunchListener::accept`], then [`Shim::launch`] with [`LaunchSpec::in_container`].
//!
//! The shim runs nothing before step 3. So a container may be started any number of times, and one
//! that is running without a status file only counts as created.
//!
//! The image must not have a link at [`MOUNT_POINT`]. With one, it could run a program of its own
//! in place of the shim, which would receive the shim's files.

use std::fs::{self};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use tokio::net::UnixListener;
use tokio::time::timeout;

use super::commands::bind_for_all;
use super::{Connection, LaunchSpec, MOUNT_POINT, Shim, ignore_missing, io_error};

/// Extension of an attempt's directory.
const DIR: &str = "container";
/// How long the shim of a running container may take to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The files of the container's cgroup that count OOM kills, with cgroup v2 and v1.
const OOM_COUNTERS: [&str; 2] = [
    "/sys/fs/cgroup/memory.events",
    "/sys/fs/cgroup/memory/memory.oom_control",
];

/// The launch socket of one container. It is unlinked when this is dropped.
#[derive(Debug)]
pub(crate) struct LaunchListener {
    listener: UnixListener,
    path: PathBuf,
}

/// The path of the executable in a container.
pub(crate) fn executable() -> String {
    format!("{MOUNT_POINT}/{}", shim::EXECUTABLE)
}

/// The entrypoint of a container whose shim runs in `mode`, such as [`shim::MODE_INIT`].
pub(crate) fn entrypoint(mode: &str) -> Vec<String> {
    vec![executable(), mode.into()]
}

impl LaunchSpec {
    /// Like [`LaunchSpec::new`], for a shim that is PID 1 of a container. The job has the
    /// container's environment.
    pub(crate) fn in_container(
        assignment: &Assignment,
        argv: Vec<String>,
        workdir: PathBuf,
    ) -> LaunchSpec {
        let mut spec = LaunchSpec::new(assignment, argv, workdir);
        spec.launch.oom_counters = OOM_COUNTERS.map(PathBuf::from).into();
        spec
    }
}

impl Shim {
    /// The directory that the attempt's container mounts at [`MOUNT_POINT`].
    pub(crate) fn container_dir(&self) -> PathBuf {
        self.path(DIR)
    }

    /// Removes [`Shim::container_dir`]. Succeeds if it does not exist.
    pub(crate) fn remove_container_dir(&self) -> Result<(), RuntimeError> {
        let dir = self.container_dir();
        ignore_missing(fs::remove_dir_all(&dir)).map_err(|error| io_error(&dir, error))
    }

    /// Creates the launch socket. Call it before the container is started, and not concurrently for
    /// one attempt.
    pub(crate) fn listen_for_container(&self) -> Result<LaunchListener, RuntimeError> {
        LaunchListener::bind(&self.container_dir())
    }
}

impl LaunchListener {
    /// Creates the launch socket in a directory of [`super::Shims::create_mount_source`].
    pub(crate) fn bind(dir: &Path) -> Result<LaunchListener, RuntimeError> {
        let path = dir.join(shim::LAUNCH_SOCKET);
        let listener =
            bind_for_all(dir, shim::LAUNCH_SOCKET).map_err(|error| io_error(&path, error))?;
        Ok(LaunchListener { listener, path })
    }

    /// Waits until the shim of the started container connects. The socket is gone afterwards, so
    /// the job cannot reach it. Cancel safe.
    ///
    /// # Errors
    /// [`RuntimeError::TimedOut`], for example because the container has exited.
    pub(crate) async fn accept(self) -> Result<Connection, RuntimeError> {
        match timeout(CONNECT_TIMEOUT, self.listener.accept()).await {
            Ok(Ok((stream, _))) => Ok(Connection(stream)),
            Ok(Err(error)) => Err(io_error(&self.path, error)),
            Err(_) => Err(RuntimeError::TimedOut {
                call: "connect to the shim",
                seconds: CONNECT_TIMEOUT.as_secs(),
            }),
        }
    }
}

impl Drop for LaunchListener {
    fn drop(&mut self) {
        // Nobody listens on a socket that remains, and it is removed with its directory.
        let _ = fs::remove_file(&self.path);
    }
}

/// True if a process runs the shim in the mount source `dir`; `None` if it is not visible.
pub(crate) fn executes_shim(pid: u32, dir: &Path) -> Option<bool> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let running = identity(Path::new(&format!("/proc/{pid}/exe")))?;
    Some(running == identity(&dir.join(shim::EXECUTABLE))?)
}

/// True if the container of a process has something else than the shim of `dir` at its path. Links
/// in an image can make the engine mount over it. False if the process is not visible.
pub(crate) fn is_shim_covered(pid: u32, dir: &Path) -> bool {
    let identity = |path: PathBuf| fs::symlink_metadata(path).map(|it| (it.dev(), it.ino()));
    let mounted = PathBuf::from(format!("/proc/{pid}/root{MOUNT_POINT}"));
    let differs = |name| match (identity(mounted.join(name)), identity(dir.join(name))) {
        (Ok(found), Ok(own)) => found != own,
        (Err(_), _) | (_, Err(_)) => false,
    };
    differs("") || differs(shim::EXECUTABLE)
}

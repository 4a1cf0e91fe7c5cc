//! Runtimes: what runs attempts on this node. [`docker`] uses a container engine, [`process`] the
//! kernel itself, [`plugin`] a program, and `mock` (a cargo feature) simulates jobs.
//!
//! A runtime has no state of its own: it reports what the engine or kernel reports. Every call is
//! idempotent, has a timeout, and may be repeated after a crash of the agent. An engine that does
//! not answer or fails is a [`RuntimeError`], never the end of an attempt.

mod atomic_file;
pub mod attempt_meta;
mod blocking;
mod container;
mod credentials;
pub mod disabled;
pub mod docker;
mod environment;
pub mod force;
mod gang;
pub mod group_sync;
mod image_config;
mod image_source;
pub mod kernel;
mod memlock;
#[cfg(any(test, feature = "mock"))]
pub mod mock;
mod nesting;
pub mod plugin;
pub mod process;
mod sandbox;
pub mod script;
pub mod shim;
pub mod systemd;
pub mod usage;

use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::Bytes;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::sessions::PortBinding;
use model::store::BoxFuture;

use usage::CgroupPaths;

pub use atomic_file::write_atomically;
pub use blocking::blocking;
pub use credentials::CredentialProvider;
pub use environment::DEFAULT_PATH;
pub use image_source::{ImageContent, ImageSource};

/// Path of the secrets in the container.
pub const SECRETS_DIR: &str = "/run/secrets";

/// Path of the scratch space in the container.
pub const SCRATCH_DIR: &str = "/run/scratch";

/// The file in the job directory with which a job requests more time: `$GO_EXTEND`.
pub const EXTEND_FILE: &str = ".go-extend";

/// Bytes of an attempt's output to store: one more than its limit, to show that it was exceeded.
pub(crate) fn output_bytes(limit: Option<Bytes>) -> u64 {
    limit.map_or(u64::MAX, |limit| limit.0.saturating_add(1))
}

/// Runs attempts: a container engine, the kernel itself, or a mock.
pub trait Runtime: Send + Sync {
    /// The kind of runtime, as the node reports it.
    fn kind(&self) -> RuntimeKind;

    /// True if an attempt's directory must exist before [`Runtime::create`]. If not, its files are
    /// on the node's own disk.
    fn uses_workdir(&self) -> bool {
        true
    }

    /// Pulls the image as the pull policy says and creates the container under the attempt's name.
    /// Succeeds if it exists already with the same fencing token; removes one with an older token
    /// first.
    fn create<'a>(
        &'a self,
        assignment: &'a Assignment,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<(), RuntimeError>>;

    /// Starts the created container. Succeeds if it is running or has run.
    fn start<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<StartInfo, RuntimeError>>;

    /// The published ports of a running attempt.
    fn ports<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Vec<PortBinding>, RuntimeError>> {
        let _ = attempt_dir;
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Files and directories outside the attempt's directory that exist for a started attempt and
    /// that the job can write to. They count towards its disk limit.
    fn extra_files<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Vec<PathBuf>, RuntimeError>> {
        let _ = attempt_dir;
        Box::pin(async { Ok(Vec::new()) })
    }

    /// The size of the files of an exited attempt that [`Runtime::extra_files`] cannot name.
    fn unlisted_bytes<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<u64, RuntimeError>> {
        let _ = attempt_dir;
        Box::pin(async { Ok(0) })
    }

    /// The cgroup with the processes of a running attempt. `None` if it is unknown, or if there are
    /// no processes on this host.
    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        let _ = attempt_dir;
        None
    }

    /// The shims of this node's attempts; `None` for a runtime that starts no processes.
    fn shims(&self) -> Option<&shim::Shims> {
        None
    }

    /// Freezes or thaws all processes of a running attempt, with the freezer of its cgroup. If they
    /// cannot all be frozen, none stays frozen.
    fn set_frozen<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
        frozen: bool,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        let cgroup = self.cgroup(attempt_dir);
        Box::pin(blocking("freeze", move || {
            let result = match cgroup {
                Some(cgroup) => cgroup.set_frozen(frozen).map_err(|error| error.to_string()),
                None if frozen => Err("the attempt has no cgroup on this node".into()),
                None => Ok(()),
            };
            result.map_err(|reason| RuntimeError::Unavailable {
                call: "freeze",
                reason,
            })
        }))
    }

    /// Restricts a created or running attempt to these CPUs.
    fn set_cpus<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
        cpus: &'a CpuSet,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        let _ = (attempt_dir, cpus);
        Box::pin(async { Ok(()) })
    }

    /// Waits for the attempt to exit. Cancel safe: may be dropped and called again.
    fn wait<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<ExitStatus, RuntimeError>>;

    /// Checks that the output of an exited attempt was copied completely, up to [`output_bytes`],
    /// to the files in its directory. Returns the reason if not.
    fn missing_output<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<String>, RuntimeError>>;

    /// Sends a signal to the attempt. Succeeds if it is no longer running.
    fn signal<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
        signal: Signal,
    ) -> BoxFuture<'a, Result<(), RuntimeError>>;

    /// The current status of one attempt; `None` if it does not exist.
    fn inspect<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<ContainerStatus>, RuntimeError>>;

    /// The status of every attempt of this node and cluster.
    fn list(&self) -> BoxFuture<'_, Result<Vec<ContainerStatus>, RuntimeError>>;

    /// Removes what is left of another node that used this agent's data directory before, and of
    /// interrupted calls. Returns the names.
    fn remove_stale(&self) -> BoxFuture<'_, Result<Vec<String>, RuntimeError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Starts containers that later attempts will need, until dropped.
    fn prepare_containers(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// The normalized reference and the bytes of each image that was not pulled with credentials.
    fn public_images(&self) -> BoxFuture<'_, Result<Vec<(String, u64)>, RuntimeError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Removes unused images while the engine's disk is nearly full. Returns how many.
    fn gc_images(&self) -> BoxFuture<'_, Result<usize, RuntimeError>> {
        Box::pin(async { Ok(0) })
    }

    /// Current and peak resource usage of the attempt.
    fn usage<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Usage, RuntimeError>>;

    /// Removes an exited attempt. Succeeds if it does not exist.
    fn remove<'a>(&'a self, attempt_dir: &'a AttemptDir)
    -> BoxFuture<'a, Result<(), RuntimeError>>;

    /// Removes an attempt that was created but never started, so that it cannot start any more.
    /// Returns `false` if it was started or does not exist: one that is gone may have run before.
    fn remove_unstarted<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<bool, RuntimeError>> {
        Box::pin(async move {
            match self.inspect(attempt_dir).await?.map(|status| status.state) {
                Some(ContainerState::Created) => self.remove(attempt_dir).await.map(|()| true),
                None | Some(ContainerState::Running(_) | ContainerState::Exited { .. }) => {
                    Ok(false)
                }
            }
        })
    }

    /// Health check: starts and removes a test container that belongs to no job.
    fn probe(&self) -> BoxFuture<'_, Result<(), RuntimeError>>;
}

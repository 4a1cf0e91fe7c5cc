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
mod small_file;
pub mod systemd;
pub mod usage;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::Bytes;
use model::files::image_pin::ImagePin;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::sessions::PortBinding;

use usage::CgroupPaths;

pub use atomic_file::write_atomically;
pub use blocking::{blocking, in_place, on_blocking_threads};
pub use credentials::CredentialProvider;
pub use environment::DEFAULT_PATH;
pub use environment::own_address::resolve_nodes;
pub use image_source::{ImageContent, ImageSource};

/// Path of the secrets in the container.
pub const SECRETS_DIR: &str = "/run/secrets";

/// Path of the scratch space in the container.
pub const SCRATCH_DIR: &str = ::shim::SCRATCH_DIR;

/// The file in the job directory with which a job requests more time: `$GO_EXTEND`.
pub const EXTEND_FILE: &str = ".go-extend";

/// Bytes of an attempt's output to store: one more than its limit, to show that it was exceeded.
pub(crate) fn output_bytes(limit: Option<Bytes>) -> u64 {
    limit.map_or(u64::MAX, |limit| limit.0.saturating_add(1))
}

/// Runs attempts: a container engine, the kernel itself, or a mock.
#[async_trait::async_trait]
pub trait Runtime: Send + Sync {
    /// The kind of runtime, as the node reports it.
    fn kind(&self) -> RuntimeKind;

    /// Why the node must get no new attempts for as long as it has this runtime.
    fn lasting_fault(&self) -> Option<&str> {
        None
    }

    /// False if the engine accepts no connection. Much cheaper than [`Runtime::probe`].
    async fn is_listening(&self) -> bool {
        true
    }

    /// True if an attempt's directory must exist before [`Runtime::create`]. If not, its files are
    /// on the node's own disk.
    fn uses_workdir(&self) -> bool {
        true
    }

    /// The process that mounts job directories into containers, if that is known.
    async fn mounting_process(&self) -> Option<u32> {
        None
    }

    /// Provides the image of a job that has no pin, as the pull policy says, and identifies it.
    async fn resolve_image(&self, _: &Assignment) -> Result<Option<ImagePin>, RuntimeError> {
        Ok(None)
    }

    /// True if the job has a stored image, which is not on this node yet.
    async fn lacks_stored_image(&self, _: &Assignment) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Pulls the stored image of a job.
    async fn pull_stored_image(
        &self,
        _: &Assignment,
        _: Arc<dyn ImageSource>,
    ) -> Result<(), RuntimeError> {
        Err(needs_docker())
    }

    /// Writes the container of an exited attempt as the archive of an image. Returns the settings
    /// of the image that it was created from, in the form of the OCI specification.
    async fn export_container(
        &self,
        _: &AttemptDir,
        _archive: &mut (dyn std::io::Write + Send),
    ) -> Result<serde_json::Value, RuntimeError> {
        Err(needs_docker())
    }

    /// Writes all files of that container as one tar archive.
    async fn export_files(
        &self,
        _: &AttemptDir,
        _archive: &mut (dyn std::io::Write + Send),
    ) -> Result<(), RuntimeError> {
        Err(needs_docker())
    }

    /// Pulls the image as the pull policy says and creates the container under the attempt's name.
    /// Succeeds if it exists already with the same fencing token; removes one with an older token
    /// first.
    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError>;

    /// Starts the created container. Succeeds if it is running or has run.
    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError>;

    /// The published ports of a running attempt.
    async fn ports(&self, _: &AttemptDir) -> Result<Vec<PortBinding>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Files and directories outside the attempt's directory that exist for a started attempt and
    /// that the job can write to. They count towards its disk limit.
    async fn extra_files(&self, _: &AttemptDir) -> Result<Vec<PathBuf>, RuntimeError> {
        Ok(Vec::new())
    }

    /// The size of the files of an exited attempt that [`Runtime::extra_files`] cannot name.
    async fn unlisted_bytes(&self, _: &AttemptDir) -> Result<u64, RuntimeError> {
        Ok(0)
    }

    /// The cgroup with the processes of a running attempt. `None` if it is unknown, or if there are
    /// no processes on this host.
    fn cgroup(&self, _: &AttemptDir) -> Option<CgroupPaths> {
        None
    }

    /// The shims of this node's attempts; `None` for a runtime that starts no processes.
    fn shims(&self) -> Option<&shim::Shims> {
        None
    }

    /// Freezes or thaws all processes of a running attempt, with the freezer of its cgroup. If they
    /// cannot all be frozen, none stays frozen.
    async fn set_frozen(&self, attempt_dir: &AttemptDir, frozen: bool) -> Result<(), RuntimeError> {
        let cgroup = self.cgroup(attempt_dir);
        blocking("freeze", move || {
            let result = match cgroup {
                Some(cgroup) => cgroup.set_frozen(frozen).map_err(|error| error.to_string()),
                None if frozen => Err("the attempt has no cgroup on this node".into()),
                None => Ok(()),
            };
            result.map_err(|reason| RuntimeError::Unavailable {
                call: "freeze",
                reason,
            })
        })
        .await
    }

    /// Restricts a created or running attempt to these CPUs.
    async fn set_cpus(&self, attempt_dir: &AttemptDir, cpus: &CpuSet) -> Result<(), RuntimeError> {
        let _ = (attempt_dir, cpus);
        Ok(())
    }

    /// Waits for the attempt to exit. Cancel safe: may be dropped and called again.
    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError>;

    /// Checks that the output of an exited attempt was copied completely, up to [`output_bytes`],
    /// to the files in its directory. Returns the reason if not.
    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError>;

    /// Sends a signal to the attempt. Succeeds if it is no longer running.
    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError>;

    /// The current status of one attempt; `None` if it does not exist.
    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError>;

    /// The status of every attempt of this node and cluster.
    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError>;

    /// Removes what is left of another node that used this agent's data directory before, and of
    /// interrupted calls. Returns the names.
    async fn remove_stale(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Starts containers that later attempts will need, until dropped.
    async fn prepare_containers(&self) {
        std::future::pending().await
    }

    /// The normalized reference and the bytes of each image that was not pulled with credentials.
    async fn public_images(&self) -> Result<Vec<(String, u64)>, RuntimeError> {
        Ok(Vec::new())
    }

    /// The ID of the image on this node that has this normalized reference or ID.
    async fn image_id(&self, _name: &str) -> Option<String> {
        None
    }

    /// Removes unused images while the engine's disk is nearly full. Returns how many.
    async fn gc_images(&self) -> Result<usize, RuntimeError> {
        Ok(0)
    }

    /// Current and peak resource usage of the attempt.
    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError>;

    /// True if [`Runtime::prepare`] would help the task that follows `front` in its chain.
    fn can_prepare(&self, _front: model::AttemptId) -> bool {
        false
    }

    /// Does work of [`Runtime::create`] and [`Runtime::start`] while `front` runs. The attempt does
    /// not exist yet, and a failure has no effect. Not cancel safe.
    async fn prepare(
        &self,
        _assignment: &Assignment,
        _attempt_dir: &AttemptDir,
        _front: model::AttemptId,
    ) {
    }

    /// Undoes [`Runtime::prepare`] or an interrupted start, for an attempt that does not exist.
    async fn discard(&self, _attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Gives the container of an exited task to the prepared one. True if that can start now.
    async fn hand_over(&self, _attempt_dir: &AttemptDir) -> bool {
        false
    }

    /// Passes the slot of an exited task on, if it has one. Its state and usage stay until it is
    /// removed; its [`Runtime::extra_files`] do not.
    async fn release(&self, _attempt_dir: &AttemptDir) {}

    /// Removes an exited attempt. Succeeds if it does not exist.
    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError>;

    /// Removes an attempt that was created but never started, so that it cannot start any more.
    /// Returns `false` if it was started or does not exist: one that is gone may have run before.
    async fn remove_unstarted(&self, attempt_dir: &AttemptDir) -> Result<bool, RuntimeError> {
        match self.inspect(attempt_dir).await?.map(|status| status.state) {
            Some(ContainerState::Created) => self.remove(attempt_dir).await.map(|()| true),
            None | Some(ContainerState::Running(_) | ContainerState::Exited { .. }) => Ok(false),
        }
    }

    /// Health check: starts and removes a test container that belongs to no job.
    async fn probe(&self) -> Result<(), RuntimeError>;

    /// Those of these GPUs that a test container cannot get, each with the cause and its remedy.
    /// Fails if that cannot be told, as with an engine that starts no container at all.
    async fn probe_gpus(&self, _ids: &[String]) -> Result<BTreeMap<String, String>, RuntimeError> {
        Ok(BTreeMap::new())
    }
}

/// True if the daemon runs as root.
pub fn is_root() -> bool {
    static IS_ROOT: LazyLock<bool> = LazyLock::new(|| nix::unistd::geteuid().is_root());
    *IS_ROOT
}

/// The paths by which a job may know this working directory of the host.
pub fn names_of_work_dir(work: &std::path::Path) -> [PathBuf; 3] {
    [
        container::JOB_DIR.into(),
        process::GANG_DIR.into(),
        safepath::canonical(work).unwrap_or(work.into()),
    ]
}

/// The error of a runtime without images of the heads.
fn needs_docker() -> RuntimeError {
    RuntimeError::InvalidRequest {
        reason: "only nodes with Docker run and save stored images".into(),
    }
}

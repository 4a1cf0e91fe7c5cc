//! The Docker runtime: runs attempts as containers of a Docker engine, through its Unix socket.
//!
//! PID 1 of every container is a shim ([`crate::shim`]). Once it is launched, its status file is
//! the source of truth, so a running attempt needs no engine. A container's name and labels
//! identify its attempt. State in memory (running pulls, containers not yet launched, last usage
//! samples) may be lost.

pub mod absent;
mod accounts;
mod archive;
mod checked_mount_points;
mod config;
mod container;
mod create;
mod devices;
mod engine;
mod exit_reason;
pub(crate) mod groups;
mod image;
mod image_accounts;
mod image_container;
mod image_gc;
mod image_inspections;
mod image_list;
mod image_pin;
mod inspect;
mod lifecycle;
mod mount_points;
mod network;
mod ports;
mod private_images;
mod probe;
mod probe_deadline;
mod pull;
mod pull_cached;
mod pull_endpoint;
mod pull_error;
mod pull_progress;
mod read_only_mount;
mod responses;
mod start_limit;
pub(crate) mod stats;
mod status;
mod stored_image;
mod warm;
pub(crate) mod writable_layer;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::JobId;
use model::files::image_pin::ImagePin;
use model::jobs::assignment::{Assignment, AttemptRef};
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::sessions::PortBinding;

use crate::shim::Shims;
use crate::usage::CgroupPaths;
use crate::{CredentialProvider, ImageSource, Runtime};
use engine::Engine;
use groups::find_cgroup;

pub use config::{DockerConfig, ImageGc, Timeouts};
pub use responses::EngineInfo;

/// Runs attempts with a Docker engine.
pub struct DockerRuntime {
    config: DockerConfig,
    engine: Engine,
    info: EngineInfo,
    pulls: pull::PullGroup,
    private: private_images::PrivateImages,
    pulled: image_gc::PulledImages,
    image_inspections: image_inspections::ImageInspections,
    shims: Shims,
    warm: Arc<warm::WarmContainers>,
    start_limit: start_limit::StartLimit,
    probe_deadline: probe_deadline::ProbeDeadline,
    /// Held during a probe, because all have the same container name.
    probe_lock: tokio::sync::Mutex<()>,
    accounts: accounts::AccountsCache,
    checked_mount_points: checked_mount_points::CheckedMountPoints,
    /// Name of the bridge of the `godocker` network; empty until the network is first needed.
    bridge: Mutex<String>,
    credentials: Option<Arc<dyn CredentialProvider>>,
    image_source: Option<Arc<dyn ImageSource>>,
    stats: stats::StatsReader,
    local: Mutex<LocalState>,
}

/// State about containers that only this process knows.
#[derive(Default)]
struct LocalState {
    /// Created by this process and not launched yet.
    created: BTreeMap<AttemptRef, Arc<create::CreatedContainer>>,
    /// Signalled by this process.
    signalled: BTreeSet<AttemptRef>,
    /// Their shim was requested to kill the job.
    killed: BTreeSet<AttemptRef>,
    /// Names of the image containers in use.
    image_containers: HashSet<String>,
    /// When a registry has last served an image to a job, by the key of the pull.
    granted_images: BTreeMap<(JobId, String), Instant>,
}

impl DockerRuntime {
    /// Connects to the engine, negotiates the API version and reads the engine's information.
    ///
    /// # Errors
    /// [`RuntimeError::Unavailable`] or [`RuntimeError::TimedOut`] if it does not answer;
    /// [`RuntimeError::Io`] if the directory of the shims cannot be created.
    pub async fn connect(config: DockerConfig) -> Result<DockerRuntime, RuntimeError> {
        let engine = Engine::connect(&config.socket, config.timeouts).await?;
        let info = engine.info().await?;
        let shims = Shims::open(&config.shims)?;
        Ok(DockerRuntime {
            pulls: pull::PullGroup::new(config.pulls_max),
            private: private_images::PrivateImages::new(config.private_images.clone()),
            pulled: image_gc::PulledImages::new(config.pulled_images.clone()),
            image_inspections: image_inspections::ImageInspections::default(),
            warm: warm::WarmContainers::new(shims.clone(), engine.clone()),
            shims,
            start_limit: start_limit::StartLimit::new(config.timeouts.start),
            probe_deadline: probe_deadline::ProbeDeadline::new(config.timeouts),
            probe_lock: tokio::sync::Mutex::default(),
            accounts: accounts::AccountsCache::default(),
            checked_mount_points: checked_mount_points::CheckedMountPoints::default(),
            bridge: Mutex::default(),
            credentials: None,
            image_source: None,
            stats: stats::StatsReader::new(groups::Groups::new(&config, &info)),
            local: Mutex::default(),
            config,
            engine,
            info,
        })
    }

    /// Pulls images with the registry credentials of this provider.
    #[must_use]
    pub fn with_credentials(self, logins: Arc<dyn CredentialProvider>) -> DockerRuntime {
        DockerRuntime {
            credentials: Some(logins),
            ..self
        }
    }

    /// Pulls from this source the images that it serves.
    #[must_use]
    pub fn with_image_source(self, image_source: Option<Arc<dyn ImageSource>>) -> DockerRuntime {
        DockerRuntime {
            image_source,
            ..self
        }
    }

    /// What the engine reported when the agent connected.
    pub fn engine_info(&self) -> &EngineInfo {
        &self.info
    }

    /// The container's name: cluster, job, task and attempt.
    pub fn container_name(&self, attempt_dir: &AttemptDir) -> String {
        container::name(self.config.cluster, attempt_dir.attempt)
    }

    /// Current usage of the attempt, or the last known one.
    async fn read_usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        let sample = match self.stats.read(attempt_dir, None) {
            Ok(sample) => Ok(sample),
            Err(_) => {
                let pid = self.pid(attempt_dir).await?;
                self.stats.read(attempt_dir, pid)
            }
        };
        let status = self.launched(attempt_dir)?;
        self.stats
            .accumulate(attempt_dir.attempt, sample, status.as_ref())
    }

    fn local_state(&self) -> MutexGuard<'_, LocalState> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait::async_trait]
impl Runtime for DockerRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    async fn is_listening(&self) -> bool {
        let socket = self.config.socket.trim_start_matches("unix://");
        tokio::net::UnixStream::connect(socket).await.is_ok()
    }

    async fn mounting_process(&self) -> Option<u32> {
        let socket = self.config.socket.trim_start_matches("unix://");
        let engine = tokio::net::UnixStream::connect(socket).await.ok()?;
        engine.peer_cred().ok()?.pid()?.try_into().ok()
    }

    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(_) => Ok(()),
            None => self.create_attempt(assignment, attempt_dir).await,
        }
    }

    async fn resolve_image(
        &self,
        assignment: &Assignment,
    ) -> Result<Option<ImagePin>, RuntimeError> {
        self.find_pin(assignment).await.map(Some)
    }

    async fn lacks_stored_image(&self, assignment: &Assignment) -> Result<bool, RuntimeError> {
        Ok(self.stored_image(assignment).await?.is_none())
    }

    async fn pull_stored_image(
        &self,
        assignment: &Assignment,
        source: Arc<dyn ImageSource>,
    ) -> Result<(), RuntimeError> {
        self.pull_stored(assignment, &source).await
    }

    async fn export_container(
        &self,
        attempt_dir: &AttemptDir,
        archive: &mut (dyn std::io::Write + Send),
    ) -> Result<serde_json::Value, RuntimeError> {
        self.export(attempt_dir, archive).await
    }

    async fn export_files(
        &self,
        attempt_dir: &AttemptDir,
        archive: &mut (dyn std::io::Write + Send),
    ) -> Result<(), RuntimeError> {
        self.engine
            .export_files(&self.container_name(attempt_dir), archive)
            .await
    }

    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(_) => self.start_warm_task(attempt_dir).await,
            None => self.start_attempt(attempt_dir).await,
        }
    }

    async fn ports(&self, attempt_dir: &AttemptDir) -> Result<Vec<PortBinding>, RuntimeError> {
        Ok(self.must_find(attempt_dir).await?.ports)
    }

    async fn extra_files(&self, attempt_dir: &AttemptDir) -> Result<Vec<PathBuf>, RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(_) => self.warm_task_files(attempt_dir).await,
            None => self.extra_files_of(attempt_dir).await,
        }
    }

    async fn unlisted_bytes(&self, attempt_dir: &AttemptDir) -> Result<u64, RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(_) => Ok(0),
            None => self.unlisted_bytes_of(attempt_dir).await,
        }
    }

    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        if let Some(sandboxes) = self.warm.sandboxes_with(attempt_dir) {
            return sandboxes.cgroup(attempt_dir);
        }
        let id = self.container_id(attempt_dir).unwrap_or_default();
        find_cgroup(self.config.cluster, attempt_dir.attempt, &id)
    }

    fn shims(&self) -> Option<&Shims> {
        Some(&self.shims)
    }

    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(sandboxes) => sandboxes.wait(attempt_dir).await,
            None => self.wait_attempt(attempt_dir).await,
        }
    }

    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        // Also reads the status files of other attempts.
        self.warm.sandboxes.missing_output(attempt_dir)
    }

    async fn set_cpus(&self, attempt_dir: &AttemptDir, cpus: &CpuSet) -> Result<(), RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(sandboxes) => sandboxes.set_cpus(attempt_dir, cpus).await,
            None => {
                self.engine
                    .set_cpus(&self.container_name(attempt_dir), cpus)
                    .await
            }
        }
    }

    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(sandboxes) => sandboxes.signal(attempt_dir, signal).await,
            None => self.signal_attempt(attempt_dir, signal).await,
        }
    }

    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        if let Some(sandboxes) = self.warm.sandboxes_with(attempt_dir) {
            return sandboxes.inspect(attempt_dir).await;
        }
        Ok(self.state(attempt_dir).await?.map(|state| ContainerStatus {
            attempt: attempt_dir.attempt,
            fencing_token: attempt_dir.fencing_token,
            state,
        }))
    }

    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.list_statuses().await
    }

    async fn remove_stale(&self) -> Result<Vec<String>, RuntimeError> {
        self.remove_stale_containers().await
    }

    async fn prepare_containers(&self) {
        self.start_spare_containers().await
    }

    async fn public_images(&self) -> Result<Vec<(String, u64)>, RuntimeError> {
        self.list_public_images().await
    }

    async fn image_id(&self, name: &str) -> Option<String> {
        Some(self.engine.image(name).await.ok()??.id)
    }

    async fn gc_images(&self) -> Result<usize, RuntimeError> {
        let engine_dir = self.info.containerd_dir.as_deref();
        let engine_dir = engine_dir.unwrap_or(Path::new(&self.info.root_dir));
        let thresholds = self.config.image_gc;
        self.pulled
            .collect(&self.engine, engine_dir, thresholds)
            .await
    }

    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        match self.warm.sandboxes_with(attempt_dir) {
            Some(sandboxes) => sandboxes.usage(attempt_dir),
            None => self.read_usage(attempt_dir).await,
        }
    }

    fn can_prepare(&self, front: model::AttemptId) -> bool {
        self.warm.can_prepare(front)
    }

    async fn prepare(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        front: model::AttemptId,
    ) {
        self.prepare_warm_task(assignment, attempt_dir, front).await;
    }

    async fn discard(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        self.warm.discard_prepared(attempt_dir).await?;
        self.warm.sandboxes.discard(attempt_dir, None).await
    }

    async fn hand_over(&self, attempt_dir: &AttemptDir) -> bool {
        self.warm.hand_over(attempt_dir).await
    }

    async fn release(&self, attempt_dir: &AttemptDir) {
        self.release_warm_task(attempt_dir).await;
    }

    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        self.warm.on_removed(attempt_dir);
        self.warm.discard_prepared(attempt_dir).await?;
        match self.warm.sandboxes_with(attempt_dir) {
            Some(_) => self.remove_warm_task(attempt_dir).await,
            None => {
                self.remove_attempt(attempt_dir).await?;
                // It may have been prepared before a reboot.
                self.warm.sandboxes.discard(attempt_dir, None).await
            }
        }
    }

    async fn probe(&self) -> Result<(), RuntimeError> {
        if !self.is_listening().await {
            return Err(RuntimeError::Unavailable {
                call: "connect",
                reason: format!("nothing listens on {}; start Docker", self.config.socket),
            });
        }
        self.probe_engine().await
    }

    async fn probe_gpus(&self, ids: &[String]) -> Result<BTreeMap<String, String>, RuntimeError> {
        self.find_unusable_gpus(ids).await
    }
}

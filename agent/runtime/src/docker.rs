//! The Docker runtime: runs attempts as containers of a Docker engine, through its Unix socket.
//!
//! The engine is the source of truth: a container's name and labels identify its attempt, so
//! a restarted agent finds its containers again. State in memory (running pulls, containers not yet
//! started, last usage samples) is an optimization and may be lost. What a crash of the engine
//! loses is read from the report of the init ([`recovery`]).

mod accounts;
mod archive;
mod checked_mount_points;
mod config;
mod container;
mod engine;
mod exit_reason;
mod groups;
mod image;
mod image_accounts;
mod image_container;
mod image_gc;
mod init;
mod inspect;
mod lifecycle;
mod mount_points;
mod network;
mod ports;
mod private_images;
mod probe;
mod probe_deadline;
mod pull;
mod pull_error;
mod recovery;
mod responses;
mod stats;
mod writable_layer;

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use model::assignment::Assignment;
use model::attempt::{ExitStatus, StartInfo, Usage};
use model::node::RuntimeKind;
use model::port::PortBinding;
use model::store::BoxFuture;

use crate::usage::CgroupPaths;
use crate::{CredentialProvider, Runtime};
use engine::Engine;

pub use config::{DockerConfig, ImageGc, Timeouts};
pub use groups::find_cgroup;
pub use responses::EngineInfo;

/// Runs attempts with a Docker engine.
pub struct DockerRuntime {
    config: DockerConfig,
    engine: Engine,
    info: EngineInfo,
    pulls: pull::PullGroup,
    private: private_images::PrivateImages,
    pulled: image_gc::PulledImages,
    init: init::Init,
    probe_deadline: probe_deadline::ProbeDeadline,
    accounts: accounts::AccountsCache,
    checked_mount_points: checked_mount_points::CheckedMountPoints,
    /// Name of the bridge of the `godocker` network; empty until the network is first needed.
    bridge: Mutex<String>,
    credentials: Option<Arc<dyn CredentialProvider>>,
    stats: stats::StatsReader,
    local: Mutex<LocalState>,
}

/// State about containers that only this process knows, by container name.
#[derive(Default)]
struct LocalState {
    /// Created by this process and not started yet.
    created: HashSet<String>,
    /// Signalled by this process.
    signalled: HashSet<String>,
    /// Their init was requested to kill the job.
    killed: HashSet<String>,
    /// Image containers in use.
    image_containers: HashSet<String>,
    /// Ids of those that were seen running.
    running: HashMap<String, String>,
}

impl DockerRuntime {
    /// Connects to the engine, negotiates the API version and reads the engine's information.
    ///
    /// # Errors
    /// [`RuntimeError::Unavailable`] or [`RuntimeError::TimedOut`] if it does not answer.
    pub async fn connect(config: DockerConfig) -> Result<DockerRuntime, RuntimeError> {
        let engine = Engine::connect(&config.socket, config.timeouts).await?;
        let info = engine.info().await?;
        Ok(DockerRuntime {
            pulls: pull::PullGroup::new(config.pulls_max),
            private: private_images::PrivateImages::new(config.private_images.clone()),
            pulled: image_gc::PulledImages::new(config.pulled_images.clone()),
            init: init::Init::new(config.init.clone()),
            probe_deadline: probe_deadline::ProbeDeadline::new(config.timeouts),
            accounts: accounts::AccountsCache::default(),
            checked_mount_points: checked_mount_points::CheckedMountPoints::default(),
            bridge: Mutex::default(),
            credentials: None,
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
        self.stats.accumulate(attempt_dir.attempt, sample)
    }

    fn local_state(&self) -> MutexGuard<'_, LocalState> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Runtime for DockerRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn create<'a>(
        &'a self,
        assignment: &'a Assignment,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(self.prepare_container(assignment, attempt_dir))
    }

    fn start<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<StartInfo, RuntimeError>> {
        Box::pin(self.start_container(attempt_dir))
    }

    fn ports<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Vec<PortBinding>, RuntimeError>> {
        Box::pin(async move { Ok(self.must_find(attempt_dir).await?.ports) })
    }

    fn extra_files<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Vec<PathBuf>, RuntimeError>> {
        Box::pin(self.extra_files_of(attempt_dir))
    }

    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        let name = self.container_name(attempt_dir);
        let id = self.local_state().running.get(&name).cloned();
        let id = id.unwrap_or_default();
        find_cgroup(self.config.cluster, attempt_dir.attempt, &id)
    }

    fn wait<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<ExitStatus, RuntimeError>> {
        Box::pin(self.wait_container(attempt_dir))
    }

    fn missing_output<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<String>, RuntimeError>> {
        Box::pin(self.missing_output_of(attempt_dir))
    }

    fn signal<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
        signal: Signal,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(self.signal_container(attempt_dir, signal))
    }

    fn inspect<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<ContainerStatus>, RuntimeError>> {
        Box::pin(self.status(attempt_dir))
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ContainerStatus>, RuntimeError>> {
        Box::pin(self.list_statuses())
    }

    fn remove_stale(&self) -> BoxFuture<'_, Result<Vec<String>, RuntimeError>> {
        Box::pin(self.remove_stale_containers())
    }

    fn gc_images(&self) -> BoxFuture<'_, Result<usize, RuntimeError>> {
        let engine_dir = Path::new(&self.info.root_dir);
        let thresholds = self.config.image_gc;
        Box::pin(self.pulled.collect(&self.engine, engine_dir, thresholds))
    }

    fn usage<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Usage, RuntimeError>> {
        Box::pin(self.read_usage(attempt_dir))
    }

    fn remove<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(self.remove_container(attempt_dir))
    }

    fn remove_unstarted<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<bool, RuntimeError>> {
        Box::pin(self.remove_unstarted_container(attempt_dir))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.probe_engine())
    }
}

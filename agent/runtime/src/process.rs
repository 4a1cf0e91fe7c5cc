//! The process runtime: runs attempts in sandboxes on the host, without a container engine.
//!
//! Attempts see the host's files as an unprivileged user without capabilities. They have only a
//! loopback network, unless the job or the configuration asks for the host's. Needs root.

mod config;
mod mounts;
mod spec;
mod volume_views;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use shim::sandbox::{Namespaces, READ_ONLY};

use self::mounts::HostPaths;
use self::volume_views::VolumeViews;
use crate::sandbox::cgroup::Cgroup;
use crate::sandbox::{Kind, Sandboxes};
use crate::shim::{Shims, io_error};
use crate::usage::CgroupPaths;
use crate::{Runtime, blocking, script};

pub use config::ProcessConfig;
pub(crate) use mounts::GANG_DIR;

const HOSTS: &str = "/etc/hosts";

/// Runs attempts as processes of the host.
pub struct ProcessRuntime {
    config: ProcessConfig,
    sandboxes: Sandboxes,
    /// Those of the last attempt.
    paths: Mutex<Option<Arc<HostPaths>>>,
}

impl ProcessRuntime {
    /// Creates a runtime with this configuration.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if the directory of the shims cannot be created.
    pub fn new(config: ProcessConfig) -> Result<ProcessRuntime, RuntimeError> {
        let sandboxes = Sandboxes::new(Shims::open(&config.shims)?, config.scope());
        Ok(ProcessRuntime {
            config,
            sandboxes,
            paths: Mutex::default(),
        })
    }

    async fn host_paths(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<Arc<HostPaths>, RuntimeError> {
        let last = || self.paths.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(paths) = last().clone().filter(|paths| {
            assignment.array.is_some() && paths.are_valid_for(assignment, attempt_dir)
        }) {
            return Ok(paths);
        }
        let (config, dir) = (self.config.clone(), attempt_dir.clone());
        let (shims, owner) = (self.sandboxes.shims.clone(), assignment.owner.clone());
        let volumes = VolumeViews::of(assignment);
        let paths = blocking("create", move || {
            let commands = shims.user_dir(&owner);
            shims.create_mount_source(&commands, Some(&owner))?;
            HostPaths::resolve(&config, &dir, commands, volumes)
                .map_err(|error| io_error(&dir.work(), error))
        })
        .await?;
        Ok(last().insert(Arc::new(paths)).clone())
    }
}

/// The `/etc/hosts` in which an attempt finds its host name; `None` if it keeps that of the host.
fn hosts_file(
    assignment: &Assignment,
    attempt_dir: &AttemptDir,
    namespaces: &Namespaces,
) -> Option<String> {
    match namespaces {
        Namespaces::Host {
            host_network: false,
            ..
        } if Path::new(HOSTS).exists() => {
            Some(crate::environment::hosts_without_network(assignment))
        }
        Namespaces::Host { hostname, .. } if *hostname == attempt_dir.name() => {
            let of_host = std::fs::read_to_string(HOSTS).ok()?;
            Some(format!("{of_host}\n127.0.0.1 {hostname}\n"))
        }
        Namespaces::Host { .. } | Namespaces::Container => None,
    }
}

#[async_trait::async_trait]
impl Runtime for ProcessRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Process
    }

    fn lasting_fault(&self) -> Option<&str> {
        let fault = "the node changes to Docker once its processes have finished";
        self.config.only_finishes.then_some(fault)
    }

    async fn mounting_process(&self) -> Option<u32> {
        Some(std::process::id())
    }

    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        spec::check(assignment)?;
        self.sandboxes.remove_older(attempt_dir).await?;
        if self.sandboxes.inspect(attempt_dir).await?.is_some() {
            return Ok(());
        }
        let ids = assignment.runs_as(self.config.default_ids);
        script::write_files(attempt_dir, assignment, (ids.uid, ids.gid)).await?;
        let paths = self.host_paths(assignment, attempt_dir).await?;
        let kind = Kind {
            job: Some(attempt_dir.attempt.task.job),
            limits: assignment.spec.resources,
            pids_max: self.config.pids_max,
            parent: Cgroup(self.config.parent_cgroup()),
        };
        let place = self.sandboxes.place(assignment, attempt_dir, kind);
        let spec = spec::sandbox_spec(&self.config, assignment, attempt_dir, place, &paths);
        let mut spec = spec.map_err(|error| io_error(&attempt_dir.work(), error))?;
        if let Some(sandbox) = &spec.launch.launch.sandbox
            && let Some(hosts) = hosts_file(assignment, attempt_dir, &sandbox.namespaces)
        {
            let shim = self.sandboxes.shims.shim(attempt_dir);
            spec.launch.add_etc_file(&shim, "hosts", hosts, READ_ONLY);
        }
        self.sandboxes.create(attempt_dir, spec)
    }

    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        self.sandboxes.start(attempt_dir).await
    }

    async fn extra_files(&self, attempt_dir: &AttemptDir) -> Result<Vec<PathBuf>, RuntimeError> {
        // The directory on the host. The attempt's `/tmp` also has mounts, which hide files.
        Ok(vec![self.sandboxes.tmp_dir(attempt_dir)])
    }

    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        self.sandboxes.cgroup(attempt_dir)
    }

    fn shims(&self) -> Option<&Shims> {
        Some(self.sandboxes.shims())
    }

    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        self.sandboxes.wait(attempt_dir).await
    }

    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        self.sandboxes.missing_output(attempt_dir)
    }

    async fn set_cpus(&self, attempt_dir: &AttemptDir, cpus: &CpuSet) -> Result<(), RuntimeError> {
        self.sandboxes.set_cpus(attempt_dir, cpus).await
    }

    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        self.sandboxes.signal(attempt_dir, signal).await
    }

    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        self.sandboxes.inspect(attempt_dir).await
    }

    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.sandboxes.list().await
    }

    async fn remove_stale(&self) -> Result<Vec<String>, RuntimeError> {
        self.sandboxes
            .remove_stale(Some(Cgroup(self.config.parent_cgroup())))
            .await
    }

    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        self.sandboxes.usage(attempt_dir)
    }

    async fn discard(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let cgroup = Cgroup(self.config.cgroup_path(attempt_dir));
        self.sandboxes.discard(attempt_dir, Some(cgroup)).await
    }

    async fn release(&self, attempt_dir: &AttemptDir) {
        self.sandboxes.release(attempt_dir).await;
    }

    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        self.sandboxes.remove(attempt_dir).await
    }

    async fn probe(&self) -> Result<(), RuntimeError> {
        // Only the kernel is involved, and it does not fail on its own.
        Ok(())
    }
}

//! The lifecycle of a created attempt: start, status, wait, remove. Every step is idempotent.

use std::collections::BTreeSet;
use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::container::{ContainerState, ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, AttemptRef};
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;
use model::sessions::PortBinding;

use super::create::CreatedAttempt;
use super::{ContainerInfo, PluginRuntime, affinity};
use crate::docker::writable_layer;
use crate::shim::{ShimState, ShimStatus, Shims};
use crate::usage::CgroupPaths;
use crate::{Runtime, force};

/// Exit code of a container that SIGKILL has ended.
const KILLED: i32 = 137;

#[async_trait::async_trait]
impl Runtime for PluginRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Plugin
    }

    async fn resolve_image(
        &self,
        assignment: &Assignment,
    ) -> Result<Option<model::files::image_pin::ImagePin>, RuntimeError> {
        self.find_pin(&assignment.spec).await
    }

    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        self.create_attempt(assignment, attempt_dir).await
    }

    /// Starts a container and launches its shim, unless the attempt was launched before.
    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        let key = attempt_dir.attempt_ref();
        if let Some(status) = self.launched(key)? {
            return status.start_result(start_info(&status));
        }
        let created = self.local_state().created.get(&key).cloned();
        let created = created.ok_or(RuntimeError::NotFound)?;
        let name = &self.new_name(attempt_dir).name;
        let result = self.launch(name, &created, attempt_dir).await;
        if self.launched(key)?.is_some() {
            self.local_state().created.remove(&key);
        } else if let Err(error) = self.remove_container(name).await {
            // It is removed later, as a stale one.
            tracing::debug!(name, %error, "cannot remove the container of a failed start");
        }
        result
    }

    async fn ports(&self, attempt_dir: &AttemptDir) -> Result<Vec<PortBinding>, RuntimeError> {
        Ok(self.info(attempt_dir)?.ports)
    }

    async fn extra_files(&self, attempt_dir: &AttemptDir) -> Result<Vec<PathBuf>, RuntimeError> {
        let layer = self.pid(attempt_dir).and_then(writable_layer::find);
        Ok(layer.into_iter().collect())
    }

    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        let cgroup = CgroupPaths::named(&self.groups.path(attempt_dir.attempt)?).ok();
        cgroup.filter(|cgroup| cgroup.processes.is_dir())
    }

    fn shims(&self) -> Option<&Shims> {
        Some(&self.shims)
    }

    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        // For an attempt that an earlier agent has started.
        let cgroup = || CgroupPaths::of_pid(self.pid(attempt_dir)?).ok();
        self.stats.watch_oom(attempt_dir.attempt, cgroup);
        self.shims.shim(attempt_dir).wait().await?;
        let status = self.status(attempt_dir.attempt_ref()).await?;
        match status.map(|status| status.state) {
            Some(ContainerState::Exited { exit, .. }) => Ok(exit),
            Some(_) | None => Err(RuntimeError::NotFound),
        }
    }

    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        let status = self.shims.shim(attempt_dir).status()?;
        Ok(status.and_then(ShimStatus::missing_output))
    }

    async fn set_cpus(&self, attempt_dir: &AttemptDir, cpus: &CpuSet) -> Result<(), RuntimeError> {
        if let Some(created) = self.local_state().created.get(&attempt_dir.attempt_ref()) {
            created.cpus.send_replace(cpus.clone());
        }
        let (cgroup, cpus) = (self.cgroup(attempt_dir), cpus.clone());
        crate::blocking("update", move || {
            cgroup
                .iter()
                .flat_map(CgroupPaths::pids)
                .for_each(|pid| affinity::set(pid, &cpus));
            Ok(())
        })
        .await
    }

    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        self.shims.shim(attempt_dir).signal(signal).await
    }

    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        self.status(attempt_dir.attempt_ref()).await
    }

    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let mut statuses = Vec::new();
        for key in self.attempts()? {
            statuses.extend(self.status(key).await?);
        }
        Ok(statuses)
    }

    async fn remove_stale(&self) -> Result<Vec<String>, RuntimeError> {
        self.remove_stale_containers().await
    }

    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        let sample = self.stats.read(attempt_dir, None);
        let status = self.shims.shim(attempt_dir).status()?;
        self.stats
            .accumulate(attempt_dir.attempt, sample, status.as_ref())
    }

    /// Kills the attempt, and removes its container, cgroup and files.
    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let (key, shim) = (attempt_dir.attempt_ref(), self.shims.shim(attempt_dir));
        let status = shim.status()?;
        if status.as_ref().is_some_and(|it| it.state.is_alive()) {
            force::kill(key.attempt, self.cgroup(attempt_dir)).await;
        }
        if let Some(info) = status.as_ref().and_then(ContainerInfo::of) {
            self.remove_container(&info.start_info.container).await?;
        }
        let was_created = self.local_state().created.remove(&key).is_some();
        // Otherwise the cgroup may belong to an assignment with another fencing token.
        if status.is_some() || was_created {
            self.stats.remove(attempt_dir).await;
        }
        shim.remove()
    }

    async fn probe(&self) -> Result<(), RuntimeError> {
        self.probe_plugin().await
    }
}

impl PluginRuntime {
    async fn launch(
        &self,
        name: &str,
        created: &CreatedAttempt,
        attempt_dir: &AttemptDir,
    ) -> Result<StartInfo, RuntimeError> {
        let running = self.run_container(
            name,
            created.container.clone(),
            Some(created.owner.clone()),
            attempt_dir,
        );
        let running = running.await?;
        affinity::set(running.pid, &created.cpus.borrow());
        let cgroup = || CgroupPaths::of_pid(running.pid).ok();
        self.stats.watch_oom(attempt_dir.attempt, cgroup);
        let info = ContainerInfo {
            start_info: StartInfo {
                at: clock::now(),
                container: name.into(),
                ..created.start_info.clone()
            },
            ports: running.ports,
            pid: running.pid,
        };
        let mut spec = created.spec.clone();
        spec.metadata = serde_json::to_vec(&info).unwrap_or_default();
        let shim = self.shims.shim(attempt_dir);
        let status = shim.launch(running.connection, &spec, attempt_dir, None);
        status.await?.start_result(info.start_info)
    }

    /// The status of an attempt; `None` if it must be created, or was removed.
    pub(super) async fn status(
        &self,
        key: AttemptRef,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        let state = match self.shims.shim_of(key).wait_launched().await? {
            Some(status) => self.state_of(key, &status).await,
            None if self.local_state().created.contains_key(&key) => ContainerState::Created,
            None => return Ok(None),
        };
        Ok(Some(ContainerStatus {
            attempt: key.attempt,
            fencing_token: key.fencing_token,
            state,
        }))
    }

    /// Like [`ShimStatus::container_state`], but the death of a shim is a failure of the node only
    /// if the host has restarted. Any job can cause it, with its memory or with `prlimit`.
    async fn state_of(&self, key: AttemptRef, status: &ShimStatus) -> ContainerState {
        let mut state = status.container_state(start_info(status));
        if let ContainerState::Exited {
            exit,
            killed_by_engine,
            ..
        } = &mut state
            && status.state == ShimState::Crashed
            && status.is_of_current_boot
        {
            exit.oom_killed = self.stats.oom_killed(key.attempt).await;
            (exit.code, *killed_by_engine) = (Some(KILLED), false);
        }
        state
    }

    /// All attempts that were created or launched.
    pub(super) fn attempts(&self) -> Result<BTreeSet<AttemptRef>, RuntimeError> {
        let mut all = BTreeSet::from_iter(self.local_state().created.keys().copied());
        all.extend(self.shims.list()?);
        Ok(all)
    }

    /// The status of the attempt's shim; `None` if the attempt may still be launched.
    fn launched(&self, key: AttemptRef) -> Result<Option<ShimStatus>, RuntimeError> {
        self.shims.shim_of(key).launched()
    }
}

fn start_info(status: &ShimStatus) -> StartInfo {
    ContainerInfo::of(status).unwrap_or_default().start_info
}

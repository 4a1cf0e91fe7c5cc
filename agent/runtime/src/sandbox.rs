//! Runs attempts whose isolation `goshim` sets up: those of the `process` runtime, and tasks in
//! warm containers. Each has a shim, a cgroup and a directory for temporary files. Needs root.
//!
//! The shims outlive the agent. This side only sends requests and reads their status files, so a
//! restarted agent continues where the last one stopped. An attempt that was created but not
//! started exists only in memory, and is then created again.

pub(crate) mod cgroup;
mod created;
mod fork_server;
mod prepared;
mod removal;
mod slot;

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, ContainerStatus, Signal};
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use self::slot::Slots;
use crate::blocking;
use crate::shim::{Connection, LaunchSpec, STATUS, ShimState, ShimStatus, Shims, older_attempts};
use crate::usage::{CgroupPaths, UsageSamples};
use cgroup::Cgroup;
use created::Created;
pub(crate) use created::{Place, SandboxSpec};
use fork_server::ForkServer;
pub(crate) use prepared::Prepared;
pub(crate) use slot::Kind;

/// Timeout of calls that only use this host's kernel and disk.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Extension of the directory that is an attempt's `/tmp`.
const TMP: &str = "tmp";

/// The sandboxed attempts of a node.
pub(crate) struct Sandboxes {
    pub(crate) shims: Shims,
    server: ForkServer,
    /// The attempts that this process has created.
    created: Mutex<BTreeMap<AttemptRef, Arc<Created>>>,
    samples: UsageSamples,
    slots: Arc<Slots>,
}

/// What is stored about a sandboxed attempt in its status file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SandboxInfo {
    pub(crate) cgroup: Cgroup,
    /// Reported with the time of the start.
    #[serde(flatten)]
    pub(crate) start_info: StartInfo,
    /// The name of its slot, which has a record of its own.
    #[serde(skip)]
    slot: Option<String>,
    /// Another task may have that slot.
    #[serde(skip)]
    is_released: bool,
}

impl Sandboxes {
    /// `scope`: a systemd scope for the shims, if the cgroups of the attempts are below it.
    pub(crate) fn new(shims: Shims, scope: Option<String>) -> Sandboxes {
        Sandboxes {
            server: ForkServer::new(shims.clone(), scope),
            shims,
            created: Mutex::default(),
            samples: UsageSamples::default(),
            slots: Arc::default(),
        }
    }

    pub(crate) fn shims(&self) -> &Shims {
        &self.shims
    }

    /// The directory on the host that a sandbox mounts as `/tmp`.
    pub(crate) fn tmp_dir(&self, attempt_dir: &AttemptDir) -> PathBuf {
        match self.info(attempt_dir) {
            Some(SandboxInfo {
                slot: Some(slot),
                is_released: false,
                ..
            }) => self.shims.file(&slot, TMP),
            Some(_) | None => self.shims.shim(attempt_dir).path(TMP),
        }
    }

    /// The cgroup and start of a sandboxed attempt; `None` for any other.
    pub(crate) fn info(&self, attempt_dir: &AttemptDir) -> Option<SandboxInfo> {
        if let Some(created) = self.find(attempt_dir) {
            return Some(SandboxInfo {
                is_released: created.has_left_slot.load(Ordering::Relaxed),
                ..created.info.clone()
            });
        }
        let status = self.shims.shim(attempt_dir).launched().ok()??;
        Some(SandboxInfo {
            is_released: status.released_with.is_some(),
            slot: status.slot,
            ..serde_json::from_slice(&status.metadata).ok()?
        })
    }

    /// True for a sandboxed attempt.
    pub(crate) fn has(&self, attempt_dir: &AttemptDir) -> bool {
        self.find(attempt_dir).is_some() || self.info(attempt_dir).is_some()
    }

    /// True if an attempt runs in the container of this name, or if that is unknown.
    pub(crate) fn has_attempt_in(&self, container: &str) -> bool {
        let Ok(attempts) = self.attempts() else {
            return true;
        };
        let mut infos = attempts
            .into_iter()
            .filter_map(|it| self.info(&without_dir(it)));
        infos.any(|info| info.start_info.container == container)
    }

    /// Removes the attempt's predecessors with older fencing tokens.
    ///
    /// # Errors
    /// [`RuntimeError::InvalidRequest`] if there is one with a newer token.
    pub(crate) async fn remove_older(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let mut same = self.shims.launched_as(attempt_dir.attempt);
        same.extend(
            self.created()
                .keys()
                .filter(|key| key.attempt == attempt_dir.attempt),
        );
        for older in older_attempts(&same, attempt_dir)? {
            self.remove(&older).await?;
        }
        Ok(())
    }

    /// Creates an attempt that does not exist.
    pub(crate) fn create(
        &self,
        attempt_dir: &AttemptDir,
        spec: SandboxSpec,
    ) -> Result<(), RuntimeError> {
        self.created()
            .insert(attempt_dir.attempt_ref(), Created::new(spec)?);
        Ok(())
    }

    /// Starts the attempt, unless it is running or has run.
    pub(crate) async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        let status = with_timeout("start", self.launch(attempt_dir)).await?;
        status.start_result(start_info(&status))
    }

    async fn launch(&self, attempt_dir: &AttemptDir) -> Result<ShimStatus, RuntimeError> {
        let shim = self.shims.shim(attempt_dir);
        if let Some(status) = shim.wait_launched().await? {
            return Ok(status);
        }
        let created = self.find(attempt_dir).ok_or(RuntimeError::NotFound)?;
        let spec = &created.launch;
        let mut connection = match created.take_waiting() {
            Some(mut connection) => shim
                .give_turn(&mut connection, spec)
                .await?
                .then_some(connection),
            None => {
                self.send_launch(attempt_dir, &created, created.launch_spec())
                    .await?
            }
        };
        let (status, is_idle) = shim.wait_executed(connection.as_mut(), spec).await?;
        created.remember(&status);
        if created.info.slot.is_some() {
            *created.shim() = connection.map(|connection| (connection, is_idle));
        }
        Ok(status)
    }

    /// Returns the connection to the shim of the attempt, if that has got the message.
    async fn send_launch(
        &self,
        attempt_dir: &AttemptDir,
        created: &Arc<Created>,
        mut launch: LaunchSpec,
    ) -> Result<Option<Connection>, RuntimeError> {
        let mut connection = match created.take_kept_shim() {
            Some(kept) => {
                launch.omit_shared_filters();
                kept
            }
            // First, because the server's scope contains the cgroup.
            None => self.server.fork().await?,
        };
        let container = created.container.as_deref().map(OwnedFd::try_clone);
        let container = container
            .transpose()
            .map_err(|error| unavailable("start", &error))?;
        let shared = created.clone();
        let prepare = move || {
            shared
                .prepare()
                .map_err(|error| unavailable("start", &error))
        };
        let shim = self.shims.shim(attempt_dir);
        let is_sent = shim
            .send_launch(prepare, &mut connection, launch, attempt_dir, container)
            .await?;
        Ok(is_sent.then_some(connection))
    }

    /// See [`crate::Runtime::set_cpus`].
    pub(crate) async fn set_cpus(
        &self,
        attempt_dir: &AttemptDir,
        cpus: &CpuSet,
    ) -> Result<(), RuntimeError> {
        if let Some(created) = self.find(attempt_dir)
            && self
                .status(attempt_dir)?
                .is_none_or(|status| !status.is_launched())
        {
            created.cpus.send_replace(cpus.clone());
            return Ok(());
        }
        let info = self.info(attempt_dir).ok_or(RuntimeError::NotFound)?;
        let (created, cpus) = (self.find(attempt_dir), cpus.clone());
        blocking("update", move || {
            let result = match created {
                Some(created) => created.set_cpus(&cpus),
                None if info.is_released => Ok(()),
                None => info.cgroup.set_cpus(&cpus),
            };
            result.map_err(|error| unavailable("update", &error))
        })
        .await
    }

    /// Waits for the attempt to exit. Cancel safe.
    pub(crate) async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        if self.exited(attempt_dir).is_none() {
            self.shims.shim(attempt_dir).wait().await?;
        }
        match self.inspect(attempt_dir).await?.map(|status| status.state) {
            Some(ContainerState::Exited { exit, .. }) => Ok(exit),
            Some(_) => Err(unavailable("wait", &"the attempt was never started")),
            None => Err(RuntimeError::NotFound),
        }
    }

    /// The status of the attempt; `None` if it must be created.
    pub(crate) async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        let state = match self.wait_launched(attempt_dir).await? {
            Some(status) => {
                if status.state == ShimState::Crashed {
                    // The kernel is killing the job, and may not have finished.
                    self.force_kill(attempt_dir).await?;
                }
                status.container_state(start_info(&status))
            }
            None if self.find(attempt_dir).is_some() => ContainerState::Created,
            None => return Ok(None),
        };
        Ok(Some(ContainerStatus {
            attempt: attempt_dir.attempt,
            fencing_token: attempt_dir.fencing_token,
            state,
        }))
    }

    pub(crate) async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let mut all = Vec::new();
        for attempt_dir in self.attempts()?.into_iter().map(without_dir) {
            all.extend(self.inspect(&attempt_dir).await?);
        }
        Ok(all)
    }

    pub(crate) async fn signal(
        &self,
        attempt_dir: &AttemptDir,
        signal: Signal,
    ) -> Result<(), RuntimeError> {
        match self.shims.shim(attempt_dir).signal(signal).await {
            Err(_) if signal == Signal::Kill => self.force_kill(attempt_dir).await,
            result => result,
        }
    }

    pub(crate) fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        let status = self.status(attempt_dir)?;
        Ok(status.and_then(ShimStatus::missing_output))
    }

    /// `None` while another task may have it. After its release, an earlier result acts on nothing.
    pub(crate) fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        if let Some(created) = self.find(attempt_dir) {
            return created.cgroup();
        }
        let info = self.info(attempt_dir).filter(|info| !info.is_released)?;
        info.cgroup.paths().ok()
    }

    /// The usage of the attempt, or the last known one if its cgroup does not exist. After its
    /// exit, it includes the CPU time of the shim, which is outside of the cgroup.
    pub(crate) fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        if !self.has(attempt_dir) {
            return Err(RuntimeError::NotFound);
        }
        if let Some(Ok(sample)) = self.cgroup(attempt_dir).map(|cgroup| cgroup.read()) {
            self.samples.add(attempt_dir.attempt, sample);
        }
        self.sampled_usage(attempt_dir)
    }

    fn sampled_usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        let status = self.status(attempt_dir)?;
        if let Some(usage) = status.as_ref().and_then(|status| status.released_with) {
            return Ok(usage);
        }
        let mut usage = self.samples.total(attempt_dir.attempt, status.as_ref());
        if let Some(ShimState::Exited(exit)) = status.as_ref().map(|status| &status.state) {
            usage.cpu_micros = usage.cpu_micros.saturating_add(exit.shim_cpu_micros);
        }
        Ok(usage)
    }

    /// Kills the job without its shim. Also kills a shim that is stuck in the start.
    async fn force_kill(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let (Some(info), Some(paths)) = (self.info(attempt_dir), self.cgroup(attempt_dir)) else {
            return Ok(());
        };
        let (shims, shim) = (self.shims.clone(), self.shims.shim(attempt_dir));
        blocking("kill", move || {
            let Ok(_held) = paths.hold() else {
                return Ok(());
            };
            if shim
                .status()?
                .is_some_and(|it| it.state == ShimState::Starting)
            {
                let name = info.slot.as_deref().unwrap_or(shim.name());
                fork_server::kill_shim(&shims.attempts_dir(), &shims.file(name, STATUS))?;
            }
            info.cgroup
                .kill()
                .map_err(|error| unavailable("kill", &error))
        })
        .await
    }

    /// All attempts that were created or launched, also by other runtimes.
    fn attempts(&self) -> Result<BTreeSet<AttemptRef>, RuntimeError> {
        let mut all = BTreeSet::from_iter(self.shims.list()?);
        all.extend(self.created().keys());
        Ok(all)
    }

    async fn wait_launched(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ShimStatus>, RuntimeError> {
        if let Some(status) = self.exited(attempt_dir) {
            return Ok(Some(status));
        }
        // Found first, so that the status of a step is never remembered for the next one.
        let created = self.find(attempt_dir);
        let status = self.shims.shim(attempt_dir).wait_launched().await?;
        if let Some((created, status)) = created.zip(status.as_ref()) {
            created.remember(status);
        }
        Ok(status)
    }

    fn status(&self, attempt_dir: &AttemptDir) -> Result<Option<ShimStatus>, RuntimeError> {
        match self.exited(attempt_dir) {
            None => self.shims.shim(attempt_dir).status(),
            exited => Ok(exited),
        }
    }

    fn exited(&self, attempt_dir: &AttemptDir) -> Option<ShimStatus> {
        self.find(attempt_dir)?.exited.get().cloned()
    }

    fn find(&self, attempt_dir: &AttemptDir) -> Option<Arc<Created>> {
        self.created().get(&attempt_dir.attempt_ref()).cloned()
    }

    fn created(&self) -> MutexGuard<'_, BTreeMap<AttemptRef, Arc<Created>>> {
        self.created.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Only a start needs the job directory.
fn without_dir(attempt_ref: AttemptRef) -> AttemptDir {
    AttemptDir {
        attempt: attempt_ref.attempt,
        fencing_token: attempt_ref.fencing_token,
        dir: PathBuf::new(),
    }
}

fn start_info(status: &ShimStatus) -> StartInfo {
    let info = serde_json::from_slice::<SandboxInfo>(&status.metadata);
    info.map(|info| info.start_info).unwrap_or_default()
}

async fn with_timeout<T>(
    call: &'static str,
    work: impl Future<Output = Result<T, RuntimeError>>,
) -> Result<T, RuntimeError> {
    let seconds = CALL_TIMEOUT.as_secs();
    let result = timeout(CALL_TIMEOUT, work).await;
    result.unwrap_or(Err(RuntimeError::TimedOut { call, seconds }))
}

pub(crate) fn unavailable(call: &'static str, reason: &dyn std::fmt::Display) -> RuntimeError {
    RuntimeError::Unavailable {
        call,
        reason: reason.to_string(),
    }
}

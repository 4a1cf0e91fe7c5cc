//! The plugin runtime: runs attempts in containers that a program provides (`exec:PATH`).
//!
//! The program only starts, lists and removes containers. The state of an attempt comes from its
//! shim and its usage from its cgroup, so a running attempt needs no plugin. An attempt that was
//! created but not started exists only in memory, and is then created again.

mod affinity;
mod container;
mod create;
mod lifecycle;
mod process;
mod program;
mod protocol;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::{RuntimeError, first_line};
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::StartInfo;
use model::sessions::PortBinding;
use model::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::Runtime;
use crate::docker::groups::Groups;
use crate::docker::stats::StatsReader;
use crate::shim::{ShimStatus, Shims};
use program::Program;
use protocol::{Hello, Request};

/// Timeout of `hello`, after which the plugin is killed.
const HELLO_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of other requests, except for pulls.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent requests, except for pulls.
const CALLS_MAX: usize = 8;
/// Maximum number of concurrent pulls.
const PULLS_MAX: usize = 8;

/// The program of a plugin, and the settings of this node's containers.
#[derive(Clone, Debug)]
pub struct PluginConfig {
    /// Absolute path of the program.
    pub program: PathBuf,
    /// The cluster; the first eight digits of its id are part of every container's name.
    pub cluster: ClusterId,
    /// This node.
    pub node: NodeId,
    /// User and group id of jobs whose owner has no Unix account.
    pub default_ids: (u32, u32),
    /// Directory of the shims, see [`Shims`].
    pub shims: PathBuf,
    /// Refuses an image that is named by a tag, if the program reports no digest of it.
    pub requires_digests: bool,
}

/// Runs attempts with a plugin.
pub struct PluginRuntime {
    config: PluginConfig,
    program: Program,
    calls: Semaphore,
    pulls: Semaphore,
    shims: Shims,
    groups: Groups,
    stats: StatsReader,
    local: Mutex<LocalState>,
}

/// What only this process knows.
#[derive(Default)]
struct LocalState {
    /// Created by this process and not launched yet.
    created: BTreeMap<AttemptRef, Arc<create::CreatedAttempt>>,
    /// Names of the containers that are being started, and may have no status file yet.
    starting: BTreeSet<String>,
    /// The number in the name of the last container.
    last_number: u64,
}

/// What the status file of an attempt stores about its container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct ContainerInfo {
    /// Has the container's name.
    start_info: StartInfo,
    ports: Vec<PortBinding>,
    /// The process id of the shim on the host.
    pid: u32,
}

impl ContainerInfo {
    /// `None` for an attempt of another runtime, and if a power failure has lost it.
    fn of(status: &ShimStatus) -> Option<ContainerInfo> {
        serde_json::from_slice(&status.metadata).ok()
    }
}

/// Numbers of launched attempts, by their runtime.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LaunchedAttempts {
    /// Those in containers of a plugin.
    pub plugin: usize,
    /// Those of any other runtime.
    pub other: usize,
}

impl LaunchedAttempts {
    /// Counts the attempts in this directory of shims. Blocking.
    ///
    /// # Errors
    /// [`RuntimeError::Io`].
    pub fn count(shims: &Path) -> Result<LaunchedAttempts, RuntimeError> {
        let (shims, mut count) = (Shims::open(shims)?, LaunchedAttempts::default());
        for attempt_ref in shims.list()? {
            let status = shims.shim_of(attempt_ref).status()?;
            match status.filter(|status| !status.metadata.is_empty()) {
                Some(status) if ContainerInfo::of(&status).is_some() => count.plugin += 1,
                Some(_) => count.other += 1,
                None => {}
            }
        }
        Ok(count)
    }
}

impl PluginRuntime {
    /// Creates the runtime. The program is started when it is first needed.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if the directory of the shims cannot be created.
    pub fn new(config: PluginConfig) -> Result<PluginRuntime, RuntimeError> {
        let groups = Groups::of_host(config.cluster);
        Ok(PluginRuntime {
            program: Program::new(config.program.clone(), HELLO_TIMEOUT),
            calls: Semaphore::new(CALLS_MAX),
            pulls: Semaphore::new(PULLS_MAX),
            shims: Shims::open(&config.shims)?,
            stats: StatsReader::new(groups.clone()),
            groups,
            local: Mutex::default(),
            config,
        })
    }

    /// Name and version of the engine, as the plugin reports them.
    ///
    /// # Errors
    /// [`RuntimeError::Unavailable`] or [`RuntimeError::TimedOut`] if it does not work.
    pub async fn engine(&self) -> Result<String, RuntimeError> {
        Ok(first_line(&self.call(&Hello::CURRENT).await?.engine))
    }

    async fn call<R: Request>(&self, request: &R) -> Result<R::Result, RuntimeError> {
        let _permit = self.calls.acquire().await;
        self.program.call(request, CALL_TIMEOUT).await
    }

    /// The container of a launched attempt.
    fn info(&self, attempt_dir: &AttemptDir) -> Result<ContainerInfo, RuntimeError> {
        let status = self.shims.shim(attempt_dir).status()?;
        (status.as_ref().and_then(ContainerInfo::of)).ok_or(RuntimeError::NotFound)
    }

    /// The process id of a running attempt's shim.
    fn pid(&self, attempt_dir: &AttemptDir) -> Option<u32> {
        let pid = self.info(attempt_dir).ok()?.pid;
        // After the exit, the id may belong to another process.
        let pids = self.cgroup(attempt_dir)?.pids();
        pids.contains(&pid).then_some(pid)
    }

    fn local_state(&self) -> MutexGuard<'_, LocalState> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

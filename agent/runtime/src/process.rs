//! The process runtime: runs attempts with Linux namespaces and cgroups, without a container
//! engine.
//!
//! Each attempt has its own shim process ([`crate::shim`]) that outlives the agent. This side only
//! sends commands and reads records, so a restarted agent continues where the last one stopped.
//! Attempts see the host's files as an unprivileged user without capabilities. They have only a
//! loopback network, unless the job or the configuration asks for the host's. Needs root.

pub(crate) mod cgroup;
mod cleanup;
mod config;
mod launch;
pub(crate) mod records;
mod spec;
mod state;

use std::io;
use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::{ContainerState, ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use model::assignment::Assignment;
use model::attempt::{ExitStatus, StartInfo, Usage};
use model::node::RuntimeKind;
use model::store::BoxFuture;

use crate::Runtime;
use crate::blocking::blocking;
use crate::usage::{CgroupPaths, UsageSamples};
use cgroup::Group;
use records::{ShimState, StateDir};
use state::{
    LOCAL_TIMEOUT_SECONDS, POLL_INTERVAL, disk_error, engine_error, load_spec, open_liveness,
    read_spec, shim_state, wait_closed, wait_started, with_timeout,
};

pub use config::ProcessConfig;

/// Timeout for a shim to start the program.
const START_TIMEOUT_SECONDS: u64 = 30;

/// Runs attempts as processes of the host.
pub struct ProcessRuntime {
    config: ProcessConfig,
    samples: UsageSamples,
}

impl ProcessRuntime {
    /// Creates a runtime with this configuration.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if the parent of the state directories cannot be created.
    pub fn new(config: ProcessConfig) -> Result<ProcessRuntime, RuntimeError> {
        std::fs::create_dir_all(&config.state).map_err(|error| disk_error(&config.state, error))?;
        Ok(ProcessRuntime {
            config,
            samples: UsageSamples::default(),
        })
    }

    fn state(&self, attempt_dir: &AttemptDir) -> StateDir {
        StateDir(self.config.state.join(format!(
            "{}-{}",
            attempt_dir.name(),
            attempt_dir.fencing_token
        )))
    }

    async fn start_attempt(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        let state = self.state(attempt_dir);
        loop {
            match shim_state(&state).await?.ok_or(RuntimeError::NotFound)? {
                ShimState::Created => launch::launch(&self.config, attempt_dir, &state).await?,
                ShimState::Starting => tokio::time::sleep(POLL_INTERVAL).await,
                ShimState::StartFailed(error_record) => {
                    return Err(RuntimeError::StartFailed {
                        reason: error_record.reason,
                        code: error_record.code,
                    });
                }
                ShimState::Running(record) => return Ok(record.started),
                ShimState::Exited(record, _) | ShimState::Crashed(record) => {
                    return Ok(record.map(|record| record.started).unwrap_or_default());
                }
            }
        }
    }

    async fn wait_exit(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        let state = self.state(attempt_dir);
        loop {
            // Opened before reading the state, so that the shim's exit is not missed.
            let liveness = open_liveness(&state)?;
            match shim_state(&state).await?.ok_or(RuntimeError::NotFound)? {
                ShimState::Created | ShimState::StartFailed(_) => {
                    return Err(engine_error("wait", &"the attempt was never started"));
                }
                ShimState::Exited(_, record) => return Ok(record.exit),
                ShimState::Crashed(_) => {
                    let record = cleanup::reap_crashed(&state).await?;
                    return Ok(record.exit);
                }
                ShimState::Starting | ShimState::Running(_) => wait_closed(liveness).await?,
            }
        }
    }

    async fn inspect_state(
        &self,
        state: &StateDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        let Some(shim) = wait_started(state).await? else {
            return Ok(None);
        };
        let Some(process_spec) = load_spec(state).await? else {
            return Ok(None);
        };
        let started = |record: Option<records::StartRecord>| {
            record.map(|record| record.started).unwrap_or_default()
        };
        let container_state = match shim {
            // A program that cannot be executed counts as created: starting it returns the error.
            ShimState::Created | ShimState::Starting | ShimState::StartFailed(_) => {
                ContainerState::Created
            }
            ShimState::Running(record) => ContainerState::Running(record.started),
            ShimState::Exited(record, end) => ContainerState::Exited {
                start_info: started(record),
                exit: end.exit,
                killed_by_engine: end.killed_by_engine,
            },
            ShimState::Crashed(record) => {
                let end = cleanup::reap_crashed(state).await?;
                let started = started(record);
                ContainerState::Exited {
                    start_info: started,
                    exit: end.exit,
                    killed_by_engine: end.killed_by_engine,
                }
            }
        };
        Ok(Some(ContainerStatus {
            attempt: process_spec.attempt,
            fencing_token: process_spec.fencing_token,
            state: container_state,
        }))
    }

    async fn list_all(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let path = self.config.state.clone();
        let dirs = blocking("list", move || {
            let entries = std::fs::read_dir(&path).map_err(|error| disk_error(&path, error))?;
            let dirs = entries.map(|entry| entry.map(|entry| StateDir(entry.path())));
            dirs.collect::<io::Result<Vec<_>>>()
                .map_err(|error| disk_error(&path, error))
        });
        let mut all = Vec::new();
        for state in dirs.await? {
            all.extend(self.inspect_state(&state).await?);
        }
        Ok(all)
    }

    async fn read_usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        let state = self.state(attempt_dir);
        let sample = match shim_state(&state).await?.ok_or(RuntimeError::NotFound)? {
            ShimState::Created | ShimState::StartFailed(_) => return Ok(Usage::default()),
            ShimState::Exited(_, record) => record.used,
            ShimState::Starting | ShimState::Running(_) | ShimState::Crashed(_) => {
                blocking("usage", move || {
                    let process_spec = read_spec(&state)?.ok_or(RuntimeError::NotFound)?;
                    let paths = Group::open(&process_spec.cgroup).paths();
                    let usage = paths.and_then(|paths| paths.read());
                    usage.map_err(|error| engine_error("usage", &error))
                })
                .await?
            }
        };
        Ok(self.samples.add(attempt_dir.attempt, sample))
    }
}

impl Runtime for ProcessRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Process
    }

    fn create<'a>(
        &'a self,
        assignment: &'a Assignment,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(with_timeout("create", LOCAL_TIMEOUT_SECONDS, async {
            spec::check(assignment)?;
            cleanup::remove_stale(&self.config.state, attempt_dir).await?;
            spec::write_spec(
                &self.config,
                &self.state(attempt_dir),
                assignment,
                attempt_dir,
            )
            .await
        }))
    }

    fn start<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<StartInfo, RuntimeError>> {
        Box::pin(with_timeout(
            "start",
            START_TIMEOUT_SECONDS,
            self.start_attempt(attempt_dir),
        ))
    }

    fn extra_files<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Vec<PathBuf>, RuntimeError>> {
        // The directory on the host. The attempt's `/tmp` also has mounts, which hide files.
        let tmp = self.state(attempt_dir).tmp();
        Box::pin(async { Ok(vec![tmp]) })
    }

    fn wait<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<ExitStatus, RuntimeError>> {
        Box::pin(self.wait_exit(attempt_dir))
    }

    fn cgroup(&self, attempt_dir: &AttemptDir) -> Option<CgroupPaths> {
        CgroupPaths::named(&self.config.cgroup_path(attempt_dir)).ok()
    }

    fn missing_output<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<String>, RuntimeError>> {
        // The shim copies the output, and has copied everything when it exits.
        Box::pin(async move {
            Ok(match shim_state(&self.state(attempt_dir)).await? {
                Some(ShimState::Exited(_, record)) => record.output_lost,
                Some(_) | None => None,
            })
        })
    }

    fn signal<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
        signal: Signal,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(with_timeout(
            "signal",
            LOCAL_TIMEOUT_SECONDS,
            cleanup::signal(self.state(attempt_dir), signal),
        ))
    }

    fn inspect<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Option<ContainerStatus>, RuntimeError>> {
        Box::pin(with_timeout("inspect", LOCAL_TIMEOUT_SECONDS, async {
            self.inspect_state(&self.state(attempt_dir)).await
        }))
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ContainerStatus>, RuntimeError>> {
        Box::pin(with_timeout("list", LOCAL_TIMEOUT_SECONDS, self.list_all()))
    }

    fn remove_stale(&self) -> BoxFuture<'_, Result<Vec<String>, RuntimeError>> {
        let state_dir = self.config.state.clone();
        Box::pin(blocking("list", move || cleanup::kill_orphaned(&state_dir)))
    }

    fn usage<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<Usage, RuntimeError>> {
        Box::pin(with_timeout(
            "usage",
            LOCAL_TIMEOUT_SECONDS,
            self.read_usage(attempt_dir),
        ))
    }

    fn remove<'a>(
        &'a self,
        attempt_dir: &'a AttemptDir,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        self.samples.remove(attempt_dir.attempt);
        Box::pin(with_timeout(
            "remove",
            LOCAL_TIMEOUT_SECONDS,
            cleanup::remove(self.state(attempt_dir)),
        ))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), RuntimeError>> {
        // Only the kernel is involved, and it does not fail on its own.
        Box::pin(async { Ok(()) })
    }
}

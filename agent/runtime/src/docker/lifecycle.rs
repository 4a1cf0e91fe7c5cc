//! The lifecycle of a created container: start, signal, wait, remove.
//!
//! Every step is idempotent and may be interrupted. The engine may start a container any number of
//! times, because its shim runs the program only when it is launched, which happens once.

use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::container::{ContainerState, Signal};
use agent_core::runtime_error::RuntimeError;
use model::jobs::attempt::{ExitStatus, StartInfo};
use tokio::time::{Instant, sleep};

use super::engine::ApiError;
use super::inspect::ContainerPhase;
use super::start_limit::Call;
use super::{DockerRuntime, exit_reason, status};
use crate::shim::container::{LaunchListener, is_shim_covered};
use crate::shim::{Connection, MOUNT_POINT, Shim};
use crate::{Runtime, force};

/// Pause before a failed request is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Poll interval while a container is changing its state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval at which a container is inspected while its shim has not connected.
const SHIM_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long the engine may take to notice that a shim has exited, before its container is removed
/// by force. For that the engine runs the OCI runtime once more.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

impl DockerRuntime {
    /// Starts the container and launches its shim, unless it was launched before.
    pub(super) async fn start_attempt(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<StartInfo, RuntimeError> {
        if let Some(status) = self.launched(attempt_dir)? {
            return status.start_result(status::start_info(&status));
        }
        let created = self.created(attempt_dir).ok_or(RuntimeError::NotFound)?;
        let (shim, id) = (self.shims.shim(attempt_dir), &created.start_info.container);
        let listener = shim.listen_for_container()?;
        self.stats.start(attempt_dir.attempt, id).await;
        let started = self.start_container(id, &created.user).await;
        if let Err(RuntimeError::NotFound) = started {
            self.local_state()
                .created
                .remove(&attempt_dir.attempt_ref());
        }
        started?;
        let connection = self.accept_shim(listener, id, &shim).await?;
        let start_info = StartInfo {
            at: clock::now(),
            ..created.start_info.clone()
        };
        let mut spec = created.spec.clone();
        spec.metadata = status::metadata(&start_info);
        let status = shim.launch(connection, &spec, attempt_dir, None).await?;
        let start_info = status.start_result(start_info)?;
        self.local_state()
            .created
            .remove(&attempt_dir.attempt_ref());
        Ok(start_info)
    }

    /// Waits until the shim of a started container connects. Fails early if PID 1 is another
    /// program, which would run without a time limit and without being charged.
    async fn accept_shim(
        &self,
        listener: LaunchListener,
        id: &str,
        shim: &Shim,
    ) -> Result<Connection, RuntimeError> {
        let replaced = async {
            sleep(SHIM_CHECK_INTERVAL).await;
            while self.is_shim_replaced(id, shim).await != Some(true) {
                sleep(SHIM_CHECK_INTERVAL).await;
            }
        };
        let connection = tokio::select! {
            biased;
            accepted = listener.accept() => accepted?,
            () = Box::pin(replaced) => return Err(shim_replaced()),
        };
        let pid = connection.0.peer_cred().ok().and_then(|peer| peer.pid());
        match pid.is_some_and(|pid| is_shim_covered(pid.cast_unsigned(), &shim.container_dir())) {
            true => Err(shim_replaced()),
            false => Ok(connection),
        }
    }

    /// True if PID 1 of a container that was not launched is or was not the shim; `None` if the
    /// engine does not know.
    async fn is_shim_replaced(&self, id: &str, shim: &Shim) -> Option<bool> {
        let info = self.inspect_container(id).await.ok()??;
        Some(match info.phase {
            ContainerPhase::Running { pid } => is_shim_covered(pid, &shim.container_dir()),
            // A shim waits until it is launched, or killed by a restart of the engine.
            ContainerPhase::Exited { exit, .. } if matches!(exit.code?, 137 | 255) => {
                let engine_start = exit_reason::daemon_start_time(&self.config.socket).await;
                engine_start.ok()?? < info.started_at
            }
            ContainerPhase::Exited { .. } => true,
            ContainerPhase::Created => false,
        })
    }

    /// Starts a container of this user within the start limit. Succeeds if it is running.
    pub(super) async fn start_container(&self, id: &str, user: &str) -> Result<(), RuntimeError> {
        let start = self.engine.start(id);
        match self.start_limit.run(user, Call::Start, start).await? {
            Ok(()) => {
                self.isolate_bridge();
                Ok(())
            }
            Err(ApiError::Status {
                status: 404,
                reason,
            }) if reason.contains("No such container") => Err(RuntimeError::NotFound),
            Err(ApiError::Status { status, reason }) => {
                // If the shim runs in the container of the probe, the image has made it fail.
                if reason.contains(MOUNT_POINT) && Box::pin(self.probe_engine()).await.is_ok() {
                    return Err(shim_replaced());
                }
                Err(exit_reason::classify_start_error(status, reason))
            }
            Err(ApiError::Transport(error)) => Err(error),
        }
    }

    /// Waits for the attempt to exit.
    pub(super) async fn wait_attempt(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<ExitStatus, RuntimeError> {
        let mut failing_since = None;
        loop {
            let cgroup = || self.cgroup(attempt_dir);
            self.stats.watch_oom(attempt_dir.attempt, cgroup);
            self.shims.shim(attempt_dir).wait().await?;
            match self.state(attempt_dir).await {
                Ok(Some(ContainerState::Exited { exit, .. })) => return Ok(exit),
                Ok(Some(ContainerState::Created | ContainerState::Running(_))) => {
                    sleep(POLL_INTERVAL).await;
                }
                Ok(None) => return Err(RuntimeError::NotFound),
                Err(error @ (RuntimeError::Unavailable { .. } | RuntimeError::TimedOut { .. })) => {
                    let since = failing_since.get_or_insert_with(Instant::now);
                    if since.elapsed() >= self.config.timeouts.unavailable {
                        return Err(error);
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a signal. Succeeds without effect if the attempt is not running.
    pub(super) async fn signal_attempt(
        &self,
        attempt_dir: &AttemptDir,
        signal: Signal,
    ) -> Result<(), RuntimeError> {
        let status = self.launched(attempt_dir)?;
        let Some(status) = status.filter(|status| status.state.is_alive()) else {
            return Ok(());
        };
        let key = attempt_dir.attempt_ref();
        if matches!(signal, Signal::Term | Signal::Kill) {
            self.local_state().signalled.insert(key);
        }
        // The first time, the shim kills the job and stays alive to copy its output.
        if signal == Signal::Kill && !self.local_state().killed.insert(key) {
            let id = status::start_info(&status).container;
            match self.engine.kill(&id, signal.as_str()).await {
                Ok(()) => return Ok(()),
                // It has exited since, or a crash of the engine has lost its start.
                Err(ApiError::Status {
                    status: 404 | 409, ..
                }) => {}
                Err(error) => return Err(error.into_runtime_error("kill")),
            }
        }
        self.shims.shim(attempt_dir).signal(signal).await
    }

    /// Removes the container and everything stored about it.
    pub(super) async fn remove_attempt(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let id = match self.container_id(attempt_dir) {
            Some(id) => Some(id),
            None => match self.find(attempt_dir).await? {
                Some(info) if info.is_at_most(attempt_dir.fencing_token) => Some(info.id),
                // The name and the cgroup belong to a newer assignment or another cluster.
                Some(_) => return self.remove_files(attempt_dir),
                None => None,
            },
        };
        if let Some(id) = id {
            match self.launched(attempt_dir)? {
                Some(status) if !status.state.is_alive() => {
                    // The removal fails too if the engine does not answer.
                    let _ = self.engine.wait(&id, EXIT_TIMEOUT).await;
                }
                // With cgroup v1, frozen processes cannot be killed.
                Some(_) | None => self.set_frozen(attempt_dir, false).await?,
            }
            self.remove_container(&id).await?;
        }
        // An engine that has crashed during a start does not know the processes of that start.
        force::kill(attempt_dir.attempt, self.cgroup(attempt_dir)).await;
        self.stats.remove(attempt_dir).await;
        self.remove_files(attempt_dir)
    }

    /// Removes the files of the attempt's shim, and its state in memory.
    fn remove_files(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let (mut local_state, key) = (self.local_state(), attempt_dir.attempt_ref());
        local_state.created.remove(&key);
        local_state.signalled.remove(&key);
        local_state.killed.remove(&key);
        drop(local_state);
        let shim = self.shims.shim(attempt_dir);
        shim.remove_container_dir()?;
        // Left if an earlier process has created the attempt in a warm container.
        let _ = std::fs::remove_dir(self.warm.sandboxes.tmp_dir(attempt_dir));
        shim.remove()
    }

    /// Force-removes a container, by its name or id, and waits until it is gone.
    pub(super) async fn remove_container(&self, container: &str) -> Result<(), RuntimeError> {
        let limit = self.config.timeouts.create;
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            match self.engine.remove(container).await {
                Ok(()) | Err(ApiError::Status { status: 404, .. }) => return Ok(()),
                // A removal is in progress.
                Err(ApiError::Status { status: 409, .. }) => sleep(POLL_INTERVAL).await,
                Err(error) => return Err(error.into_runtime_error("remove")),
            }
        }
        Err(RuntimeError::TimedOut {
            call: "remove",
            seconds: limit.as_secs(),
        })
    }
}

fn shim_replaced() -> RuntimeError {
    let reason = format!(
        "PID 1 has failed before it could report why: the image or a variable keeps \
         {MOUNT_POINT}/goshim from starting"
    );
    RuntimeError::InvalidRequest { reason }
}

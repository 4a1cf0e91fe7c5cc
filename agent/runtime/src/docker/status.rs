//! The state of attempts, from the status files of their shims.
//!
//! The engine is asked only how a shim was killed, and whether it has sent the SIGTERM that ended a
//! job.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::container::{ContainerState, ContainerStatus};
use agent_core::runtime_error::RuntimeError;
use model::Timestamp;
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::{ExitStatus, StartInfo};
use tokio::time::{Instant, sleep};

use super::exit_reason::{self, ContainerExit};
use super::inspect::ContainerPhase;
use super::{DockerRuntime, container};
use crate::blocking::blocking;
use crate::shim::{ShimState, ShimStatus};

/// Exit code of a program that SIGTERM has ended.
pub(super) const TERMINATED: u8 = 143;
/// What the engine reports if it does not know the exit code.
const UNKNOWN_EXIT_CODES: [i32; 2] = [0, 255];
/// Poll interval until the engine has noticed that a shim was killed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a status file stores about a container.
pub(super) fn metadata(start_info: &StartInfo) -> Vec<u8> {
    serde_json::to_vec(start_info).unwrap_or_default()
}

/// The reverse of [`metadata`]. Empty if a power failure has lost it.
pub(super) fn start_info(status: &ShimStatus) -> StartInfo {
    serde_json::from_slice(&status.metadata).unwrap_or_default()
}

impl DockerRuntime {
    /// The status of the attempt's shim; `None` if the attempt may still be launched.
    pub(super) fn launched(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ShimStatus>, RuntimeError> {
        self.shims.shim(attempt_dir).launched()
    }

    /// The id of the attempt's container, if it is known without the engine.
    pub(super) fn container_id(&self, attempt_dir: &AttemptDir) -> Option<String> {
        let id = match self.created(attempt_dir) {
            Some(created) => created.start_info.container.clone(),
            None => start_info(&self.launched(attempt_dir).ok()??).container,
        };
        (!id.is_empty()).then_some(id)
    }

    /// The state of an attempt; `None` if it must be created, or was removed.
    pub(super) async fn state(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerState>, RuntimeError> {
        let Some(status) = self.shims.shim(attempt_dir).wait_launched().await? else {
            return Ok(self.created(attempt_dir).map(|_| ContainerState::Created));
        };
        let mut state = status.container_state(start_info(&status));
        if let ContainerState::Exited {
            start_info,
            exit,
            killed_by_engine,
            ..
        } = &mut state
        {
            let ended = match &status.state {
                ShimState::Crashed => self.exit_of_shim(attempt_dir, start_info.at).await?,
                ShimState::Exited(end)
                    if end.stopped.is_none()
                        && !*killed_by_engine
                        && (status.was_terminated || end.program.code == TERMINATED) =>
                {
                    Some((*exit, Timestamp(end.at)))
                }
                _ => None,
            };
            if let Some((observed, ended)) = ended {
                let container_exit = ContainerExit {
                    started: start_info.at,
                    ended,
                    exit: observed,
                    was_terminated: status.was_terminated,
                    live_restore: false,
                };
                *exit = observed;
                *killed_by_engine = self.is_daemon_kill(attempt_dir, container_exit).await?;
            }
        }
        Ok(Some(state))
    }

    /// How and when a shim has exited that has not recorded it. `None` if the engine does not know:
    /// it has crashed, or another program has removed or restarted the container.
    async fn exit_of_shim(
        &self,
        attempt_dir: &AttemptDir,
        started_at: Timestamp,
    ) -> Result<Option<(ExitStatus, Timestamp)>, RuntimeError> {
        let limit = self.config.timeouts.call;
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            let info = self.find(attempt_dir).await?.filter(|info| {
                info.fencing_token == Some(attempt_dir.fencing_token)
                    && info.started_at <= started_at
            });
            match info.map(|info| info.phase) {
                Some(ContainerPhase::Running { .. }) => sleep(POLL_INTERVAL).await,
                Some(ContainerPhase::Exited { mut exit, at }) => {
                    exit.code = exit.code.filter(|code| !UNKNOWN_EXIT_CODES.contains(code));
                    exit.oom_killed |= self.stats.oom_killed(attempt_dir.attempt).await;
                    return Ok((exit.code.is_some() || exit.oom_killed).then_some((exit, at)));
                }
                Some(ContainerPhase::Created) | None => return Ok(None),
            }
        }
        Err(RuntimeError::TimedOut {
            call: "wait",
            seconds: limit.as_secs(),
        })
    }

    /// True if a restart of the engine or the host has stopped the container. Fails if the engine
    /// must be asked and does not answer.
    async fn is_daemon_kill(
        &self,
        attempt_dir: &AttemptDir,
        mut container_exit: ContainerExit,
    ) -> Result<bool, RuntimeError> {
        let key = attempt_dir.attempt_ref();
        let is_own_signal =
            !container_exit.was_terminated && self.local_state().signalled.contains(&key);
        if is_own_signal || !exit_reason::maybe_daemon_kill(&container_exit) {
            return Ok(false);
        }
        let boot = Timestamp(clock::now().0.saturating_sub(clock::boottime().0));
        if exit_reason::killed_by_shutdown(&container_exit, boot) {
            return Ok(true);
        }
        // An engine that is stopping does not answer, so the start time is that of the next one.
        self.find(attempt_dir).await?;
        let daemon_start = exit_reason::daemon_start_time(&self.config.socket).await?;
        let Some(daemon_start) =
            daemon_start.filter(|start| exit_reason::killed_by_daemon(&container_exit, *start))
        else {
            return Ok(false);
        };
        // The configuration may have changed when the engine restarted.
        container_exit.live_restore =
            self.info.live_restore && self.engine.info().await?.live_restore;
        Ok(exit_reason::killed_by_daemon(&container_exit, daemon_start))
    }

    /// Status of every attempt of this node and cluster that has a container or a status file.
    /// Exits are not attributed to the engine or the job.
    pub(super) async fn list_statuses(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let labels = container::own_labels(&self.config);
        let containers = self.engine.list_by_label(labels).await?;
        let attempts = containers.iter().filter_map(|(name, labels)| {
            let (attempt, fencing_token) =
                container::parse_labels(self.config.cluster, name, labels)?;
            Some(AttemptRef {
                attempt,
                fencing_token,
            })
        });
        let mut attempts: BTreeSet<AttemptRef> = attempts.collect();
        let shims = self.shims.clone();
        blocking("list", move || {
            attempts.extend(shims.list()?);
            let status_of = |attempt_ref: AttemptRef| {
                let status = shims.shim_of(attempt_ref).status()?;
                let state = status.map(|status| status.container_state(start_info(&status)));
                Ok(ContainerStatus {
                    attempt: attempt_ref.attempt,
                    fencing_token: attempt_ref.fencing_token,
                    state: state.unwrap_or(ContainerState::Created),
                })
            };
            attempts.into_iter().map(status_of).collect()
        })
        .await
    }
}

//! Recovers what a crash of the engine has lost about a container, from the report of its init.
//!
//! The engine stores a start only after the container runs. After a crash in between, it lists the
//! container as never started and would run it again. After a crash during an exit, it reports the
//! exit code 0 or 255. It also misses OOM kills while it is down.
//!
//! The init replaces the report at its exit. If it is killed before, the job may have written the
//! report. That lets it claim only an exit that it could also cause.

use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::runtime_error::RuntimeError;
use model::attempt::ExitStatus;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::{Instant, sleep};

use super::init::{Init, InitReport};
use super::inspect::{ContainerInfo, ContainerPhase};
use super::{DockerRuntime, find_cgroup};

/// What the engine reports if it does not know the exit code.
const UNKNOWN_EXIT_CODES: [i32; 2] = [0, 255];
/// Poll interval while killed processes exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl DockerRuntime {
    /// Corrects the inspection of an attempt's container; `None` if it was removed meanwhile.
    pub(super) async fn recover(
        &self,
        attempt_dir: &AttemptDir,
        mut info: ContainerInfo,
    ) -> Result<Option<ContainerInfo>, RuntimeError> {
        match &mut info.phase {
            ContainerPhase::Created if Init::report(attempt_dir)?.has_run => {
                return self.recover_start(attempt_dir).await;
            }
            ContainerPhase::Exited { exit, .. } => {
                *exit = corrected(*exit, &Init::report(attempt_dir)?);
            }
            ContainerPhase::Created | ContainerPhase::Running { .. } => {}
        }
        Ok(Some(info))
    }

    /// Treats a container that has run without the engine's knowledge as exited. If it still runs,
    /// it is killed: the engine can neither signal it nor wait for it.
    async fn recover_start(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerInfo>, RuntimeError> {
        // A pending start request may have been executed since the first inspection.
        let name = self.container_name(attempt_dir);
        let mut info = match self.inspect_by_name(&name).await? {
            Some(info) if matches!(info.phase, ContainerPhase::Created) => info,
            other => return Ok(other),
        };
        self.kill_processes(attempt_dir, &info.id).await?;
        info.started.at = info.created_at;
        let unknown = ExitStatus {
            oom_killed: self.stats.oom_killed(attempt_dir.attempt).await,
            ..ExitStatus::default()
        };
        info.phase = ContainerPhase::Exited {
            exit: corrected(unknown, &Init::report(attempt_dir)?),
            at: clock::now(),
        };
        Ok(Some(info))
    }

    /// Kills all processes in the cgroup of a container, and waits until they have exited.
    async fn kill_processes(&self, attempt_dir: &AttemptDir, id: &str) -> Result<(), RuntimeError> {
        let Some(cgroup) = find_cgroup(self.config.cluster, attempt_dir.attempt, id) else {
            return Ok(());
        };
        let (timeout, began) = (self.config.timeouts.call, Instant::now());
        while began.elapsed() < timeout {
            let pids = cgroup.pids();
            if pids.is_empty() {
                return Ok(());
            }
            for pid in pids {
                // Fails if the process has exited since.
                let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(RuntimeError::TimedOut {
            call: "kill",
            seconds: timeout.as_secs(),
        })
    }
}

/// Completes the exit status of the engine with that of the init.
fn corrected(exit: ExitStatus, report: &InitReport) -> ExitStatus {
    let known = exit.code.filter(|code| !UNKNOWN_EXIT_CODES.contains(code));
    ExitStatus {
        code: known.or(report.exit_code.map(i32::from)).or(exit.code),
        signal: exit.signal,
        oom_killed: exit.oom_killed || report.oom_killed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_code_replaces_only_an_unknown_one() {
        for (of_engine, of_init, expected) in [
            (Some(0), Some(3), Some(3)),
            (Some(255), Some(0), Some(0)),
            (None, Some(7), Some(7)),
            (Some(137), Some(0), Some(137)),
            (Some(255), None, Some(255)),
        ] {
            let exit = ExitStatus {
                code: of_engine,
                ..ExitStatus::default()
            };
            let mut report = InitReport::default();
            report.exit_code = of_init;
            assert_eq!(corrected(exit, &report).code, expected);
        }
    }
}

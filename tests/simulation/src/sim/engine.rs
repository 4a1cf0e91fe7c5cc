//! A simulated container engine that hangs, loses responses, fails to start containers, and
//! crashes with everything it runs.

use std::collections::BTreeMap;

use agent_core::container::{ContainerState, ShimExit, ShimStop, Signal};
use agent_core::runtime_error::RuntimeError;
use model::jobs::attempt::{ExitStatus, StartInfo};
use model::{AttemptId, FencingToken, Millis};

/// A program that exits with this code has run out of memory.
const OOM_CODE: i32 = 200;
/// A program with this code has lost a process for lack of memory, and exits with 0.
pub(super) const SURVIVED_OOM_CODE: i32 = 137;

/// The engine of one node. It keeps running when the agent crashes.
#[derive(Default)]
pub(super) struct Engine {
    containers: BTreeMap<AttemptId, Container>,
    /// Until then calls time out and have no effect.
    pub(super) hung_until: u64,
    /// Until then it responds, but starts nothing.
    pub(super) broken_until: u64,
}

struct Container {
    fencing_token: FencingToken,
    stage: ContainerStage,
    /// Since when its program makes no progress and receives no signals.
    frozen_at: Option<u64>,
}

enum ContainerStage {
    Created,
    Running(Execution),
    /// Without a record of the shim, the engine has killed it.
    Exited(Execution, ExitStatus, Option<ShimExit>),
}

/// What a program does unless it is signalled.
#[derive(Clone, Debug)]
pub(super) struct Execution {
    /// Reported by the engine when it starts.
    pub(super) started: StartInfo,
    /// When it starts.
    pub(super) since: u64,
    /// Its container runs on after a failure, until it is signalled.
    pub(super) is_debugged: bool,
    /// When it exits.
    pub(super) until: u64,
    /// Its exit code.
    pub(super) code: i32,
    /// Ignores SIGTERM.
    pub(super) ignores_sigterm: bool,
}

impl Execution {
    /// Ends it at this time, by itself or by a signal.
    fn exit(&self, at: u64, signal: Option<Signal>) -> ContainerStage {
        let signal = signal.filter(|_| !self.is_kept(at)).map(Signal::number);
        let code = signal.map_or(self.code, |number| 128 + i32::from(number));
        let has_survived = signal.is_none() && code == SURVIVED_OOM_CODE;
        let status = ExitStatus {
            code: Some(if has_survived { 0 } else { code }),
            signal,
            oom_killed: code == OOM_CODE || has_survived,
        };
        let shim = ShimExit {
            at: self.started.at.plus(Millis(at - self.since)),
            stop: self.is_kept(at).then_some(ShimStop::Kept),
        };
        ContainerStage::Exited(self.clone(), status, Some(shim))
    }

    fn is_kept(&self, now: u64) -> bool {
        self.is_debugged && self.code != 0 && self.until <= now
    }
}

/// A fault injected into one engine call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CallFault {
    /// The call succeeds.
    None,
    /// The call takes effect, but the response is lost.
    ResponseLost,
    /// The call has no effect.
    RequestLost,
}

impl Engine {
    /// Runs a call with its fault.
    fn call<T>(
        &mut self,
        now: u64,
        fault: CallFault,
        action: impl FnOnce(&mut Self) -> Result<T, RuntimeError>,
    ) -> Result<T, RuntimeError> {
        self.expire_programs(now);
        let timeout = RuntimeError::TimedOut {
            call: "call",
            seconds: 10,
        };
        if self.hung_until > now || fault == CallFault::RequestLost {
            return Err(timeout);
        }
        let result = action(self)?;
        match fault {
            CallFault::None => Ok(result),
            CallFault::ResponseLost | CallFault::RequestLost => Err(timeout),
        }
    }

    /// Exits the programs whose time has come.
    fn expire_programs(&mut self, now: u64) {
        for container in self.containers.values_mut() {
            if let ContainerStage::Running(execution) = &container.stage
                && execution.until <= now
                && !execution.is_kept(now)
                && container.frozen_at.is_none()
            {
                container.stage = execution.exit(execution.until, None);
            }
        }
    }

    pub(super) fn prepare(
        &mut self,
        now: u64,
        fault: CallFault,
        attempt: AttemptId,
        fencing_token: FencingToken,
    ) -> Result<(), RuntimeError> {
        self.call(now, fault, |engine| {
            let existing = engine.containers.get(&attempt);
            if existing.is_none_or(|existing| existing.fencing_token < fencing_token) {
                let stage = ContainerStage::Created;
                engine.containers.insert(
                    attempt,
                    Container {
                        fencing_token,
                        stage,
                        frozen_at: None,
                    },
                );
            }
            Ok(())
        })
    }

    /// Starts a container. Sets `begun` if the program starts, even if the response is lost.
    pub(super) fn start(
        &mut self,
        now: u64,
        fault: CallFault,
        attempt: AttemptId,
        execution: Execution,
        has_started: &mut bool,
    ) -> Result<StartInfo, RuntimeError> {
        self.call(now, fault, |engine| {
            let container = engine.containers.get_mut(&attempt);
            let container = container.ok_or(RuntimeError::NotFound)?;
            match &container.stage {
                ContainerStage::Created if engine.broken_until > now => Err(start_error()),
                ContainerStage::Created => {
                    *has_started = true;
                    let started = execution.started.clone();
                    container.stage = ContainerStage::Running(execution);
                    Ok(started)
                }
                ContainerStage::Running(execution) | ContainerStage::Exited(execution, _, _) => {
                    Ok(execution.started.clone())
                }
            }
        })
    }

    /// Removes a container that was never started. Returns false if it was started or is missing.
    pub(super) fn discard(
        &mut self,
        now: u64,
        fault: CallFault,
        attempt: AttemptId,
    ) -> Result<bool, RuntimeError> {
        self.call(now, fault, |engine| {
            let idle = matches!(engine.state_of(attempt), Some(ContainerState::Created));
            if idle {
                engine.containers.remove(&attempt);
            }
            Ok(idle)
        })
    }

    /// Probes whether the engine can start containers.
    pub(super) fn probe(&mut self, now: u64) -> Result<(), RuntimeError> {
        self.call(now, CallFault::None, |engine| {
            let is_healthy = engine.broken_until <= now;
            if is_healthy {
                Ok(())
            } else {
                Err(start_error())
            }
        })
    }

    pub(super) fn signal(
        &mut self,
        now: u64,
        fault: CallFault,
        attempt: AttemptId,
        signal: Signal,
    ) -> Result<(), RuntimeError> {
        self.call(now, fault, |engine| {
            let Some(container) = engine.containers.get_mut(&attempt) else {
                return Ok(());
            };
            if let ContainerStage::Running(execution) = &container.stage
                && (signal == Signal::Kill || !execution.ignores_sigterm)
                && container.frozen_at.is_none()
            {
                container.stage = execution.exit(now, Some(signal));
            }
            Ok(())
        })
    }

    /// Freezes or thaws a program. The kernel does that, so it works while the engine hangs.
    pub(super) fn set_frozen(&mut self, now: u64, attempt: AttemptId, frozen: bool) {
        self.expire_programs(now);
        if let Some(container) = self.containers.get_mut(&attempt)
            && let ContainerStage::Running(execution) = &mut container.stage
        {
            let since = std::mem::replace(&mut container.frozen_at, frozen.then_some(now));
            execution.until = execution.until.saturating_add(now - since.unwrap_or(now));
        }
    }

    /// The exit code of a program whose container is kept for debugging.
    pub(super) fn kept_with(&self, now: u64, attempt: AttemptId) -> Option<u8> {
        let container = self.containers.get(&attempt)?;
        match &container.stage {
            ContainerStage::Running(execution)
                if execution.is_kept(container.frozen_at.unwrap_or(now)) =>
            {
                execution.code.try_into().ok()
            }
            _ => None,
        }
    }

    /// True if the program of the attempt uses CPUs. Only for invariant checks.
    pub(super) fn computes(&mut self, now: u64, attempt: AttemptId) -> bool {
        self.runs(now, attempt) && self.containers[&attempt].frozen_at.is_none()
    }

    pub(super) fn inspect(
        &mut self,
        now: u64,
        fault: CallFault,
        attempt: AttemptId,
    ) -> Result<Option<ContainerState>, RuntimeError> {
        self.call(now, fault, |engine| Ok(engine.state_of(attempt)))
    }

    fn state_of(&self, attempt: AttemptId) -> Option<ContainerState> {
        let container = self.containers.get(&attempt)?;
        Some(match &container.stage {
            ContainerStage::Created => ContainerState::Created,
            ContainerStage::Running(execution) => {
                ContainerState::Running(execution.started.clone())
            }
            ContainerStage::Exited(execution, exit, shim) => ContainerState::Exited {
                start_info: execution.started.clone(),
                exit: *exit,
                killed_by_engine: shim.is_none(),
                shim: *shim,
            },
        })
    }

    pub(super) fn remove(
        &mut self,
        now: u64,
        fault: CallFault,
        attempt: AttemptId,
    ) -> Result<(), RuntimeError> {
        self.call(now, fault, |engine| {
            engine.containers.remove(&attempt);
            Ok(())
        })
    }

    /// Crashes the engine and everything that runs in it. Returns how many containers exited.
    pub(super) fn crash(&mut self, now: u64) -> usize {
        self.expire_programs(now);
        let mut exited = 0;
        for container in self.containers.values_mut() {
            if let ContainerStage::Running(execution) = &container.stage {
                let exit = ExitStatus {
                    code: Some(137),
                    ..ExitStatus::default()
                };
                container.stage = ContainerStage::Exited(execution.clone(), exit, None);
                exited += 1;
            }
        }
        exited
    }

    /// True if the attempt really runs. Only for invariant checks.
    pub(super) fn runs(&mut self, now: u64, attempt: AttemptId) -> bool {
        self.expire_programs(now);
        matches!(self.state_of(attempt), Some(ContainerState::Running(_)))
    }

    /// Returns every attempt that really runs.
    pub(super) fn all_running(&mut self, now: u64) -> Vec<AttemptId> {
        self.expire_programs(now);
        let is_running = |attempt: &AttemptId| {
            matches!(self.state_of(*attempt), Some(ContainerState::Running(_)))
        };
        self.containers.keys().copied().filter(is_running).collect()
    }

    /// Returns every attempt with a container, and whether it was started.
    pub(super) fn attempts(&mut self, now: u64) -> Vec<(AttemptId, bool)> {
        self.expire_programs(now);
        let has_started = |stage: &ContainerStage| !matches!(stage, ContainerStage::Created);
        let containers = self.containers.iter();
        containers
            .map(|(attempt, container)| (*attempt, has_started(&container.stage)))
            .collect()
    }

    /// True if the attempt has a container.
    pub(super) fn has(&self, attempt: AttemptId) -> bool {
        self.containers.contains_key(&attempt)
    }

    /// Removes a container behind the agent's back.
    pub(super) fn remove_externally(&mut self, attempt: AttemptId) {
        self.containers.remove(&attempt);
    }

    /// True if no container is left.
    pub(super) fn is_empty(&self) -> bool {
        self.containers.is_empty()
    }
}

fn start_error() -> RuntimeError {
    RuntimeError::Unavailable {
        call: "start",
        reason: "no space left".into(),
    }
}

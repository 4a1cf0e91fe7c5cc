//! Persisted progress of an attempt and its stop request: all that a restarted worker knows of it.

use model::jobs::assignment::{ExitReport, StopCause};
use model::jobs::attempt::StartInfo;
use model::jobs::control::DesiredState;
use model::jobs::signal::Signal;
use model::unit::Millis;
use serde::{Deserialize, Serialize};

use crate::init_steps::{InitStepPhase, InitStepProgress};

/// Persisted state of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PersistedAttempt {
    /// Progress of the attempt.
    pub progress: AttemptProgress,
    /// Stop request, if any.
    pub stop: Option<StopCondition>,
}

/// Accepted request to stop an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StopCondition {
    /// The cause.
    pub cause: StopCause,
    /// Grace period between SIGTERM and SIGKILL.
    pub grace: Millis,
    /// Sent in place of SIGTERM.
    pub signal: Signal,
}

/// Persisted progress of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AttemptProgress {
    /// The assignment is persisted. A container may exist.
    Accepted,
    /// The attempt has started.
    Running(Running),
    /// The attempt has exited. Its report is kept until the leader acknowledges it.
    Finished(ExitReport),
}

impl AttemptProgress {
    /// True from the end of an init step until the start of what follows is recorded.
    pub fn is_between_steps(&self) -> bool {
        self.running()
            .is_some_and(|running| running.steps.phase != InitStepPhase::Started)
    }

    /// `None` before the start and after the exit.
    pub fn running(&self) -> Option<&Running> {
        match self {
            AttemptProgress::Running(running) => Some(running),
            AttemptProgress::Accepted | AttemptProgress::Finished(_) => None,
        }
    }
}

/// Start of an attempt. After a restart of `goagent` the time limit is measured from it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Running {
    /// Start as reported by the runtime.
    pub started: StartInfo,
    /// Start in milliseconds since boot, including suspend, less the time to fetch the inputs.
    pub boot_ms: u64,
    /// Suspensions and changes of the time limit.
    pub control: ControlProgress,
    /// Its init steps.
    pub steps: InitStepProgress,
}

/// What a worker has done about the [`DesiredState`] of an attempt. Times are since boot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ControlProgress {
    /// The latest desired state.
    pub desired: Option<DesiredState>,
    /// Lower bound of the time limit: the run time at its last change. It preserves the grace
    /// period if the limit is lowered.
    pub time_limit_min: Millis,
    /// Since when its processes are frozen.
    pub suspended_since: Option<Millis>,
    /// Total length of previous suspensions.
    pub suspended_for: Millis,
    /// The time limit that the last warning signal has announced.
    pub warned_of: Option<Millis>,
}

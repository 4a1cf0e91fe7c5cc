//! Persisted progress of an attempt and its stop request: all that a restarted worker knows of it.

use model::assignment::{ExitReport, StopCause};
use model::attempt::StartInfo;
use model::unit::Millis;
use serde::{Deserialize, Serialize};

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

/// Start of an attempt. After a restart of `goagent` the time limit is measured from it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Running {
    /// Start as reported by the runtime.
    pub started: StartInfo,
    /// Start in milliseconds since boot, including suspend.
    pub boot_ms: u64,
}

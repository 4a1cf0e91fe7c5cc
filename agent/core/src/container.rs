//! The state of an attempt's container, as its runtime reports it, and the signals to stop it.

use model::jobs::attempt::{ExitStatus, StartInfo};
use model::{AttemptId, FencingToken, Timestamp};

pub use model::jobs::signal::Signal;

/// The status of an attempt, as its runtime reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerStatus {
    /// The attempt, from the name or label.
    pub attempt: AttemptId,
    /// The fencing token it was created with.
    pub fencing_token: FencingToken,
    /// Its state.
    pub state: ContainerState,
}

/// The state of an attempt's container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ContainerState {
    /// Created but not started.
    Created,
    /// Running.
    Running(StartInfo),
    /// Exited.
    Exited {
        /// When and with which image it started.
        start_info: StartInfo,
        /// The exit status that the engine reports.
        exit: ExitStatus,
        /// True if the engine or the host has stopped it, so that the exit code is not the job's.
        killed_by_engine: bool,
        /// What the attempt's shim has recorded; `None` if it has none, or was killed.
        shim: Option<ShimExit>,
    },
}

/// The end of an attempt, as its shim has recorded it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShimExit {
    /// When the program has exited.
    pub at: Timestamp,
    /// Why the shim has stopped the job on its own, if it has.
    pub stop: Option<ShimStop>,
}

/// Why a shim stops a job on its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShimStop {
    /// The time limit has passed, or the grace period of a stop request.
    Deadline,
    /// The lease of the node has expired.
    LeaseExpired,
    /// No client was attached to its terminal for too long.
    Detached,
    /// The shim could not supervise the job any more.
    Failed,
    /// It was kept for debugging after its program had failed.
    Kept,
}

//! The state of an attempt's container, as its runtime reports it, and the signals to stop it.

use model::attempt::{ExitStatus, StartInfo};
use model::{AttemptId, FencingToken};

pub use model::signal::Signal;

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
        /// True if the engine itself failed, so that the exit code is not the job's.
        killed_by_engine: bool,
    },
}

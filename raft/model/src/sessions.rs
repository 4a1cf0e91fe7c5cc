//! How users reach a running job: its terminal and its published ports.

use serde::{Deserialize, Serialize};

use crate::unit::Millis;

/// The terminal on which the program of an interactive job runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TerminalSpec {
    /// The height in characters, until a client changes it.
    pub rows: u16,
    /// The width in characters, until a client changes it.
    pub columns: u16,
    /// The program receives SIGHUP after no client was attached for this long.
    pub detach_timeout: Millis,
}

/// A TCP port of a container and the port of the node that forwards to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct PortBinding {
    /// The container port.
    pub container: u16,
    /// The node port.
    pub host: u16,
}

//! The terminal of an interactive job.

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

//! The terminal of an interactive job.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Default height of a terminal in characters.
pub const DEFAULT_ROWS: u16 = 24;
/// Default width of a terminal in characters.
pub const DEFAULT_COLUMNS: u16 = 80;
/// Default number of seconds that an interactive job runs without a client.
pub const DEFAULT_DETACH_TIMEOUT_SECONDS: u64 = 600;

/// The terminal on which the program of an interactive job runs. Clients attach to it.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobTerminal {
    /// Height in characters, until a client changes it. Default: 24.
    pub rows: Option<u16>,
    /// Width in characters, until a client changes it. Default: 80.
    pub columns: Option<u16>,
    /// Seconds without an attached client after which the program receives SIGHUP and the job
    /// ends, at most 86400. Default: 600.
    pub detach_timeout_seconds: Option<u64>,
}

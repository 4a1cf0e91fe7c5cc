//! Converts the terminal of an interactive job.

use api_types::sessions::terminal::{
    DEFAULT_COLUMNS, DEFAULT_DETACH_TIMEOUT_SECONDS, DEFAULT_ROWS, JobTerminal,
};
use model::Millis;
use model::sessions::TerminalSpec;

/// Fills in the defaults.
pub(super) fn spec(terminal: JobTerminal) -> TerminalSpec {
    let seconds = terminal.detach_timeout_seconds;
    TerminalSpec {
        rows: terminal.rows.unwrap_or(DEFAULT_ROWS),
        columns: terminal.columns.unwrap_or(DEFAULT_COLUMNS),
        detach_timeout: Millis::seconds(seconds.unwrap_or(DEFAULT_DETACH_TIMEOUT_SECONDS)),
    }
}

pub(super) fn request(terminal: TerminalSpec) -> JobTerminal {
    JobTerminal {
        rows: Some(terminal.rows),
        columns: Some(terminal.columns),
        detach_timeout_seconds: Some(terminal.detach_timeout.0.div_ceil(1000)),
    }
}

//! The line that shows the progress of a transfer.

use std::io::{IsTerminal, Write};
use std::time::Instant;

use serde_json::json;

use super::format;
use crate::environment::is_for_python;
use crate::limits::PROGRESS_INTERVAL;

/// Progress of a transfer, shown on a terminal. The Python package gets lines of JSON.
pub struct Progress {
    total: Option<u64>,
    shown: Option<Instant>,
    enabled: bool,
    is_for_python: bool,
}

impl Progress {
    /// Begins a transfer of `total` bytes.
    pub fn new(total: Option<u64>) -> Progress {
        Progress {
            total,
            shown: None,
            enabled: std::io::stderr().is_terminal(),
            is_for_python: is_for_python(),
        }
    }

    /// Hides it unless `is_wanted`.
    #[must_use]
    pub fn only_if(mut self, is_wanted: bool) -> Progress {
        self.enabled &= is_wanted;
        self
    }

    /// Removes the line, so that a message can be printed.
    pub fn clear(&mut self) {
        if self.shown.take().is_some() && !self.is_for_python {
            let _ = write!(std::io::stderr().lock(), "\r\x1b[K");
        }
    }

    /// Shows that this many bytes are done.
    pub fn show(&mut self, bytes: u64) {
        let recent = self
            .shown
            .is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL);
        if !(self.enabled || self.is_for_python) || recent {
            return;
        }
        self.shown = Some(Instant::now());
        let line = match self.total {
            Some(total) if total > 0 => {
                let percent = bytes.saturating_mul(100) / total;
                format!(
                    "{} of {} ({percent} %)",
                    format::size(bytes),
                    format::size(total)
                )
            }
            Some(_) | None => format::size(bytes),
        };
        if self.is_for_python {
            let progress = json!({"text": line, "done": bytes, "total": self.total});
            return super::print_stderr(&json!({ "progress": progress }).to_string());
        }
        // Progress is optional, so errors are ignored.
        let _ = write!(std::io::stderr().lock(), "\r\x1b[K{line}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

//! Limits the rate of the lines about jobs and requests. Thousands of short tasks per second must
//! not slow a node down, or make journald drop its other messages.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_core::activity;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// Lines in one [`WINDOW`]. By default, journald accepts 10,000 in 30 seconds.
const LINES_MAX: u64 = 2_000;
const WINDOW: Duration = Duration::from_secs(10);

/// Drops the lines of [`activity::TARGET`] that exceed the rate.
pub(super) struct ActivityLimit(Mutex<Window>);

struct Window {
    start: Instant,
    lines: u64,
}

impl ActivityLimit {
    pub(super) fn new() -> ActivityLimit {
        let start = Instant::now();
        ActivityLimit(Mutex::new(Window { start, lines: 0 }))
    }

    /// Counts a line, and returns its number in the current window, from 1.
    fn count(&self, now: Instant) -> u64 {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(window.start) >= WINDOW {
            (window.start, window.lines) = (now, 0);
        }
        window.lines += 1;
        window.lines
    }
}

impl<S: Subscriber> Layer<S> for ActivityLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if event.metadata().target() != activity::TARGET {
            return true;
        }
        let number = self.count(Instant::now());
        if number == LINES_MAX + 1 {
            let seconds = WINDOW.as_secs();
            tracing::info!("over {LINES_MAX} lines of activity in {seconds} s, omitting the rest");
        }
        number <= LINES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_window_counts_anew() {
        let limit = ActivityLimit::new();
        let now = Instant::now();
        let numbers = [now, now, now + WINDOW, now + WINDOW].map(|at| limit.count(at));
        assert_eq!(numbers, [1, 2, 1, 2]);
    }
}

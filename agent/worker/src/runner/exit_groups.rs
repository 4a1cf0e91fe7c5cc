//! Collects the exits of tasks in chains, so that they share a sync, a commit and a message.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, timeout};

/// A chain of the shortest tasks lasts about three times as long.
const COLLECT_TIME: Duration = Duration::from_millis(15);

/// The exits of a node.
#[derive(Default)]
pub(super) struct ExitGroups {
    /// When the last group has ended. The lock keeps the exits in their order.
    ended_at: Mutex<Option<Instant>>,
    /// How many waiting exits leave their resources idle.
    urgent: AtomicUsize,
    changed: Notify,
}

impl ExitGroups {
    /// Waits for the end of the group. An exit that no task follows ends it at once.
    pub(super) async fn wait(&self, is_followed: bool) {
        let (arrived_at, urgent) = (Instant::now(), usize::from(!is_followed));
        self.urgent.fetch_add(urgent, Ordering::SeqCst);
        if !is_followed {
            self.changed.notify_waiters();
        }
        let mut ended_at = self.ended_at.lock().await;
        let changed = self.changed.notified();
        if self.urgent.fetch_sub(urgent, Ordering::SeqCst) == 0 && *ended_at < Some(arrived_at) {
            let _ = timeout(COLLECT_TIME, changed).await;
            *ended_at = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn exits_wait_together_unless_resources_are_idle() {
        for (is_followed, time) in [(true, COLLECT_TIME), (false, Duration::ZERO)] {
            let (groups, start) = (ExitGroups::default(), Instant::now());
            tokio::join!(
                groups.wait(true),
                groups.wait(true),
                groups.wait(is_followed)
            );
            assert_eq!(start.elapsed(), time);
        }
    }
}

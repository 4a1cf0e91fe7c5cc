//! Keeps the automatic memory of an attempt above its use.
//!
//! Its cgroup allows the maximum of the job, so a sudden rise kills nothing. Until the leader has
//! granted more, the attempt uses memory that others may need. If the host runs out meanwhile, the
//! kernel therefore kills such attempts first, and they are run again.

use std::time::Duration;

use crate::memory::{make_first_victim, memory_in_use};
use model::Bytes;
use tokio::time::sleep;

use super::AttemptRunner;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

impl AttemptRunner {
    /// Requests more memory whenever the attempt needs it. Returns when the leader has refused.
    pub(super) fn wait_memory_refusal(&self) -> impl Future<Output = ()> + use<> {
        let watcher = self
            .assignment
            .spec
            .auto_memory()
            .map(|auto| Box::pin(self.watch_memory(auto.max)));
        async move {
            match watcher {
                Some(watcher) => watcher.await,
                None => std::future::pending().await,
            }
        }
    }

    fn watch_memory(&self, max: Bytes) -> impl Future<Output = ()> + use<> {
        let runtime = self.shared.runtime.clone();
        let dir = self.attempt_dir.clone();
        let first = self.assignment.spec.resources.memory;
        let desired = self.control.desired.clone();
        let needed = self.control.memory_needed.clone();
        async move {
            if first < max {
                make_first_victim(&*runtime, &dir);
            }
            loop {
                sleep(CHECK_INTERVAL).await;
                let growth = desired.borrow().and_then(|state| state.growth);
                if growth.is_some_and(|growth| growth.granted < growth.needed) {
                    return;
                }
                let granted = growth.map_or(first, |growth| growth.granted);
                let used = memory_in_use(&*runtime, &dir).await.min(max);
                let is_answered = *needed.borrow() <= Some(granted);
                // Read twice, because the cache of a file that is just being deleted counts as use.
                if used > granted && is_answered && memory_in_use(&*runtime, &dir).await > granted {
                    make_first_victim(&*runtime, &dir);
                    needed.send_replace(Some(used));
                }
            }
        }
    }
}

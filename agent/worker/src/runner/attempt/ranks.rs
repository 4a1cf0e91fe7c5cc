//! Lets a rank whose program has succeeded wait for the others, before it delivers its outputs.

use std::time::Duration;

use model::unit::Millis;
use tokio::time::{Instant, sleep};

use super::AttemptRunner;
use crate::staging::Transfer;

/// Interval at which a waiting rank updates how long it has been idle.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

impl AttemptRunner {
    /// Returns early on a stop request. A rank that lacks an output is about to fail, so it does
    /// not tell the others that it has succeeded.
    pub(super) async fn wait_for_ranks(&mut self) {
        let uploads = self.shared.options.uploads.clone();
        let check = move |transfer: &Transfer| transfer.has_all_outputs(uploads.as_ref());
        let has_all_outputs = match self.transfer(self.output_time_limit(), check).await {
            Some(Ok(has_all_outputs)) => has_all_outputs,
            Some(Err(error)) => return self.run.on_outputs(Err(error.message)),
            None => return,
        };
        let calls = self.shared.options.calls.clone();
        let Some(calls) = calls.filter(|_| has_all_outputs) else {
            return self.run.on_exit_barrier(false);
        };
        let attempt = self.attempt_ref;
        let known_stop = self.persisted.stop;
        let mut stops = self.stops.clone();
        let has_oom_kill = tokio::select! {
            has_oom_kill = calls.wait_for_ranks(attempt) => has_oom_kill,
            _ = stops.wait_for(|stop| *stop != known_stop) => return,
            () = self.follow_gang() => return,
        };
        self.run.on_exit_barrier(has_oom_kill);
    }

    /// Takes part in the suspensions, new time limits and idle timeout of its gang. Never returns.
    async fn follow_gang(&mut self) {
        self.control.has_exited = true;
        let idle_for = self.control.idle_for.clone();
        let since = Instant::now();
        let count_idle_time = async {
            loop {
                sleep(IDLE_INTERVAL).await;
                let millis = u64::try_from(since.elapsed().as_millis());
                idle_for.send_replace(Some(Millis(millis.unwrap_or(u64::MAX))));
            }
        };
        tokio::select! {
            _ = self.follow_desired_state() => {}
            () = count_idle_time => {}
        }
        // At the time limit, the ranks that still run are stopped, and the job with them.
        std::future::pending().await
    }
}

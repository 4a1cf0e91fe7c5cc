//! Restarts a leader loop that has failed, without stopping the other loops.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;

/// Delay before a restart, so that a crash loop does not flood the log output.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// Runs a loop, and runs it again whenever it panics or returns.
pub(super) async fn supervise<C: Clone, F: Future>(name: &str, ctx: C, run: impl Fn(C) -> F) {
    loop {
        let panicked = AssertUnwindSafe(run(ctx.clone()))
            .catch_unwind()
            .await
            .is_err();
        tracing::error!(name, panicked, "leader loop failed; restarting it");
        tokio::time::sleep(RESTART_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn loop_is_restarted_after_a_panic() {
        async fn fail(started: mpsc::Sender<()>) {
            assert!(started.send(()).await.is_err(), "injected failure");
        }
        let (started, mut starts) = mpsc::channel(1);
        tokio::spawn(supervise("test", started, fail));
        assert!(starts.recv().await.is_some());
        assert!(starts.recv().await.is_some());
    }
}

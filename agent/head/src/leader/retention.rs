//! Retention: purges the oldest history while it exceeds the policy.

use std::time::Duration;

use model::Command;

use super::context::LeaderContext;

/// Interval of the check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Purged history cannot be restored, so age counts only while the clocks of most heads agree.
pub(super) async fn run(ctx: LeaderContext) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if ctx.raft.excess_history(Some(ctx.raft.now())).is_none() {
            continue;
        }
        let now = ctx.raft.check_clock().await.then(|| ctx.raft.now());
        if let Some(point) = ctx.raft.excess_history(now) {
            ctx.propose(Command::PurgeHistory(point)).await;
        }
    }
}

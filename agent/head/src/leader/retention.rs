//! Retention: purges the oldest history while it exceeds the policy.

use std::time::Duration;

use model::Command;
use tokio::time::Instant;

use super::context::LeaderContext;

/// Interval of the check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the wall clock must have been past the maximum age.
const AGE_DELAY: Duration = Duration::from_secs(3_600);

/// Purged history cannot be restored. So age counts only while the clocks of most heads agree, and
/// only by a time that was read [`AGE_DELAY`] ago: a clock that is briefly wrong purges nothing.
pub(super) async fn run(ctx: LeaderContext) {
    let (mut reading, mut read_at, mut earlier) = (ctx.raft.now(), Instant::now(), None);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        reading = reading.min(ctx.raft.now());
        if read_at.elapsed() >= AGE_DELAY {
            (earlier, reading, read_at) = (Some(reading), ctx.raft.now(), Instant::now());
        }
        if ctx.raft.excess_history(earlier).is_none() {
            continue;
        }
        let clocks_agree = ctx.raft.check_clock().await;
        if let Some(point) = ctx.raft.excess_history(earlier.filter(|_| clocks_agree)) {
            ctx.propose(Command::PurgeHistory(point)).await;
        }
    }
}

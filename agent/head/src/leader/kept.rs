//! The loops of the leader that copy and repair kept jobs, and that check the bucket.

use std::sync::Arc;
use std::time::Duration;

use model::store::ReplicatedStore;
use results::ReadError;
use results::keep::{BucketCheck, Keeper};
use tokio::time::{Instant, sleep};

use super::context::LeaderContext;
use crate::uploads::{BucketConfig, ScrubSchedule, Uploads};

/// Interval of the steps while jobs are being copied, or the state changes; and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// At most so many copies are compared with the list of the bucket in each interval, and each at
/// most once a day.
const LISTED_COPIES: usize = 8;
const LIST_INTERVAL: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const MONTH_SECONDS: u64 = 30 * DAY.as_secs();

pub(super) async fn copy(ctx: LeaderContext, uploads: Arc<Uploads>) {
    let mut keeper = Keeper::new(ctx.results.clone());
    let mut was_failing = false;
    loop {
        let is_failing = uploads.bucket_problem().is_some();
        if std::mem::replace(&mut was_failing, is_failing) && !is_failing {
            keeper.retry_all();
        }
        let applied = ctx.raft.applied();
        let is_busy = keeper.step();
        sleep(BUSY_INTERVAL).await;
        if !is_busy {
            tokio::select! {
                _ = ctx.raft.wait_applied(applied) => {}
                () = sleep(IDLE_INTERVAL) => {}
            }
        }
    }
}

pub(super) async fn check(ctx: LeaderContext, bucket: BucketConfig) {
    let interval = DAY * u32::from(bucket.check_interval_days);
    let start = || BucketCheck::new(&ctx.raft.read(), getrandom::u32().unwrap_or(0) as usize);
    let list = async {
        let mut check = start().with_interval(interval.min(DAY));
        warn(ctx.results.adopt_newer_copies().await);
        loop {
            warn(ctx.results.review_losses().await);
            warn(check.list_next(&ctx.results, LISTED_COPIES).await);
            sleep(LIST_INTERVAL).await;
        }
    };
    let read = async {
        let mut check = start().with_interval(interval);
        let mut schedule = ScrubSchedule::new(&ctx.raft);
        let mut last_pass = Instant::now();
        loop {
            schedule.next().await;
            let bytes = pass_bytes(bucket.check_gib_per_month, last_pass.elapsed());
            last_pass = Instant::now();
            if bytes > 0 {
                warn(check.read_next(&ctx.results, bytes).await);
            }
        }
    };
    tokio::join!(Box::pin(list), Box::pin(read));
}

/// The share of the monthly amount for the time since the previous pass.
fn pass_bytes(gib_per_month: u32, elapsed: Duration) -> u64 {
    let per_second = (u64::from(gib_per_month) << 30) / MONTH_SECONDS;
    per_second.saturating_mul(elapsed.as_secs())
}

fn warn(checked: Result<(), ReadError>) {
    if let Err(error) = checked {
        tracing::warn!(%error, "cannot check the kept results");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_passes_read_no_more_in_a_month() {
        for passes_per_day in [1, 24, 1_440] {
            let bytes = pass_bytes(50, DAY / passes_per_day) * u64::from(passes_per_day) * 30;
            assert!((49 << 30..=50 << 30).contains(&bytes), "{bytes}");
        }
        assert_eq!(pass_bytes(0, DAY), 0);
    }
}

//! The loops of the leader that copy and repair kept jobs, and that check the bucket.

use std::sync::Arc;
use std::time::Duration;

use model::store::ReplicatedStore;
use results::ReadError;
use results::keep::{BucketCheck, Keeper};
use tokio::time::sleep;

use super::context::LeaderContext;
use crate::uploads::{ScrubSchedule, Uploads};

/// Interval of the steps while jobs are being copied, or the state changes; and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// So many copies are compared with the list of the bucket in each interval.
const LISTED_COPIES: usize = 8;
const LIST_INTERVAL: Duration = Duration::from_secs(30);
/// Bytes that one pass reads of the bucket. Providers charge for them.
const PASS_BYTES: u64 = 1 << 30;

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

pub(super) async fn check(ctx: LeaderContext) {
    let start = || BucketCheck::new(&ctx.raft.read(), getrandom::u32().unwrap_or(0) as usize);
    let list = async {
        let mut check = start();
        warn(ctx.results.adopt_newer_copies().await);
        loop {
            warn(ctx.results.review_losses().await);
            warn(check.list_next(&ctx.results, LISTED_COPIES).await);
            sleep(LIST_INTERVAL).await;
        }
    };
    let read = async {
        let mut check = start();
        let mut schedule = ScrubSchedule::new(&ctx.raft);
        loop {
            schedule.next().await;
            warn(check.read_next(&ctx.results, PASS_BYTES).await);
        }
    };
    tokio::join!(Box::pin(list), Box::pin(read));
}

fn warn(checked: Result<(), ReadError>) {
    if let Err(error) = checked {
        tracing::warn!(%error, "cannot check the kept results");
    }
}

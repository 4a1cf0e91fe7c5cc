//! Retention: purges the oldest history while it exceeds the policy, and first sets aside the
//! records that are still needed.

use std::time::Duration;

use model::history::PurgePoints;
use model::store::ReplicatedStore;
use model::{Command, Reply, Timestamp};
use results::ReadError;
use tokio::time::Instant;

use super::context::LeaderContext;
use super::node_alarms::is_clock_confirmed;

/// Interval of the check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the wall clock must have been past the maximum age.
const AGE_DELAY: Duration = Duration::from_secs(3_600);
/// How long a purge waits for records that this head cannot read or set aside.
const SET_ASIDE_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the segments are read if jobs become needed meanwhile.
const SET_ASIDE_PASSES_MAX: usize = 3;

/// The lowest reading of the wall clock in the last complete period of [`AGE_DELAY`].
struct DelayedClock {
    /// When the current period began.
    since: Instant,
    /// The lowest reading in it.
    lowest: Timestamp,
    previous: Option<Timestamp>,
}

/// Purged history cannot be restored. So age counts only while other nodes confirm the clock, and
/// only by a time that was read [`AGE_DELAY`] ago: clocks that are briefly wrong purge nothing.
/// The expiry clock covers a single head whose clock is wrong for longer.
pub(super) async fn run(ctx: LeaderContext) {
    let mut clock = DelayedClock::new(ctx.raft.now(), Instant::now());
    let mut failing_since = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if ctx.raft.read().unneeded_set_aside().next().is_some() {
            ctx.propose(Command::DropSetAside).await;
        }
        let earlier = clock.read(ctx.raft.now(), Instant::now());
        let earlier = earlier.map(|time| time.min(ctx.expiry_clock.time()));
        if ctx.raft.excess_history(earlier).is_none() {
            continue;
        }
        let clocks_agree = is_clock_confirmed(&ctx).await;
        if let Some(points) = ctx.raft.excess_history(earlier.filter(|_| clocks_agree)) {
            if let Err(error) = Box::pin(set_aside(&ctx, points)).await {
                if failing_since.get_or_insert_with(Instant::now).elapsed() < SET_ASIDE_TIMEOUT {
                    continue;
                }
                tracing::warn!(%error, "purging records that may still be needed");
            }
            failing_since = None;
            let reply = ctx.propose(Command::PurgeHistory(points)).await;
            if matches!(reply, Some(Reply::Done)) {
                tracing::info!(
                    jobs_before_ms = points.jobs.time.max(points.accounting.time).0,
                    accounting_before_ms = points.accounting.time.0,
                    "purged history"
                );
            }
        }
    }
}

/// Sets aside the needed records of all segments that can be read.
async fn set_aside(ctx: &LeaderContext, points: PurgePoints) -> Result<(), ReadError> {
    let mut done = std::collections::BTreeSet::new();
    let mut result = Ok(());
    for _ in 0..SET_ASIDE_PASSES_MAX {
        let mut needed = ctx.raft.read().needed_results();
        needed.extend(ctx.raft.read().jobs_of_studies());
        if needed.is_subset(&done) {
            break;
        }
        for number in ctx.raft.segments_before(points) {
            match ctx.raft.jobs_in_segment(number).await {
                Ok(records) => ctx.results.set_aside(records).await?,
                Err(error) => result = Err(error.into()),
            }
        }
        done = needed;
    }
    result
}

impl DelayedClock {
    fn new(wall: Timestamp, now: Instant) -> DelayedClock {
        DelayedClock {
            since: now,
            lowest: wall,
            previous: None,
        }
    }

    /// Records a reading and returns the delayed time; `None` in the first period.
    fn read(&mut self, wall: Timestamp, now: Instant) -> Option<Timestamp> {
        self.lowest = self.lowest.min(wall);
        if now - self.since >= AGE_DELAY {
            (self.previous, self.lowest, self.since) = (Some(self.lowest), wall, now);
        }
        self.previous
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_that_is_ahead_for_less_than_the_delay_is_never_used() {
        let start = Instant::now();
        // The clock is far ahead for 59 minutes, from any minute on.
        for first in 0..130 {
            let wall = |minute: u64| match (first..first + 59).contains(&minute) {
                true => Timestamp(u64::MAX),
                false => Timestamp(minute),
            };
            let mut clock = DelayedClock::new(wall(0), start);
            for minute in 1..300 {
                let time = clock.read(wall(minute), start + Duration::from_secs(minute * 60));
                assert_eq!(time.is_some(), minute >= 60);
                assert!(time.is_none_or(|time| time.0 < minute && minute < time.0 + 120));
            }
        }
    }
}

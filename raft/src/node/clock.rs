//! Clock used to timestamp entries: the wall clock, corrected to the median of the heads' clocks if
//! it is far from it. Without a known median the last correction stays in force.
//!
//! Tokens, quotas and idempotency keys expire by these timestamps. A leader whose clock is days
//! ahead would expire them for everybody.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use model::{NodeId, Timestamp};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::RaftNode;
use crate::limits;
use crate::network::message::Request;
use crate::network::peers::{Peers, Priority};
use crate::{Member, RaftStatus};

/// Correction of this head's wall clock, in milliseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct ClockCorrection(Arc<AtomicI64>);

impl ClockCorrection {
    /// The corrected time.
    pub(super) fn apply(&self, clock: Timestamp) -> Timestamp {
        Timestamp(clock.0.saturating_add_signed(self.millis()))
    }

    /// What is added to the wall clock.
    pub(super) fn millis(&self) -> i64 {
        self.0.load(Ordering::Acquire)
    }

    fn set(&self, millis: i64) {
        let before = self.0.swap(millis, Ordering::AcqRel);
        match (before, millis) {
            (0, 0) => {}
            (_, 0) => tracing::info!("clock is back in sync with the other heads"),
            (0, _) => tracing::error!(
                off_by_seconds = -millis / 1_000,
                "clock is wrong, using the median of the heads' clocks"
            ),
            (_, _) => {}
        }
    }

    /// Compares this head's clock with the clocks of the other heads until cancelled.
    pub(super) async fn watch(
        self,
        me: NodeId,
        peers: Arc<Peers>,
        status: watch::Receiver<RaftStatus>,
        cancel: CancellationToken,
    ) {
        let mut wait = Duration::ZERO;
        loop {
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = cancel.cancelled() => return,
            }
            let members = status.borrow().members.clone();
            wait = if self.compare(me, &peers, &members).await {
                limits::CLOCK_INTERVAL
            } else {
                limits::CLOCK_RETRY_INTERVAL
            };
        }
    }

    /// Compares the clocks once. Returns false if the median is not known; the correction does not
    /// change then.
    async fn compare(&self, me: NodeId, peers: &Arc<Peers>, members: &[Member]) -> bool {
        if members.is_empty() {
            return false;
        }
        let others = members.iter().filter(|one| one.voter && one.node != me);
        let requests = others.map(|other| clock_offset(peers, other.node.0, &other.addr));
        let offsets = join_all(requests).await;
        let correction = correction(&offsets);
        if let Some(millis) = correction {
            self.set(millis);
        }
        correction.is_some()
    }
}

impl RaftNode {
    /// The wall clock, corrected if it is far from the median of the heads' clocks.
    pub fn now(&self) -> Timestamp {
        self.0.clock.apply(self.env().now())
    }

    /// Compares the clocks of the heads now. Returns true if [`now`](Self::now) agrees with a
    /// majority; a single head is its own majority.
    pub async fn check_clock(&self) -> bool {
        let members = self.status().members;
        let clock = &self.0.clock;
        clock.compare(self.me(), &self.0.peers, &members).await
    }
}

/// How far the clock of another head is ahead of this one, in milliseconds.
async fn clock_offset(peers: &Arc<Peers>, node: u64, addr: &str) -> Option<i64> {
    let (clock, started) = (peers.env().now(), tokio::time::Instant::now());
    let timeout = limits::CLOCK_TIMEOUT;
    let response = peers.call::<u64>(node, addr, Priority::Request, &Request::Clock, timeout);
    let theirs = i64::try_from(response.await.ok()?).ok()?;
    let one_way = started.elapsed() / 2;
    let ours = clock.0.saturating_add(millis(one_way));
    Some(theirs.saturating_sub_unsigned(ours))
}

/// The correction of this head's clock, given the offsets of the others (`None`: no response): the
/// median of all clocks if it is far away, otherwise 0. `None` if the median is not known because
/// it depends on the missing clocks, or because the two in the middle differ.
fn correction(offsets: &[Option<i64>]) -> Option<i64> {
    let mut ahead: Vec<i64> = offsets.iter().flatten().copied().collect();
    ahead.push(0);
    ahead.sort_unstable();
    let clocks = offsets.len() + 1;
    let missing = clocks - ahead.len();
    // The missing clocks may all be behind the others or all ahead of them.
    let low = *ahead.get(((clocks - 1) / 2).checked_sub(missing)?)?;
    let high = *ahead.get(clocks / 2)?;
    let far = millis(limits::CLOCK_CORRECTION_MIN);
    if high.abs_diff(low) >= far {
        return None;
    }
    let median = if low.unsigned_abs() < high.unsigned_abs() {
        low
    } else {
        high
    };
    Some(if median.unsigned_abs() >= far {
        median
    } else {
        0
    })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    #[test]
    fn clock_far_from_the_median_is_corrected() {
        // This clock is eight days ahead, or behind.
        let ahead = [Some(-8 * DAY), Some(-8 * DAY + 5)];
        assert_eq!(correction(&ahead), Some(-8 * DAY + 5));
        assert_eq!(
            correction(&[Some(8 * DAY), Some(8 * DAY + 5)]),
            Some(8 * DAY)
        );
        // Another clock is wrong.
        assert_eq!(correction(&[Some(8 * DAY), Some(15)]), Some(0));
        // Small offsets are not corrected.
        assert_eq!(correction(&[Some(900), Some(1_200)]), Some(0));
        assert_eq!(correction(&[]), Some(0));
    }

    #[test]
    fn correction_is_unknown_without_a_majority_that_agrees() {
        // Which of two is wrong is unknown, as is which of three if one does not respond.
        assert_eq!(correction(&[Some(8 * DAY)]), None);
        assert_eq!(correction(&[Some(-8 * DAY), None]), None);
        assert_eq!(correction(&[None]), None);
        assert_eq!(correction(&[None, None]), None);
        // Two of three agree.
        assert_eq!(correction(&[Some(15), None]), Some(0));
        // Five heads need three that agree.
        let three = [Some(8 * DAY), Some(8 * DAY), Some(8 * DAY), None];
        assert_eq!(correction(&three), Some(8 * DAY));
        assert_eq!(
            correction(&[Some(8 * DAY), Some(8 * DAY), None, None]),
            None
        );
    }
}

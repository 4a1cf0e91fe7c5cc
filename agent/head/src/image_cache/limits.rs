//! Limits of one node. A file cannot be removed while a node reads it: the node pins it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use transport::message::ImageError;

/// Requests of a node that are served without delay.
pub(super) const REQUESTS_BURST: u32 = 1_000;
/// Interval between its further requests.
pub(super) const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
/// Percentage of the cache that a node may pin with several files.
const PINNED_PERCENT_MAX: u64 = 25;
/// Minimum rate at which a node must read a file.
const BYTES_PER_SECOND_MIN: u32 = 16 << 10;
/// How far a node may fall behind that rate.
const SEND_DELAY_MAX: Duration = Duration::from_secs(60);

/// Limits the bytes that one node pins. Clones share the limit.
#[derive(Clone)]
pub(super) struct PinLimit {
    free_kib: Arc<Semaphore>,
    total_kib: u32,
}

impl PinLimit {
    /// `capacity`: maximum bytes of the cache.
    pub(super) fn new(capacity: u64) -> PinLimit {
        let total_kib = kib(capacity / 100 * PINNED_PERCENT_MAX);
        PinLimit {
            free_kib: Arc::new(Semaphore::new(total_kib as usize)),
            total_kib,
        }
    }

    /// Waits until the node may pin a file of `size` bytes. One above the limit is pinned alone.
    pub(super) async fn acquire(&self, size: u64) -> Result<OwnedSemaphorePermit, ImageError> {
        let count = kib(size).min(self.total_kib);
        let permit = self.free_kib.clone().acquire_many_owned(count).await;
        permit.map_err(|_| ImageError::Storage)
    }
}

fn kib(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX)
}

/// The timeout for the next frame of a transfer, which enforces the minimum rate.
#[derive(Default)]
pub(super) struct SendTimeout {
    delay: Duration,
}

impl SendTimeout {
    pub(super) fn remaining(&self) -> Duration {
        SEND_DELAY_MAX.saturating_sub(self.delay)
    }

    /// Records the time that the node took to accept this many bytes.
    pub(super) fn record(&mut self, bytes: usize, elapsed: Duration) {
        let allowed = Duration::from_secs(bytes as u64) / BYTES_PER_SECOND_MIN;
        self.delay = (self.delay + elapsed).saturating_sub(allowed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn node_pins_its_share_or_one_file() {
        let limit = PinLimit::new(100 << 20);
        let pin = |mib: u64| limit.acquire(mib << 20).now_or_never();
        let pinned = [pin(20), pin(5)];
        assert!(pinned.iter().all(Option::is_some) && pin(1).is_none());
        drop(pinned);
        let large = pin(90);
        assert!(large.is_some() && pin(1).is_none());
    }

    #[test]
    fn slow_reader_runs_out_of_time() {
        let mut timeout = SendTimeout::default();
        timeout.record(1 << 30, Duration::from_secs(1));
        assert_eq!(timeout.remaining(), SEND_DELAY_MAX);
        for _ in 0..2 {
            timeout.record(64 << 10, Duration::from_secs(34));
        }
        assert_eq!(timeout.remaining(), Duration::ZERO);
    }
}

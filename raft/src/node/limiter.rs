//! Adaptive concurrency limit: at most as many proposals in flight as this head commits within
//! [`limits::PROPOSAL_LATENCY_TARGET`].
//!
//! An accepted command must finish within [`limits::OUTCOME_TIMEOUT`] or its outcome is unknown; a
//! rejected one can be retried. The throughput depends on the hardware and the commands, so it is
//! measured: a command that saw `n` in flight and took `t` shows that `n` commit in `t`. The limit
//! drops at once when the latency exceeds the target, and grows by one with each faster command.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use model::histogram::Histogram;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::limits;

/// Limits the commands in flight, by number and by bytes.
#[derive(Debug)]
pub(super) struct AdaptiveLimiter {
    in_flight: AtomicUsize,
    limit: AtomicUsize,
    bytes: Semaphore,
    /// Latency of the commands with an outcome.
    latency: Mutex<Histogram>,
}

/// Permission for one command in flight; released on drop.
#[derive(Debug)]
pub(super) struct Permit<'a> {
    limiter: &'a AdaptiveLimiter,
    /// Commands in flight when this one was accepted, itself included.
    in_flight: usize,
    _bytes: SemaphorePermit<'a>,
}

impl Default for AdaptiveLimiter {
    fn default() -> AdaptiveLimiter {
        AdaptiveLimiter {
            in_flight: AtomicUsize::new(0),
            limit: AtomicUsize::new(limits::PROPOSALS_MAX),
            bytes: Semaphore::new(limits::PROPOSED_BYTES_MAX),
            latency: Mutex::default(),
        }
    }
}

impl AdaptiveLimiter {
    /// Acquires a permit for a command of `bytes` bytes; `None` if the limit is reached.
    pub(super) fn try_acquire(&self, bytes: usize) -> Option<Permit<'_>> {
        let bytes = u32::try_from(bytes).ok()?;
        let bytes = self.bytes.try_acquire_many(bytes).ok()?;
        let in_flight = self.in_flight.fetch_add(1, Ordering::AcqRel) + 1;
        let permit = Permit {
            limiter: self,
            in_flight,
            _bytes: bytes,
        };
        (in_flight <= self.limit.load(Ordering::Acquire)).then_some(permit)
    }

    /// Number of commands in flight.
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Acquire)
    }

    /// Latency of commands.
    pub(super) fn latency(&self) -> Histogram {
        *self.latency.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn adjust(&self, in_flight: usize, latency: Duration) {
        let next = |limit| Some(next_limit(limit, in_flight, latency));
        // Never fails: the closure always returns `Some`.
        let _ = self
            .limit
            .try_update(Ordering::AcqRel, Ordering::Acquire, next);
    }
}

impl Permit<'_> {
    /// Records the latency of a finished command.
    pub(super) fn record(&self, latency: Duration) {
        self.limiter.adjust(self.in_flight, latency);
        let durations = &self.limiter.latency;
        durations
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .observe(latency);
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.limiter.in_flight.fetch_sub(1, Ordering::AcqRel);
    }
}

fn next_limit(limit: usize, in_flight: usize, latency: Duration) -> usize {
    if latency <= limits::PROPOSAL_LATENCY_TARGET {
        return (limit + 1).min(limits::PROPOSALS_MAX);
    }
    let target = limits::PROPOSAL_LATENCY_TARGET.as_millis();
    let sustained = in_flight as u128 * target / latency.as_millis().max(1);
    let sustained = usize::try_from(sustained).unwrap_or(usize::MAX);
    limit.min(sustained.max(limits::PROPOSALS_MIN))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    #[test]
    fn limit_follows_throughput() {
        let limiter = AdaptiveLimiter::default();
        let permits: Vec<_> = (0..4_000)
            .map(|_| limiter.try_acquire(10).unwrap())
            .collect();
        // 4,000 in four times the target: 1,000 in the target.
        permits
            .last()
            .unwrap()
            .record(limits::PROPOSAL_LATENCY_TARGET * 4);
        assert!(limiter.try_acquire(10).is_none());
        drop(permits);
        let mut permits: Vec<_> = (0..1_000)
            .map(|_| limiter.try_acquire(10).unwrap())
            .collect();
        assert!(limiter.try_acquire(10).is_none());
        // A rejected command releases its permit, and a fast one raises the limit.
        permits.pop().unwrap().record(Duration::from_millis(5));
        permits.push(limiter.try_acquire(10).unwrap());
        permits.push(limiter.try_acquire(10).unwrap());
        assert!(limiter.try_acquire(10).is_none());
    }

    #[test]
    fn limit_stays_within_its_bounds() {
        let limit = next_limit(limits::PROPOSALS_MAX, 3, Duration::from_secs(3_600));
        assert_eq!(limit, limits::PROPOSALS_MIN);
        let limit = next_limit(limits::PROPOSALS_MAX, 9_000, Duration::ZERO);
        assert_eq!(limit, limits::PROPOSALS_MAX);
    }

    #[test]
    fn bytes_have_their_own_limit() {
        let limiter = AdaptiveLimiter::default();
        let large = limiter.try_acquire(limits::PROPOSED_BYTES_MAX).unwrap();
        assert!(limiter.try_acquire(1).is_none());
        drop(large);
        assert!(limiter.try_acquire(1).is_some());
    }
}

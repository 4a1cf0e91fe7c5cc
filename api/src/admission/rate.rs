//! A rate limit for each key (GCRA, a leaky bucket).

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Maximum number of keys. Beyond it, new keys are not limited.
const KEYS_CAPACITY: usize = 10_000;

/// A burst per key, then one unit per interval.
#[derive(Debug)]
pub struct RateLimit<K> {
    interval: Duration,
    burst: u32,
    /// Time at which the costs of a key are used up: GCRA's theoretical arrival time.
    arrival_times: Mutex<HashMap<K, Instant>>,
}

impl<K: Eq + Hash> RateLimit<K> {
    /// Allows `burst` units at once, and one more per `interval`.
    pub fn new(burst: u32, interval: Duration) -> RateLimit<K> {
        RateLimit {
            interval,
            burst,
            arrival_times: Mutex::default(),
        }
    }

    /// Time to wait until the next unit is allowed. Zero if it is allowed now.
    pub fn wait(&self, key: &K, now: Instant) -> Duration {
        let arrival_time = self.lock().get(key).copied().unwrap_or(now);
        let ahead = arrival_time.saturating_duration_since(now);
        (ahead + self.interval).saturating_sub(self.interval * self.burst)
    }

    /// Counts a cost, even if it exceeds the limit.
    pub fn count(&self, key: K, cost: u32, now: Instant) {
        let mut arrival_times = self.lock();
        if arrival_times.len() >= KEYS_CAPACITY {
            arrival_times.retain(|_, at| *at > now);
            if arrival_times.len() >= KEYS_CAPACITY && !arrival_times.contains_key(&key) {
                return;
            }
        }
        let at = arrival_times.entry(key).or_insert(now);
        *at = (*at).max(now) + self.interval * cost;
    }

    /// Counts one unit if it is allowed now. Otherwise, the error is the time to wait.
    pub(crate) fn acquire(&self, key: K, now: Instant) -> Result<(), Duration> {
        let wait = self.wait(&key, now);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.count(key, 1, now);
        Ok(())
    }

    /// Reverses [`RateLimit::count`].
    pub(crate) fn refund(&self, key: &K, cost: u32) {
        if let Some(at) = self.lock().get_mut(key) {
            *at = at.checked_sub(self.interval * cost).unwrap_or(*at);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<K, Instant>> {
        self.arrival_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_is_followed_by_one_for_each_interval() {
        let second = Duration::from_secs(1);
        let now = Instant::now();
        let limit = RateLimit::new(3, second);
        for _ in 0..3 {
            assert_eq!(limit.wait(&"a", now), Duration::ZERO);
            limit.count("a", 1, now);
        }
        assert_eq!(limit.wait(&"a", now), second);
        assert_eq!(limit.wait(&"b", now), Duration::ZERO);
        assert_eq!(limit.wait(&"a", now + second), Duration::ZERO);
        limit.count("a", 5, now + second);
        assert_eq!(limit.wait(&"a", now + second), 5 * second);
        limit.refund(&"a", 5);
        assert_eq!(limit.wait(&"a", now + second), Duration::ZERO);
    }

    #[test]
    fn memory_is_bounded() {
        let limit = RateLimit::new(1, Duration::from_secs(1));
        let now = Instant::now();
        for key in 0..KEYS_CAPACITY + 100 {
            limit.count(key, 1, now);
        }
        assert_eq!(limit.lock().len(), KEYS_CAPACITY);
        limit.count(usize::MAX, 1, now + Duration::from_secs(2));
        assert_eq!(limit.lock().len(), 1);
    }
}

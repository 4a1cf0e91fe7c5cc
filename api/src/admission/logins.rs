//! Throttles failed logins with exponential backoff, per user and client.
//!
//! A client is an IP address, or a device that proves with its stored value that this user has
//! logged in from it before, or the user's own requests with a valid token. Password guessing from
//! a shared machine therefore does not lock out users who have logged in there.
//!
//! An attempt counts as failed from its start, so that concurrent attempts gain nothing; a success
//! resets the count. The number of entries is limited.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::pool::Client;
use crate::limits::{
    FAILURE_BACKOFF_MAX, FAILURE_BACKOFF_MIN, LOGIN_BACKOFF_THRESHOLD, LOGIN_FAILURES_CAPACITY,
};

/// The user name in the request, and the client.
pub(crate) type LoginKey = (String, LoginSource);

/// The client of a login.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum LoginSource {
    /// Any client at this address ([`Client::at`]).
    Address(Client),
    /// A device from which the same user has logged in before.
    Device(Vec<u8>),
    /// Requests with a valid token of the same user. All tokens count together, because a stolen
    /// one can create others.
    Token,
}

impl LoginSource {
    /// The client that a login counts against. Known devices and valid tokens count as their user,
    /// so that others at the same address cannot lock them out.
    pub(crate) fn client(&self, user: &str) -> Client {
        match self {
            LoginSource::Address(client) => client.clone(),
            LoginSource::Device(_) | LoginSource::Token => Client::User(user.into()),
        }
    }
}

/// Recent failed logins.
#[derive(Debug, Default)]
pub(crate) struct LoginThrottle {
    failures: HashMap<LoginKey, Failures>,
}

#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    last: Instant,
}

impl Failures {
    /// Earliest time of the next attempt.
    fn next(&self) -> Instant {
        let beyond = self.count.saturating_sub(LOGIN_BACKOFF_THRESHOLD);
        let wait = match beyond.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => FAILURE_BACKOFF_MIN * 2_u32.saturating_pow(doublings.min(16)),
        };
        self.last + wait.min(FAILURE_BACKOFF_MAX)
    }
}

impl LoginThrottle {
    /// Registers the start of an attempt.
    ///
    /// # Errors
    /// The time to wait before the next attempt.
    pub(crate) fn begin(&mut self, key: LoginKey, now: Instant) -> Result<(), Duration> {
        let previous = self.failures.get(&key).copied();
        let count = match previous {
            Some(failures) if failures.next() > now => return Err(failures.next() - now),
            Some(failures) if now - failures.last > FAILURE_BACKOFF_MAX * 2 => 1,
            Some(failures) => failures.count.saturating_add(1),
            None => 1,
        };
        if previous.is_none() && self.failures.len() >= LOGIN_FAILURES_CAPACITY {
            self.evict_oldest();
        }
        self.failures.insert(key, Failures { count, last: now });
        Ok(())
    }

    /// Reverts an attempt whose password could not be checked.
    pub(crate) fn withdraw(&mut self, key: &LoginKey) {
        let Some(failures) = self.failures.get_mut(key) else {
            return;
        };
        failures.count -= 1;
        if failures.count == 0 {
            self.failures.remove(key);
        }
    }

    /// Resets the failures after a successful login.
    pub(crate) fn succeeded(&mut self, key: &LoginKey) {
        self.failures.remove(key);
    }

    /// Removes the older half of the entries.
    fn evict_oldest(&mut self) {
        let mut ages: Vec<Instant> = self
            .failures
            .values()
            .map(|failures| failures.last)
            .collect();
        ages.sort_unstable();
        let median = ages[ages.len() / 2];
        self.failures.retain(|_, failures| failures.last > median);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> LoginKey {
        (
            name.into(),
            LoginSource::Address(Client::at([127, 0, 0, 1].into())),
        )
    }

    #[test]
    fn backoff_grows_and_success_resets_it() {
        let mut throttle = LoginThrottle::default();
        let mut now = Instant::now();
        for _ in 0..=LOGIN_BACKOFF_THRESHOLD {
            assert_eq!(throttle.begin(key("a"), now), Ok(()));
        }
        assert_eq!(throttle.begin(key("a"), now), Err(FAILURE_BACKOFF_MIN));
        assert_eq!(throttle.begin(key("b"), now), Ok(()));
        now += FAILURE_BACKOFF_MIN;
        assert_eq!(throttle.begin(key("a"), now), Ok(()));
        assert_eq!(throttle.begin(key("a"), now), Err(FAILURE_BACKOFF_MIN * 2));
        throttle.succeeded(&key("a"));
        assert_eq!(throttle.begin(key("a"), now), Ok(()));
    }

    #[test]
    fn withdrawn_attempts_are_not_failures() {
        let mut throttle = LoginThrottle::default();
        let now = Instant::now();
        for _ in 0..LOGIN_BACKOFF_THRESHOLD * 4 {
            assert_eq!(throttle.begin(key("a"), now), Ok(()));
            throttle.withdraw(&key("a"));
        }
        assert!(throttle.failures.is_empty());
    }

    #[test]
    fn backoff_and_memory_are_bounded() {
        let mut throttle = LoginThrottle::default();
        let mut now = Instant::now();
        for _ in 0..40 {
            if let Err(wait) = throttle.begin(key("a"), now) {
                assert!(wait <= FAILURE_BACKOFF_MAX);
                now += wait;
            }
        }
        for at in 0..LOGIN_FAILURES_CAPACITY * 2 {
            now += Duration::from_millis(1);
            assert_eq!(throttle.begin(key(&at.to_string()), now), Ok(()));
        }
        assert!(throttle.failures.len() <= LOGIN_FAILURES_CAPACITY);
    }
}

//! Concurrency limits for requests between nodes, in total and per user: slow requests or stalled
//! readers of one user must not block others.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use model::users::UserName;

/// Concurrency limit with a limit per user. Clones share the count.
#[derive(Clone, Debug)]
pub struct ConcurrencyLimit {
    /// Name of the limited requests, for error messages.
    what: &'static str,
    max: usize,
    per_user_max: usize,
    users: Arc<Mutex<HashMap<UserName, usize>>>,
}

/// Permit for one request; released when dropped.
#[derive(Debug)]
pub struct Permit {
    limit: ConcurrencyLimit,
    user: UserName,
}

impl ConcurrencyLimit {
    /// Allows `max` concurrent requests, at most `per_user_max` of them for one user.
    pub fn new(what: &'static str, max: usize, per_user_max: usize) -> ConcurrencyLimit {
        ConcurrencyLimit {
            what,
            max,
            per_user_max,
            users: Arc::default(),
        }
    }

    /// Like [`Self::acquire`], but a user gets at most half of what the others leave.
    ///
    /// # Errors
    /// If a limit is reached.
    pub fn acquire_share(&self, user: &UserName) -> Result<Permit, String> {
        let permit = self.acquire(user)?;
        let (own, all) = {
            let users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
            (
                users.get(user).copied().unwrap_or(0),
                users.values().sum::<usize>(),
            )
        };
        (own <= model::limits::per_user_limit(self.max, all - own))
            .then_some(permit)
            .ok_or_else(|| format!("{user} has too many {}: try again later", self.what))
    }

    /// Returns a permit for a request of this user, or the reason why there is none.
    ///
    /// # Errors
    /// If a limit is reached.
    pub fn acquire(&self, user: &UserName) -> Result<Permit, String> {
        let what = self.what;
        let mut users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
        let max = self.max;
        if users.values().sum::<usize>() >= max {
            return Err(format!(
                "the node already serves {max} {what}: try again later"
            ));
        }
        let max = self.per_user_max;
        let count = users.entry(user.clone()).or_default();
        if *count >= max {
            let hint = "close some, or try again later";
            return Err(format!(
                "the node already serves {max} {what} of {user}: {hint}"
            ));
        }
        *count += 1;
        Ok(Permit {
            limit: self.clone(),
            user: user.clone(),
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let users = self.limit.users.lock();
        let mut users = users.unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = users.get_mut(&self.user) {
            *count -= 1;
            if *count == 0 {
                users.remove(&self.user);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn users_have_separate_limits() {
        let limit = ConcurrencyLimit::new("logs", 64, 16);
        let acquire = |user: &str| limit.acquire(&user.into());
        let alice: Vec<_> = (0..16).map(|_| acquire("alice").unwrap()).collect();
        let error = acquire("alice").unwrap_err();
        assert!(error.contains("16 logs of alice"), "{error}");
        let others: Vec<_> = (16..64)
            .map(|number| acquire(&format!("user{number}")).unwrap())
            .collect();
        assert!(acquire("bob").is_err());
        drop(alice);
        assert!(acquire("bob").is_ok() && acquire("alice").is_ok());
        drop(others);
        assert!(limit.users.lock().unwrap().is_empty());
    }
}

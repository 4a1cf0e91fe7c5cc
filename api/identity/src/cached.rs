//! An identity provider wrapper that caches accounts for a limited time.
//!
//! Only existing accounts are cached, never passwords, failed logins, unknown logins or errors.
//! Passwords are always checked by the inner provider. An expired entry is never used, even if the
//! inner provider is unavailable.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::CACHE_CAPACITY;
use crate::{Account, IdentityError, IdentityProvider};

/// Caches the accounts of an inner provider.
pub struct Cached {
    inner: Box<dyn IdentityProvider>,
    ttl: Duration,
    accounts: Mutex<BTreeMap<String, CacheEntry>>,
}

struct CacheEntry {
    account: Account,
    expires_at: Instant,
}

impl Cached {
    /// Wraps a provider and caches its accounts for `ttl`.
    pub fn new(inner: Box<dyn IdentityProvider>, ttl: Duration) -> Cached {
        Cached {
            inner,
            ttl,
            accounts: Mutex::default(),
        }
    }

    fn accounts(&self) -> MutexGuard<'_, BTreeMap<String, CacheEntry>> {
        // A poisoned lock is safe to use: no update leaves the map inconsistent.
        self.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, login: &str) -> Option<Account> {
        let accounts = self.accounts();
        let entry = accounts.get(login)?;
        (Instant::now() < entry.expires_at).then(|| entry.account.clone())
    }

    /// Caches the result of a request that was sent at `requested_at`; `None` removes the entry.
    fn update(&self, login: &str, requested_at: Instant, account: Option<&Account>) {
        let mut accounts = self.accounts();
        let Some(account) = account else {
            accounts.remove(login);
            return;
        };
        if accounts.len() >= CACHE_CAPACITY && !accounts.contains_key(login) {
            evict(&mut accounts);
        }
        let account = account.clone();
        let expires_at = requested_at + self.ttl;
        accounts.insert(
            login.to_owned(),
            CacheEntry {
                account,
                expires_at,
            },
        );
    }
}

/// Removes expired entries or, if there are none, the one that expires first.
fn evict(accounts: &mut BTreeMap<String, CacheEntry>) {
    let now = Instant::now();
    accounts.retain(|_, entry| now < entry.expires_at);
    if accounts.len() < CACHE_CAPACITY {
        return;
    }
    let oldest = accounts.iter().min_by_key(|(_, entry)| entry.expires_at);
    if let Some(login) = oldest.map(|(login, _)| login.clone()) {
        accounts.remove(&login);
    }
}

#[async_trait::async_trait]
impl IdentityProvider for Cached {
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError> {
        let requested_at = Instant::now();
        let result = self.inner.authenticate(login, password).await;
        if let Ok(account) = &result {
            self.update(login, requested_at, Some(account));
        }
        result
    }

    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        if let Some(account) = self.get(login) {
            return Ok(Some(account));
        }
        let requested_at = Instant::now();
        let result = self.inner.lookup(login).await;
        let account = result.as_ref().ok().and_then(Option::as_ref);
        self.update(login, requested_at, account);
        result
    }
}

#[cfg(test)]
mod tests;

//! Tests of the account cache, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::*;
use crate::{IdRange, ProviderEntry};

const TTL: Duration = Duration::from_secs(60);

/// State of a mock provider that knows every login, unless it is `down` or `empty`.
#[derive(Default)]
struct MockState {
    requests: AtomicUsize,
    down: AtomicBool,
    empty: AtomicBool,
}

/// A mock provider, shared by the test and the cache.
#[derive(Clone, Default)]
struct MockProvider(Arc<MockState>);

fn account(login: &str) -> Account {
    let entry = ProviderEntry {
        login: login.into(),
        uid: 2_000,
        gid: 2_000,
        ..ProviderEntry::default()
    };
    Account::new(login, entry, &IdRange::default()).unwrap()
}

impl MockProvider {
    fn respond(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        self.0.requests.fetch_add(1, Ordering::SeqCst);
        if self.0.down.load(Ordering::SeqCst) {
            return Err(IdentityError::unavailable("down"));
        }
        let empty = self.0.empty.load(Ordering::SeqCst);
        Ok((!empty).then(|| account(login)))
    }

    fn requests(&self) -> usize {
        self.0.requests.load(Ordering::SeqCst)
    }
}

#[async_trait::async_trait]
impl IdentityProvider for MockProvider {
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError> {
        let account = self.respond(login)?;
        account
            .filter(|_| password == "right")
            .ok_or(IdentityError::InvalidCredentials)
    }

    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        self.respond(login)
    }
}

fn cached_provider() -> (MockProvider, Cached) {
    let provider = MockProvider::default();
    let cached = Cached::new(Box::new(provider.clone()), TTL);
    (provider, cached)
}

#[tokio::test(start_paused = true)]
async fn account_is_cached_until_the_ttl_expires() {
    let (provider, cached) = cached_provider();
    for _ in 0..3 {
        assert!(cached.lookup("ada").await.unwrap().is_some());
    }
    assert_eq!(provider.requests(), 1);
    tokio::time::advance(TTL).await;
    assert!(cached.lookup("ada").await.unwrap().is_some());
    assert_eq!(provider.requests(), 2);
}

#[tokio::test(start_paused = true)]
async fn expired_account_is_not_used_when_the_provider_is_down() {
    let (provider, cached) = cached_provider();
    assert!(cached.lookup("ada").await.unwrap().is_some());
    provider.0.down.store(true, Ordering::SeqCst);
    assert!(cached.lookup("ada").await.unwrap().is_some());
    tokio::time::advance(TTL).await;
    for _ in 0..2 {
        let down = cached.lookup("ada").await;
        assert!(matches!(down, Err(IdentityError::Unavailable { .. })));
    }
    assert_eq!(provider.requests(), 3);
}

#[tokio::test(start_paused = true)]
async fn unknown_login_is_not_cached() {
    let (provider, cached) = cached_provider();
    provider.0.empty.store(true, Ordering::SeqCst);
    assert_eq!(cached.lookup("ada").await.unwrap(), None);
    provider.0.empty.store(false, Ordering::SeqCst);
    assert!(cached.lookup("ada").await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn password_is_always_checked_by_the_provider() {
    let (provider, cached) = cached_provider();
    for count in 1..=3 {
        assert!(cached.authenticate("ada", "right").await.is_ok());
        assert_eq!(provider.requests(), count);
    }
    let wrong = cached.authenticate("ada", "wrong").await;
    assert!(matches!(wrong, Err(IdentityError::InvalidCredentials)));
    provider.0.down.store(true, Ordering::SeqCst);
    let down = cached.authenticate("ada", "right").await;
    assert!(matches!(down, Err(IdentityError::Unavailable { .. })));
}

#[tokio::test(start_paused = true)]
async fn successful_login_fills_the_cache_and_a_failed_one_keeps_it() {
    let (provider, cached) = cached_provider();
    assert!(cached.authenticate("ada", "right").await.is_ok());
    assert!(cached.authenticate("ada", "wrong").await.is_err());
    let requests = provider.requests();
    assert!(cached.lookup("ada").await.unwrap().is_some());
    assert_eq!(provider.requests(), requests);
}

#[tokio::test(start_paused = true)]
async fn cache_evicts_the_oldest_entry_at_capacity() {
    let (provider, cached) = cached_provider();
    for number in 0..CACHE_CAPACITY + 10 {
        cached.lookup(&format!("u{number}")).await.unwrap();
        tokio::time::advance(Duration::from_millis(1)).await;
    }
    assert_eq!(cached.accounts().len(), CACHE_CAPACITY);
    let requests = provider.requests();
    cached
        .lookup(&format!("u{}", CACHE_CAPACITY + 9))
        .await
        .unwrap();
    assert_eq!(
        provider.requests(),
        requests,
        "the newest entry is not cached"
    );
    cached.lookup("u0").await.unwrap();
    assert_eq!(
        provider.requests(),
        requests + 1,
        "the oldest entry is still cached"
    );
}

#[tokio::test(start_paused = true)]
async fn failed_refresh_removes_the_entry() {
    let failures: [fn(&MockState) -> &AtomicBool; 2] = [|mock| &mock.empty, |mock| &mock.down];
    for failure in failures {
        let (provider, cached) = cached_provider();
        assert!(cached.lookup("ada").await.unwrap().is_some());
        failure(&provider.0).store(true, Ordering::SeqCst);
        tokio::time::advance(TTL).await;
        assert!(!matches!(cached.lookup("ada").await, Ok(Some(_))));
        assert!(cached.accounts().is_empty());
    }
}

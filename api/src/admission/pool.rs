//! A pool of permits, which stand for counts or bytes. Clients share it by dynamic thresholds
//! (Choudhury and Hahne, 1998).
//!
//! A client may hold at most as many permits as are free, up to a fixed limit. A single greedy
//! client gets half of the pool, `n` of them get a share of 1/(n+1) each, and an equal share stays
//! free for the next client. A pool with a [reserve](PoolSize::reserve) has fixed shares instead.

use std::collections::HashMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use model::users::UserName;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::service::error::Error;

/// Length of the IPv6 prefix that a provider assigns to a site. Hosts choose the remaining bits.
const IPV6_PREFIX: u32 = 64;

/// The client that a request counts against.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Client {
    /// An authenticated user, from any address.
    User(UserName),
    /// All requests without a valid token from one address, or from one /64 network of IPv6.
    Address(IpAddr),
}

impl Client {
    /// The client for an address without a user.
    pub(crate) fn at(address: IpAddr) -> Client {
        let address = match address.to_canonical() {
            IpAddr::V6(address) => {
                let network = u128::MAX << (Ipv6Addr::BITS - IPV6_PREFIX);
                IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & network))
            }
            address @ IpAddr::V4(_) => address,
        };
        Client::Address(address)
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Client::User(name) => write!(f, "{name}"),
            Client::Address(address) => write!(f, "{address} (without a token)"),
        }
    }
}

/// Size of a pool.
#[derive(Clone, Copy, Debug)]
struct PoolSize {
    /// Name of the limited resource in the plural, for error messages.
    resource: &'static str,
    /// Number of permits in the pool.
    total: usize,
    /// Maximum number of permits per client.
    per_client: usize,
    /// Maximum number of [active](Permit::active) permits per client.
    active: usize,
    /// If set, shares do not shrink under load, and a client may hold this many permits even if
    /// the pool is exhausted.
    reserve: Option<usize>,
}

/// A pool of permits. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    size: PoolSize,
    in_use: Mutex<PoolUsage>,
}

#[derive(Debug, Default)]
struct PoolUsage {
    total: usize,
    by_client: HashMap<Client, Share>,
}

#[derive(Debug)]
struct Share {
    in_use: usize,
    active: Arc<Semaphore>,
}

/// Permits of one client. They return to the pool when this is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    pool: Pool,
    client: Client,
    count: usize,
    active: Arc<Semaphore>,
    /// Set by [`Permit::activate`].
    turn: Option<OwnedSemaphorePermit>,
}

impl Pool {
    /// A pool in which one permit of each client can be active.
    pub(super) fn new(resource: &'static str, total: usize, per_client: usize) -> Pool {
        Pool::of_size(PoolSize {
            resource,
            total,
            per_client,
            active: 1,
            reserve: None,
        })
    }

    /// An empty pool of this size, with another [`PoolSize::active`].
    pub(super) fn with_active(self, active: usize) -> Pool {
        Pool::of_size(PoolSize {
            active,
            ..self.0.size
        })
    }

    /// An empty pool of this size, with a [`PoolSize::reserve`].
    pub(super) fn with_reserve(self, reserve: usize) -> Pool {
        Pool::of_size(PoolSize {
            reserve: Some(reserve),
            ..self.0.size
        })
    }

    fn of_size(size: PoolSize) -> Pool {
        let in_use = Mutex::default();
        Pool(Arc::new(Shared { size, in_use }))
    }

    /// Takes permits for a client.
    ///
    /// # Errors
    /// "Too many requests" if the client has used up its share, "overloaded" if the pool is
    /// exhausted.
    pub(crate) fn acquire(&self, client: &Client, count: usize) -> Result<Permit, Error> {
        self.acquire_as(client, count, false)
    }

    /// Like [`Pool::acquire`]. For administrators, only the limit per client applies.
    pub(crate) fn acquire_as(
        &self,
        client: &Client,
        count: usize,
        is_admin: bool,
    ) -> Result<Permit, Error> {
        let PoolSize {
            resource,
            total,
            per_client,
            reserve,
            ..
        } = self.0.size;
        let mut in_use = self.lock();
        let own = in_use.by_client.get(client).map_or(0, |share| share.in_use);
        let free = total.saturating_sub(in_use.total);
        let has_room = match reserve {
            Some(reserve) => count <= free || own + count <= reserve,
            None => own + count <= free,
        };
        if own + count <= per_client && (has_room || is_admin) {
            return Ok(self.add(&mut in_use, client, count));
        }
        drop(in_use);
        if own == 0 && count <= per_client {
            let detail = format!("too many {resource}: all clients together have {total}");
            return Err(Error::overloaded(detail));
        }
        let mut detail = format!("too many {resource}: {client} has {own}, at most {per_client}");
        if !is_admin {
            detail.push_str(" (reduced under load)");
        }
        Err(Error::slow_down(detail, 1))
    }

    /// Number of permits in use.
    pub(crate) fn in_use(&self) -> usize {
        self.lock().total
    }

    fn add(&self, in_use: &mut PoolUsage, client: &Client, count: usize) -> Permit {
        let share = in_use
            .by_client
            .entry(client.clone())
            .or_insert_with(|| Share {
                in_use: 0,
                active: Arc::new(Semaphore::new(self.0.size.active)),
            });
        share.in_use += count;
        let active = share.active.clone();
        in_use.total += count;
        Permit {
            pool: self.clone(),
            client: client.clone(),
            count,
            active,
            turn: None,
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, PoolUsage> {
        self.0.in_use.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit {
    /// Takes more permits from the same pool.
    ///
    /// # Errors
    /// See [`Pool::acquire`].
    pub(crate) fn grow(&mut self, more: usize) -> Result<(), Error> {
        self.merge(self.pool.acquire(&self.client, more)?);
        Ok(())
    }

    /// Takes over permits of the same pool and client.
    pub(crate) fn merge(&mut self, mut other: Permit) {
        self.count += std::mem::take(&mut other.count);
    }

    /// Takes or returns permits, to hold `count` of them.
    ///
    /// # Errors
    /// See [`Pool::acquire`]. Returning permits never fails.
    pub(crate) fn resize(&mut self, count: usize) -> Result<(), Error> {
        if count > self.count {
            return self.grow(count - self.count);
        }
        if count < self.count {
            drop(Permit {
                pool: self.pool.clone(),
                client: self.client.clone(),
                count: self.count - count,
                active: self.active.clone(),
                turn: None,
            });
            self.count = count;
        }
        Ok(())
    }

    /// Number of permits.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Waits until the client has fewer than [`PoolSize::active`] active permits, so that only a
    /// few of its concurrent requests compete with those of other clients.
    pub(crate) async fn active(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.active.clone().acquire_owned().await.ok()
    }

    /// Like [`Permit::active`], until this permit is dropped. The request counts `weight` times;
    /// one that exceeds the limit by itself waits until no other is active.
    pub(crate) async fn activate(mut self, weight: usize) -> Permit {
        let weight = u32::try_from(weight.min(self.pool.0.size.active)).unwrap_or(u32::MAX);
        self.turn = self.active.clone().acquire_many_owned(weight).await.ok();
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut in_use = self.pool.lock();
        in_use.total -= self.count;
        if let Some(share) = in_use.by_client.get_mut(&self.client) {
            share.in_use -= self.count;
            if share.in_use == 0 {
                in_use.by_client.remove(&self.client);
            }
        }
    }
}

/// Runs `work` in its own task, and holds `permits` until it ends.
///
/// The future of a request is dropped when its client disconnects, but proposals and work on
/// blocking threads continue. Releasing their permits then would let clients evade all limits.
///
/// # Errors
/// If the runtime shuts down.
pub(crate) async fn run_to_completion<T: Send + 'static>(
    permits: impl Send + 'static,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Error> {
    let task = tokio::spawn(async move {
        let _permits = permits;
        work.await
    });
    task.await.map_err(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(error) => Error::internal(error.to_string()),
    })
}

/// Holds `permit` until the connection has sent and dropped the bytes of a response.
pub(crate) fn hold_until_sent(bytes: Bytes, permit: impl Send + 'static) -> Bytes {
    struct Unsent<P> {
        bytes: Bytes,
        _permit: P,
    }

    impl<P> AsRef<[u8]> for Unsent<P> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    Bytes::from_owner(Unsent {
        bytes,
        _permit: permit,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::error::Code;

    fn pool(total: usize, per_client: usize) -> Pool {
        Pool::new("things", total, per_client)
    }

    fn user(name: &str) -> Client {
        Client::User(name.into())
    }

    /// Takes permits until the client is rejected.
    fn fill(pool: &Pool, client: &Client) -> Vec<Permit> {
        std::iter::from_fn(|| pool.acquire(client, 1).ok()).collect()
    }

    #[test]
    fn greedy_clients_leave_a_share_free() {
        let pool = pool(120, 100);
        let mallory = fill(&pool, &user("mallory"));
        assert_eq!(mallory.len(), 60);
        let trudy = fill(&pool, &user("trudy"));
        assert_eq!(trudy.len(), 30);
        assert!(pool.acquire(&user("mallory"), 1).is_err());
        assert!(pool.acquire(&user("alice"), 30).is_ok());
        drop((mallory, trudy));
        assert_eq!(pool.in_use(), 0);
        assert!(pool.lock().by_client.is_empty());
    }

    #[test]
    fn client_limit_holds_in_an_empty_pool() {
        let pool = pool(120, 10);
        let in_use = fill(&pool, &user("alice"));
        assert_eq!(in_use.len(), 10);
        let error = pool.acquire(&user("alice"), 1).err().unwrap();
        assert_eq!(error.code, Code::TooManyRequests);
        assert!(error.detail.contains("alice has 10, at most 10"));
    }

    #[test]
    fn full_pool_rejects_new_clients_unless_privileged() {
        let pool = pool(4, 4);
        let names = ["a", "b", "c", "d"];
        let in_use: Vec<_> = names
            .map(|name| pool.acquire(&user(name), 1).unwrap())
            .into();
        let error = pool.acquire(&user("e"), 1).err().unwrap();
        assert_eq!(error.code, Code::Overloaded);
        let admin = pool.acquire_as(&user("admin"), 1, true).unwrap();
        assert_eq!(pool.in_use(), 5);
        assert!(pool.acquire_as(&user("admin"), 4, true).is_err());
        drop((in_use, admin));
        assert_eq!(pool.in_use(), 0);
    }

    #[test]
    fn permits_grow_within_the_share() {
        let pool = pool(100, 100);
        let mut permit = pool.acquire(&user("alice"), 30).unwrap();
        permit.grow(5).unwrap();
        assert!(permit.grow(40).is_err());
        assert_eq!((permit.count(), pool.in_use()), (35, 35));
        assert!(permit.resize(90).is_err());
        permit.resize(10).unwrap();
        assert_eq!((permit.count(), pool.in_use()), (10, 10));
        drop(permit);
        assert_eq!(pool.in_use(), 0);
    }

    #[test]
    fn ipv6_hosts_count_by_their_network() {
        let at = |text: &str| Client::at(text.parse().unwrap());
        assert_eq!(at("2001:db8::1"), at("2001:db8::ffff:1"));
        assert_ne!(at("2001:db8::1"), at("2001:db8:0:1::1"));
        assert_eq!(at("::ffff:10.0.0.1"), at("10.0.0.1"));
        assert_ne!(at("10.0.0.2"), at("10.0.0.1"));
    }
}

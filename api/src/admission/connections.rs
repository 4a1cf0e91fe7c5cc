//! Connection limits, and eviction of connections without a user.
//!
//! A connection counts against its address until a request on it is authenticated, then against
//! that user. If an address has too many connections without a user, its oldest one is closed, so
//! that idle connections do not lock out new ones. If even the oldest is young, the new connection
//! is rejected instead, because the others may be about to send a request. If all addresses
//! together have too many, the address with the most loses its oldest connection, whatever its age.
//! Connections of users are never evicted.

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::extract::Request;
use axum_server::accept::Accept;
use futures_util::FutureExt;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tower::Service;

use super::pool::{Client, Permit, Pool};
use super::rate::RateLimit;
use crate::limits::{
    ANONYMOUS_CONNECTION_AGE_MIN, ANONYMOUS_CONNECTIONS_MAX, ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX,
    CONNECTION_INTERVAL, CONNECTIONS_BURST, UNFINISHED_REQUESTS_MAX,
};
use crate::service::error::Error;
use crate::write_timeout::WriteTimeout;

/// All open connections of a server.
#[derive(Debug)]
pub(crate) struct Connections {
    anonymous: Mutex<Anonymous>,
    users: Pool,
    rate: RateLimit<Client>,
}

/// Connections without a user, oldest first.
#[derive(Debug, Default)]
struct Anonymous {
    next: u64,
    open: BTreeMap<u64, Unauthenticated>,
}

#[derive(Debug)]
struct Unauthenticated {
    client: Client,
    since: Instant,
    close: CancellationToken,
}

/// An open connection. Requests have it as an extension.
#[derive(Clone, Debug)]
pub(crate) struct Connection(Arc<ConnectionState>);

#[derive(Debug)]
struct ConnectionState {
    id: u64,
    connections: Arc<Connections>,
    close: CancellationToken,
    has_write_timeout: Arc<AtomicBool>,
    user: Mutex<Option<Permit>>,
    unfinished: Arc<Semaphore>,
}

impl Connections {
    /// Creates the limits of a server, with this pool for the connections of users.
    pub(crate) fn new(users: Pool) -> Arc<Connections> {
        Arc::new(Connections {
            anonymous: Mutex::default(),
            users,
            rate: RateLimit::new(CONNECTIONS_BURST, CONNECTION_INTERVAL),
        })
    }

    /// Registers a new connection. `None` if its address opens too many.
    pub(crate) fn open(self: &Arc<Self>, address: IpAddr, now: Instant) -> Option<Connection> {
        let client = Client::at(address);
        let close = CancellationToken::new();
        self.rate.acquire(client.clone(), now).ok()?;
        let mut anonymous = self.lock();
        if let Some(id) = anonymous.connection_to_evict(&client) {
            let oldest = anonymous.open.get(&id)?;
            let is_young = now.duration_since(oldest.since) < ANONYMOUS_CONNECTION_AGE_MIN;
            if is_young && oldest.client == client {
                return None;
            }
            tracing::debug!(client = %oldest.client, "too many connections, closing the oldest");
            oldest.close.cancel();
            anonymous.open.remove(&id);
        }
        let id = anonymous.next;
        anonymous.next += 1;
        let opened = Unauthenticated {
            client,
            since: now,
            close: close.clone(),
        };
        anonymous.open.insert(id, opened);
        drop(anonymous);
        Some(Connection(Arc::new(ConnectionState {
            id,
            connections: self.clone(),
            close,
            has_write_timeout: Arc::new(AtomicBool::new(true)),
            user: Mutex::default(),
            unfinished: Arc::new(Semaphore::new(UNFINISHED_REQUESTS_MAX)),
        })))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Anonymous> {
        self.anonymous
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Anonymous {
    /// The connection to close before this client may open another one.
    fn connection_to_evict(&self, client: &Client) -> Option<u64> {
        let mut counts: HashMap<&Client, usize> = HashMap::new();
        for open in self.open.values() {
            *counts.entry(&open.client).or_default() += 1;
        }
        let own = counts.get(client).copied().unwrap_or(0);
        let busiest = if own >= ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX {
            client
        } else if self.open.len() >= ANONYMOUS_CONNECTIONS_MAX {
            let most = counts.into_iter().max_by_key(|(_, count)| *count);
            most.map(|(client, _)| client)?
        } else {
            return None;
        };
        let mut open = self.open.iter();
        open.find(|(_, open)| open.client == *busiest)
            .map(|(id, _)| *id)
    }
}

impl Connection {
    /// Cancelled when the connection must be closed in favor of another.
    pub(crate) fn evicted(&self) -> CancellationToken {
        self.0.close.clone()
    }

    /// Counts the connection against a user. Later calls have no effect.
    ///
    /// # Errors
    /// "Too many requests" if the user has too many connections.
    pub(crate) fn set_user(
        &self,
        admit: impl FnOnce(&Pool) -> Result<Permit, Error>,
    ) -> Result<(), Error> {
        let mut user = self.0.user.lock().unwrap_or_else(PoisonError::into_inner);
        if user.is_some() {
            return Ok(());
        }
        *user = Some(admit(&self.0.connections.users)?);
        drop(user);
        let anonymous = self.0.connections.lock().open.remove(&self.0.id);
        if let Some(connection) = anonymous {
            // Many users can share an address: only count connections without a user.
            self.0.connections.rate.refund(&connection.client, 1);
        }
        Ok(())
    }

    /// Lets the client stop reading for any time. For protocols with a keep-alive of their own.
    pub(crate) fn disable_write_timeout(&self) {
        self.0.has_write_timeout.store(false, Ordering::Relaxed);
    }

    /// Takes a permit for a request whose body is read before the client is authenticated.
    ///
    /// # Errors
    /// "Too many requests" if the connection has too many of them.
    pub(crate) fn acquire_unfinished(&self) -> Result<OwnedSemaphorePermit, Error> {
        self.0.unfinished.clone().try_acquire_owned().map_err(|_| {
            let detail =
                format!("this connection has {UNFINISHED_REQUESTS_MAX} unfinished requests");
            Error::slow_down(detail, 1)
        })
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        self.connections.lock().open.remove(&self.id);
    }
}

/// An acceptor that enforces the connection limits, also during the TLS handshake.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimit<A> {
    inner: A,
    connections: Arc<Connections>,
}

impl<A> ConnectionLimit<A> {
    pub(crate) fn new(inner: A, connections: Arc<Connections>) -> Self {
        ConnectionLimit { inner, connections }
    }
}

type Accepting<St, Se> = Pin<Box<dyn Future<Output = io::Result<(St, Se)>> + Send>>;

impl<S, A> Accept<TcpStream, S> for ConnectionLimit<A>
where
    A: Accept<TcpStream, S>,
    A::Future: Send + 'static,
    A::Stream: 'static,
    A::Service: 'static,
    S: Send + 'static,
{
    type Stream = WriteTimeout<A::Stream>;
    type Service = WithConnection<A::Service>;
    type Future = Accepting<Self::Stream, Self::Service>;

    fn accept(&self, stream: TcpStream, service: S) -> Self::Future {
        let address = match stream.peer_addr() {
            Ok(address) => address.ip(),
            Err(error) => return Box::pin(async move { Err(error) }),
        };
        // A busy head that made handshakes for clients that have given up would stay too busy for
        // their retries.
        let readiness = stream.ready(Interest::READABLE).now_or_never();
        if matches!(readiness, Some(Ok(ready)) if ready.is_read_closed()) {
            return Box::pin(async { Err(io::ErrorKind::ConnectionAborted.into()) });
        }
        let Some(connection) = self.connections.open(address, Instant::now()) else {
            let error = io::Error::new(io::ErrorKind::ResourceBusy, "too many new connections");
            return Box::pin(async move { Err(error) });
        };
        let accepted = self.inner.accept(stream, service);
        Box::pin(async move {
            let close = connection.evicted();
            let (stream, inner) = tokio::select! {
                accepted = accepted => accepted?,
                () = close.cancelled() => return Err(io::ErrorKind::ConnectionAborted.into()),
            };
            Ok((
                WriteTimeout::new(stream, close, connection.0.has_write_timeout.clone()),
                WithConnection { inner, connection },
            ))
        })
    }
}

/// The service of a connection, which adds the [`Connection`] to its requests.
#[derive(Clone, Debug)]
pub(crate) struct WithConnection<S> {
    inner: S,
    connection: Connection,
}

impl<S, B> Service<Request<B>> for WithConnection<S>
where
    S: Service<Request<B>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        request.extensions_mut().insert(self.connection.clone());
        self.inner.call(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_open(connections: &Arc<Connections>, host: u8, now: Instant) -> Option<Connection> {
        connections.open(IpAddr::from([192, 0, 2, host]), now)
    }

    fn open(connections: &Arc<Connections>, host: u8) -> Connection {
        try_open(connections, host, Instant::now()).unwrap()
    }

    fn later() -> Instant {
        Instant::now() + ANONYMOUS_CONNECTION_AGE_MIN
    }

    #[tokio::test]
    async fn client_that_has_given_up_gets_no_handshake() {
        let connections = Connections::new(Pool::new("connections", 1, 1));
        let acceptor =
            ConnectionLimit::new(axum_server::accept::NoDelayAcceptor::new(), connections);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        for is_waiting in [true, false] {
            let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            io::Write::write_all(&mut client, b"hello").unwrap();
            let _client = is_waiting.then_some(client);
            let (stream, _) = listener.accept().await.unwrap();
            while stream
                .ready(Interest::READABLE)
                .await
                .unwrap()
                .is_read_closed()
                == is_waiting
            {
                tokio::task::yield_now().await;
            }
            assert_eq!(acceptor.accept(stream, ()).await.is_ok(), is_waiting);
        }
    }

    #[test]
    fn full_address_loses_its_oldest_connection_and_others_none() {
        let connections = Connections::new(Pool::new("connections", 1, 1));
        let other = open(&connections, 2);
        let opened: Vec<_> = (0..ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX)
            .map(|_| open(&connections, 1))
            .collect();
        // Too young to be closed.
        assert!(try_open(&connections, 1, Instant::now()).is_none());
        let newest = try_open(&connections, 1, later()).unwrap();
        let closed = |connection: &Connection| connection.0.close.is_cancelled();
        assert!(closed(&opened[0]));
        assert!(!opened[1..].iter().any(closed));
        assert!(!closed(&other));
        drop((opened, other, newest));
        assert!(connections.lock().open.is_empty());
    }

    #[test]
    fn full_server_closes_a_connection_of_the_busiest_address() {
        let connections = Connections::new(Pool::new("connections", 1, 1));
        let one = open(&connections, 0);
        let addresses = ANONYMOUS_CONNECTIONS_MAX / ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX;
        let addresses = 1..=u8::try_from(addresses).unwrap();
        let opened: Vec<_> = addresses
            .flat_map(|host| [host].repeat(ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX))
            .filter_map(|host| try_open(&connections, host, Instant::now()))
            .collect();
        // Young connections are evicted in favor of other addresses.
        let newest = open(&connections, 100);
        assert_eq!(connections.lock().open.len(), ANONYMOUS_CONNECTIONS_MAX);
        assert!(!one.0.close.is_cancelled());
        assert!(!newest.0.close.is_cancelled());
        let closed = opened
            .iter()
            .filter(|connection| connection.0.close.is_cancelled());
        assert_eq!(closed.count(), 2);
    }
}

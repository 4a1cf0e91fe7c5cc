//! A QUIC connection between two nodes.

mod stream;

use std::sync::{Arc, Weak};

use quinn::ConnectionError;
use quinn::crypto::rustls::HandshakeData;
use rustls::pki_types::CertificateDer;

pub use stream::{FrameReceiver, FrameSender, Stream};

use crate::authz::PeerRole;
use crate::error::TransportError;
use crate::limits;
use crate::protocol::Protocol;
use crate::tls::Peer;

/// Application close code: regular shutdown.
pub(super) const CLOSED: u32 = 0;
/// Application close code: the peer is not allowed to connect or sent a message it may not send.
pub(super) const FORBIDDEN: u32 = 1;

/// QUIC error codes in this range carry a TLS alert in their low byte (RFC 9001, 4.8).
const TLS_ALERTS: std::ops::Range<u64> = 0x100..0x200;
/// `certificate_expired` (RFC 8446, 6).
const CERTIFICATE_EXPIRED: u64 = 0x100 + 45;
/// `no_application_protocol` (RFC 7301): the peer runs an incompatible version of GO-Docker.
const NO_APPLICATION_PROTOCOL: u64 = 0x100 + 120;

/// An authenticated connection. Clones share it.
///
/// It is closed by either side, by the idle timeout, or when the last clone and the last of its
/// streams are dropped. Data sent just before may then be lost: wait for a response or for
/// [`Connection::closed`].
#[derive(Clone, Debug)]
pub struct Connection(Arc<ConnectionInner>);

#[derive(Debug)]
struct ConnectionInner {
    quic: quinn::Connection,
    protocol: Protocol,
    version: u8,
    peer: Option<Peer>,
    /// Each half of an open stream has a clone.
    streams: Arc<()>,
}

/// A weak reference to a connection, which does not keep it open.
pub(super) struct WeakConnection {
    inner: Weak<ConnectionInner>,
}

impl Connection {
    pub(super) fn new(
        quic: quinn::Connection,
        protocol: Protocol,
        peer: Option<Peer>,
    ) -> Connection {
        Connection(Arc::new(ConnectionInner {
            version: negotiated(&quic).map_or(versioned::FIRST, |(_, version)| version),
            quic,
            protocol,
            peer,
            streams: Arc::default(),
        }))
    }

    /// The peer's identity; `None` for a joining node.
    pub fn peer(&self) -> Option<Peer> {
        self.0.peer
    }

    /// The negotiated protocol.
    pub fn protocol(&self) -> Protocol {
        self.0.protocol
    }

    /// The newest version of messages that both nodes read.
    pub fn version(&self) -> u8 {
        self.0.version
    }

    /// The peer's role, which determines the messages it may send.
    pub fn peer_role(&self) -> PeerRole {
        PeerRole::of_remote(self.0.protocol, self.0.quic.side())
    }

    /// The peer's address.
    pub fn remote_addr(&self) -> std::net::SocketAddr {
        self.0.quic.remote_address()
    }

    /// Opens a stream. The peer sees it with the first frame. Waits while the number of open
    /// streams is at the peer's limit. Cancel safe.
    ///
    /// # Errors
    /// As [`Connection::closed`].
    pub async fn open(&self) -> Result<Stream, TransportError> {
        let opened = self.0.quic.open_bi().await;
        let (send, receive) = opened.map_err(|error| self.close_error(error))?;
        Ok(Stream::new(self, send, receive))
    }

    /// Accepts the next stream that the peer opens. Cancel safe.
    ///
    /// # Errors
    /// As [`Connection::closed`].
    pub async fn accept(&self) -> Result<Stream, TransportError> {
        let accepted = self.0.quic.accept_bi().await;
        let (send, receive) = accepted.map_err(|error| self.close_error(error))?;
        Ok(Stream::new(self, send, receive))
    }

    /// Closes the connection and sends the reason to the peer.
    pub fn close(&self, reason: &str) {
        self.0.quic.close(CLOSED.into(), reason.as_bytes());
    }

    pub(super) fn forbid(&self, reason: &str) {
        self.0.quic.close(FORBIDDEN.into(), reason.as_bytes());
    }

    /// True if the connection is not closed.
    pub fn is_open(&self) -> bool {
        self.0.quic.close_reason().is_none()
    }

    /// True if a stream of the connection has not been dropped.
    pub fn has_streams(&self) -> bool {
        Arc::strong_count(&self.0.streams) > 1
    }

    /// Number of UDP datagrams received from the peer, including acknowledgements and keep-alives.
    pub fn received_datagrams(&self) -> u64 {
        self.0.quic.stats().udp_rx.datagrams
    }

    /// Waits until the connection is closed. Returns [`TransportError::Closed`], or why the peer
    /// rejected this node: [`TransportError::Forbidden`], [`TransportError::Untrusted`],
    /// [`TransportError::OwnExpired`].
    pub async fn closed(&self) -> TransportError {
        let error = self.0.quic.closed().await;
        self.close_error(error)
    }

    /// Converts the close reason of QUIC.
    fn close_error(&self, error: ConnectionError) -> TransportError {
        let addr = self.remote_addr().to_string();
        match error {
            ConnectionError::ApplicationClosed(close) => {
                let reason = String::from_utf8_lossy(&close.reason).into_owned();
                if close.error_code == FORBIDDEN.into() {
                    TransportError::Forbidden(reason)
                } else {
                    TransportError::Closed(reason)
                }
            }
            other => rejected_by_tls(&other, &addr)
                .unwrap_or_else(|| TransportError::Closed(other.to_string())),
        }
    }

    pub(super) fn downgrade(&self) -> WeakConnection {
        WeakConnection {
            inner: Arc::downgrade(&self.0),
        }
    }
}

impl WeakConnection {
    pub(super) fn upgrade(&self) -> Option<Connection> {
        self.inner.upgrade().map(Connection)
    }

    pub(super) fn is_open(&self) -> bool {
        self.upgrade()
            .is_some_and(|connection| connection.is_open())
    }
}

/// Replaces the limits of a joining node by those of an authenticated peer.
pub(super) fn raise_limits(quic: &quinn::Connection, protocol: Protocol) {
    let streams = match protocol {
        Protocol::Raft => limits::STREAMS_MAX,
        Protocol::Worker => limits::WORKER_STREAMS_MAX,
        Protocol::Data => 0,
        Protocol::Join | Protocol::Renew => limits::JOIN_STREAMS_MAX,
        Protocol::Images => limits::IMAGE_STREAMS_MAX,
        Protocol::Uploads => limits::UPLOAD_STREAMS_MAX,
        Protocol::Calls => limits::CALL_STREAMS_MAX,
    };
    quic.set_max_concurrent_bi_streams(streams.into());
    let window = match protocol == Protocol::Images {
        true => limits::IMAGE_WINDOW,
        false => limits::CONNECTION_WINDOW,
    };
    quic.set_receive_window(window.into());
    quic.set_send_window(u64::from(window));
}

/// The certificate that the peer sent, if any.
pub(super) fn certificate(quic: &quinn::Connection) -> Option<CertificateDer<'static>> {
    let chain = quic
        .peer_identity()?
        .downcast::<Vec<CertificateDer<'static>>>()
        .ok()?;
    chain.first().cloned()
}

/// Returns the matching error if TLS closed the connection.
pub(super) fn rejected_by_tls(error: &ConnectionError, addr: &str) -> Option<TransportError> {
    let (code, detected_here) = match error {
        ConnectionError::TransportError(error) => (u64::from(error.code), true),
        ConnectionError::ConnectionClosed(close) => (u64::from(close.error_code), false),
        ConnectionError::VersionMismatch
        | ConnectionError::ApplicationClosed(_)
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => return None,
    };
    let (addr, reason) = (addr.to_owned(), error.to_string());
    match (code, detected_here) {
        (CERTIFICATE_EXPIRED, true) => Some(TransportError::PeerExpired { addr }),
        (CERTIFICATE_EXPIRED, false) => Some(TransportError::OwnExpired { addr }),
        (NO_APPLICATION_PROTOCOL, _) => Some(TransportError::Unreachable { addr, reason }),
        (code, _) if TLS_ALERTS.contains(&code) => Some(TransportError::Untrusted { addr, reason }),
        (_, _) => None,
    }
}

/// The protocol and the version that the handshake has selected.
pub(super) fn negotiated(quic: &quinn::Connection) -> Option<(Protocol, u8)> {
    let data = quic.handshake_data()?.downcast::<HandshakeData>().ok()?;
    Protocol::from_alpn(data.protocol.as_deref()?)
}

//! Opens QUIC connections, and configures QUIC for clients and servers.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{ConnectionError, TransportConfig};

use super::connection::{self, Connection};
use crate::error::TransportError;
use crate::limits;
use crate::protocol::Protocol;
use crate::tls::{self, Identity, VerifiedClientConfig};

/// Binds a client socket to any free port: dual-stack if the system has IPv6, otherwise IPv4.
pub(crate) fn client_endpoint() -> Result<quinn::Endpoint, TransportError> {
    let dual_stack = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0));
    let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let bound = quinn::Endpoint::client(dual_stack).or_else(|_| quinn::Endpoint::client(ipv4));
    bound.map_err(|error| super::listen_error(ipv4.to_string(), &error))
}

/// Connects to `addr`. If a host name has several addresses, the first that responds is used.
pub(crate) async fn dial(
    quic: &quinn::Endpoint,
    addr: &str,
    verified: VerifiedClientConfig,
    protocol: Protocol,
) -> Result<Connection, TransportError> {
    let unreachable = |reason: String| TransportError::Unreachable {
        addr: addr.into(),
        reason,
    };
    let crypto = QuicClientConfig::try_from(verified.config)
        .map_err(|error| TransportError::Certificate(error.to_string()))?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    let keep_alive = match protocol {
        Protocol::Raft => limits::RAFT_KEEP_ALIVE_INTERVAL,
        Protocol::Worker
        | Protocol::Data
        | Protocol::Join
        | Protocol::Images
        | Protocol::Renew
        | Protocol::Calls
        | Protocol::Uploads => limits::KEEP_ALIVE_INTERVAL,
    };
    let (streams, window) = (limits::STREAMS_MAX, limits::CONNECTION_WINDOW);
    let mut transport = transport(streams, window, keep_alive);
    if protocol == Protocol::Data {
        transport.stream_receive_window(limits::DATA_STREAM_WINDOW.into());
        transport.receive_window(limits::DATA_CONNECTION_WINDOW.into());
    }
    if matches!(protocol, Protocol::Data | Protocol::Uploads) {
        let mut discovery = quinn::MtuDiscoveryConfig::default();
        discovery.upper_bound(limits::DATAGRAM_BYTES_MAX);
        transport.mtu_discovery_config(Some(discovery));
    }
    config.transport_config(Arc::new(transport));
    let connected = async {
        let targets = resolve(quic, addr).await.map_err(&unreachable)?;
        let timeout = limits::HANDSHAKE_TIMEOUT / u32::try_from(targets.len()).unwrap_or(u32::MAX);
        let mut last_error = unreachable("no address found".into());
        for target in targets {
            match handshake(quic, config.clone(), target, timeout).await {
                Ok(connection) => return Ok(connection),
                Err(DialError::NoResponse(reason)) => last_error = unreachable(reason),
                Err(DialError::Rejected(error)) => {
                    return Err(verified.rejection.take(addr).unwrap_or_else(|| {
                        connection::rejected_by_tls(&error, addr)
                            .unwrap_or_else(|| unreachable(error.to_string()))
                    }));
                }
            }
        }
        Err(last_error)
    };
    let connected = tokio::time::timeout(limits::HANDSHAKE_TIMEOUT, connected).await;
    let quic = connected.map_err(|_| unreachable("timed out".into()))??;
    let peer = connection::certificate(&quic).and_then(|cert| tls::peer_from_certificate(&cert));
    Ok(Connection::new(quic, protocol, peer.map(|(peer, _)| peer)))
}

/// Why the connection to one address failed.
enum DialError {
    /// No response: try the next address.
    NoResponse(String),
    /// The handshake was rejected by either side: do not try other addresses.
    Rejected(ConnectionError),
}

async fn handshake(
    quic: &quinn::Endpoint,
    config: quinn::ClientConfig,
    target: SocketAddr,
    timeout: Duration,
) -> Result<quinn::Connection, DialError> {
    // The server name is not verified: the verifier checks the node id in the certificate instead.
    let connecting = quic.connect_with(config, target, "node.godocker.internal");
    let connecting = connecting.map_err(|error| DialError::NoResponse(error.to_string()))?;
    match tokio::time::timeout(timeout, connecting).await {
        Ok(Ok(connection)) => Ok(connection),
        Ok(Err(ConnectionError::TimedOut)) | Err(_) => {
            Err(DialError::NoResponse("timed out".into()))
        }
        Ok(Err(error)) => Err(DialError::Rejected(error)),
    }
}

/// Resolves `addr` to the addresses that this socket can reach; at least one.
async fn resolve(quic: &quinn::Endpoint, addr: &str) -> Result<Vec<SocketAddr>, String> {
    let ipv6_socket = quic.local_addr().is_ok_and(|local| local.is_ipv6());
    // An IP address is parsed here, because the simulator has no name resolution.
    let addresses = match addr.parse::<SocketAddr>() {
        Ok(addr) => vec![addr],
        Err(_) => {
            let addresses = tokio::net::lookup_host(addr).await;
            addresses.map_err(|error| error.to_string())?.collect()
        }
    };
    let usable = |to: &SocketAddr| to.is_ipv4() || ipv6_socket;
    let usable: Vec<_> = addresses
        .into_iter()
        .filter(usable)
        .take(limits::ADDRESSES_MAX)
        .collect();
    if usable.is_empty() {
        return Err("no address of a supported IP version".into());
    }
    Ok(usable)
}

/// Server configuration. Clients start with the limits of joining nodes, until
/// [`connection::raise_limits`].
pub(super) fn server_config(identity: &Identity) -> Result<quinn::ServerConfig, TransportError> {
    let crypto = QuicServerConfig::try_from(tls::server_config(identity)?)
        .map_err(|error| TransportError::Certificate(error.to_string()))?;
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    let (streams, window) = (limits::JOIN_STREAMS_MAX, limits::JOIN_WINDOW);
    let transport = transport(streams, window, limits::KEEP_ALIVE_INTERVAL);
    config.transport_config(Arc::new(transport));
    Ok(config)
}

fn transport(streams: u32, window: u32, keep_alive: Duration) -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport.keep_alive_interval(Some(keep_alive));
    transport.max_idle_timeout(limits::IDLE_TIMEOUT.try_into().ok());
    transport.max_concurrent_bidi_streams(streams.into());
    transport.max_concurrent_uni_streams(0_u32.into());
    transport.datagram_receive_buffer_size(None);
    transport.stream_receive_window(limits::STREAM_WINDOW.into());
    transport.receive_window(window.into());
    transport.send_window(u64::from(window));
    transport.initial_rtt(limits::INITIAL_RTT);
    transport
}

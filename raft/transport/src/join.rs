//! Client side of joining a cluster: connects to a head that is verified by the CA's fingerprint.

use crate::endpoint::{self, Connection};
use crate::error::TransportError;
use crate::protocol::Protocol;
use crate::tls;

/// Connects to the head at `addr`. `ca` is the SHA-256 of the CA certificate; a head of another CA
/// is rejected in the handshake, before anything is sent to it.
///
/// # Errors
/// [`TransportError::Untrusted`] if the CA is a different one or did not sign the head's
/// certificate; [`TransportError::PeerExpired`], [`TransportError::Unreachable`].
pub async fn dial(addr: &str, ca: [u8; 32]) -> Result<Connection, TransportError> {
    dial_without_certificate(addr, ca, Protocol::Join).await
}

/// Connects to a head to renew this node's certificate, which may no longer be valid.
///
/// # Errors
/// As [`dial`].
pub async fn dial_for_renewal(addr: &str, ca: [u8; 32]) -> Result<Connection, TransportError> {
    dial_without_certificate(addr, ca, Protocol::Renew).await
}

async fn dial_without_certificate(
    addr: &str,
    ca: [u8; 32],
    protocol: Protocol,
) -> Result<Connection, TransportError> {
    let quic = endpoint::client_endpoint()?;
    endpoint::dial(&quic, addr, tls::join_config(ca, protocol)?, protocol).await
}

//! QUIC stateless reset (RFC 9000, 10.3) with a key that survives a restart.
//!
//! A restarted node resets the connections of its previous process, so peers reconnect at once.
//! Otherwise they would wait for the idle timeout
//! ([`limits::IDLE_TIMEOUT`](crate::limits::IDLE_TIMEOUT)). The reset key is derived from the
//! node's private key, so nobody else can reset its connections.

use std::sync::Arc;

use quinn::{ConnectionId, ConnectionIdGenerator, EndpointConfig};
use ring::hmac;
use sha2::{Digest, Sha256};

use crate::tls::Identity;

/// Length of a connection id in bytes.
const ID_BYTES: usize = 8;

/// Endpoint configuration whose reset tokens stay valid after a restart.
pub(super) fn config(identity: &Identity) -> EndpointConfig {
    let mut secret = Sha256::new();
    secret.update(b"godocker stateless reset");
    secret.update(identity.key_pem.as_bytes());
    let key = hmac::Key::new(hmac::HMAC_SHA256, &secret.finalize());
    let mut config = EndpointConfig::new(Arc::new(key));
    // quinn's default generator marks its ids with a per-process key and ignores packets with
    // other ids, so a restarted node would never answer them with a reset.
    config.cid_generator(|| Box::new(RandomIds));
    // Fails only for a size that UDP cannot carry.
    let _ = config.max_udp_payload_size(crate::limits::DATAGRAM_BYTES_MAX);
    config
}

/// Generates random connection ids.
struct RandomIds;

impl ConnectionIdGenerator for RandomIds {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut bytes = [0; ID_BYTES];
        let filled = getrandom::fill(&mut bytes);
        assert!(
            filled.is_ok(),
            "cannot read random numbers from the system: {filled:?}"
        );
        ConnectionId::new(&bytes)
    }

    fn cid_len(&self) -> usize {
        ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<std::time::Duration> {
        None
    }
}

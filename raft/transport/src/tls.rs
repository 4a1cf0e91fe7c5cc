//! The cluster's certificate authority (CA), node keys and certificates, and TLS configurations.
//!
//! The identity of a node is a DNS name in its certificate:
//! `node-ID.ROLE.CLUSTER.godocker.internal`. TLS 1.3 only, with *ring* as crypto provider. Keys are
//! ECDSA P-256, because browsers do not accept Ed25519 in certificates.

mod ca;
mod certificate;
mod cipher;
mod config;
mod https;
mod passphrase;
mod verify;

pub use ca::{Ca, NodeKey, request_key_hash};
pub use certificate::{CLOCK_SKEW, CaCertificate};
pub use cipher::SecretCipher;
pub(crate) use config::{VerifiedClientConfig, client_config, join_config, server_config};
pub use https::{HttpsCertificate, SiteCertificate};
pub use passphrase::PassphraseCipher;
pub(crate) use verify::{ExpectedPeer, peer_from_certificate};

use model::nodes::NodeRole;
use model::{ClusterId, NodeId};

use crate::error::TransportError;

/// The identity of the remote node, from its certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The node's id.
    pub node: NodeId,
    /// The node's role.
    pub role: NodeRole,
}

/// Identity and credentials of a node.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The role in its certificate.
    pub role: NodeRole,
    /// Its certificate, and the chain to older CAs if there are any, PEM.
    pub cert_pem: String,
    /// Its private key, PEM.
    pub key_pem: String,
    /// The certificate of the CA that it trusts, PEM.
    pub ca_pem: String,
}

impl core::fmt::Debug for Identity {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(
            f,
            "Identity(node {}, {:?}, cluster {})",
            self.node, self.role, self.cluster
        )
    }
}

/// Domain suffix of node names in certificates.
const DOMAIN: &str = "godocker.internal";

/// The DNS name of a node in its certificate.
fn node_name(node: NodeId, role: NodeRole, cluster: ClusterId) -> String {
    format!("node-{node}.{}.{cluster}.{DOMAIN}", role_name(role))
}

fn role_name(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Head => "head",
        NodeRole::Worker => "worker",
    }
}

fn cert_error(error: impl core::fmt::Display) -> TransportError {
    TransportError::Certificate(error.to_string())
}

/// Installs *ring* as the process-wide default crypto provider of rustls. Idempotent.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
pub fn install_crypto() {
    // An error means that a provider is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

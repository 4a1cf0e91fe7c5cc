//! TLS configurations for the QUIC protocols.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;

use super::verify::{ExpectedPeer, HeadVerifier, Rejection, TrustAnchor};
use super::{Identity, cert_error};
use crate::error::TransportError;
use crate::protocol::Protocol;

#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A client configuration, and the reason why its verifier rejected the server.
pub(crate) struct VerifiedClientConfig {
    pub(crate) config: rustls::ClientConfig,
    pub(crate) rejection: Arc<Rejection>,
}

struct Parsed {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
}

/// The chain includes the CA certificate, so that a joining node can check its fingerprint.
fn parse(identity: &Identity) -> Result<Parsed, TransportError> {
    let chain = CertificateDer::pem_slice_iter(identity.cert_pem.as_bytes());
    let mut chain = chain.collect::<Result<Vec<_>, _>>().map_err(cert_error)?;
    let ca = CertificateDer::from_pem_slice(identity.ca_pem.as_bytes()).map_err(cert_error)?;
    let key = PrivateKeyDer::from_pem_slice(identity.key_pem.as_bytes()).map_err(cert_error)?;
    let mut roots = RootCertStore::empty();
    roots.add(ca.clone()).map_err(cert_error)?;
    if !chain.contains(&ca) {
        chain.push(ca);
    }
    Ok(Parsed {
        chain,
        key,
        roots: Arc::new(roots),
    })
}

/// Server side of every QUIC protocol. Clients without a certificate can only join and renew.
pub(crate) fn server_config(identity: &Identity) -> Result<rustls::ServerConfig, TransportError> {
    let parsed = parse(identity)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(parsed.roots, provider())
        .allow_unauthenticated()
        .build()
        .map_err(cert_error)?;
    let mut config = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(cert_error)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(parsed.chain, parsed.key)
        .map_err(cert_error)?;
    config.alpn_protocols = Protocol::ALL
        .into_iter()
        .flat_map(Protocol::alpn_names)
        .collect();
    // No session resumption: every connection verifies the client certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

/// Client side for a node of the cluster.
pub(crate) fn client_config(
    identity: &Identity,
    expect: ExpectedPeer,
    protocol: Protocol,
) -> Result<VerifiedClientConfig, TransportError> {
    let parsed = parse(identity)?;
    let (provider, roots) = (provider(), TrustAnchor::Certificate(parsed.roots));
    let verifier = HeadVerifier::new(roots, Some(identity.cluster), expect, &provider);
    let rejection = verifier.rejection.clone();
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(cert_error)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_auth_cert(parsed.chain, parsed.key)
        .map_err(cert_error)?;
    config.alpn_protocols = protocol.alpn_names().collect();
    Ok(VerifiedClientConfig { config, rejection })
}

/// Client side for a node without a valid certificate, which knows the SHA-256 of the CA's.
pub(crate) fn join_config(
    ca: [u8; 32],
    protocol: Protocol,
) -> Result<VerifiedClientConfig, TransportError> {
    let provider = provider();
    let verifier = HeadVerifier::new(
        TrustAnchor::Fingerprint(ca),
        None,
        ExpectedPeer::AnyHead,
        &provider,
    );
    let rejection = verifier.rejection.clone();
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(cert_error)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = protocol.alpn_names().collect();
    Ok(VerifiedClientConfig { config, rejection })
}

pub(super) fn certified_key(identity: &Identity) -> Result<Arc<CertifiedKey>, TransportError> {
    let parsed = parse(identity)?;
    let key = CertifiedKey::from_der(parsed.chain, parsed.key, &provider());
    key.map(Arc::new).map_err(cert_error)
}

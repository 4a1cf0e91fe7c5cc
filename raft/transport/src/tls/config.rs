//! TLS configurations for the QUIC protocols and the REST API.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;

use super::verify::{ExpectedPeer, HeadVerifier, Rejection, TrustAnchor};
use super::{Identity, cert_error};
use crate::error::TransportError;
use crate::protocol::Protocol;

fn provider() -> Arc<CryptoProvider> {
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
    let own = CertificateDer::from_pem_slice(identity.cert_pem.as_bytes()).map_err(cert_error)?;
    let ca = CertificateDer::from_pem_slice(identity.ca_pem.as_bytes()).map_err(cert_error)?;
    let key = PrivateKeyDer::from_pem_slice(identity.key_pem.as_bytes()).map_err(cert_error)?;
    let mut roots = RootCertStore::empty();
    roots.add(ca.clone()).map_err(cert_error)?;
    Ok(Parsed {
        chain: vec![own, ca],
        key,
        roots: Arc::new(roots),
    })
}

/// Server side of every QUIC protocol. Clients without a certificate can only join.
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
        .map(|protocol| protocol.alpn().to_vec())
        .to_vec();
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
    config.alpn_protocols = vec![protocol.alpn().to_vec()];
    Ok(VerifiedClientConfig { config, rejection })
}

/// Client side for a joining node, which knows only the SHA-256 of the CA certificate.
pub(crate) fn join_config(ca: [u8; 32]) -> Result<VerifiedClientConfig, TransportError> {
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
    config.alpn_protocols = vec![Protocol::Join.alpn().to_vec()];
    Ok(VerifiedClientConfig { config, rejection })
}

/// Server side of the REST API. Clients have no certificates.
///
/// # Errors
/// [`TransportError::Certificate`] if a certificate or key of the identity is malformed.
pub fn https_config(identity: &Identity) -> Result<rustls::ServerConfig, TransportError> {
    let parsed = parse(identity)?;
    let mut config = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(cert_error)?
        .with_no_client_auth()
        .with_single_cert(parsed.chain, parsed.key)
        .map_err(cert_error)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

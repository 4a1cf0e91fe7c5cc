//! TLS configurations for the QUIC protocols and the REST API.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};

use super::verify::{ExpectedPeer, HeadVerifier, Rejection, TrustAnchor};
use super::{Identity, cert_error};
use crate::error::TransportError;
use crate::protocol::Protocol;

#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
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

/// The certificate of the REST API, which can be replaced while the server runs.
#[derive(Debug)]
pub struct HttpsCertificate(RwLock<Arc<CertifiedKey>>);

impl HttpsCertificate {
    /// Uses the certificate of a node.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if it is malformed, or does not match the node's key.
    pub fn new(identity: &Identity) -> Result<Arc<HttpsCertificate>, TransportError> {
        let key = certified_key(identity)?;
        Ok(Arc::new(HttpsCertificate(RwLock::new(key))))
    }

    /// Uses another certificate for new connections.
    ///
    /// # Errors
    /// As [`HttpsCertificate::new`].
    pub fn replace(&self, identity: &Identity) -> Result<(), TransportError> {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = certified_key(identity)?;
        Ok(())
    }

    /// Server side of the REST API. Clients have no certificates.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if the crypto provider lacks TLS 1.3.
    pub fn server_config(self: Arc<Self>) -> Result<rustls::ServerConfig, TransportError> {
        let mut config = rustls::ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(cert_error)?
            .with_no_client_auth()
            .with_cert_resolver(self);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }
}

impl ResolvesServerCert for HttpsCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let key = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Some(key.clone())
    }
}

fn certified_key(identity: &Identity) -> Result<Arc<CertifiedKey>, TransportError> {
    let parsed = parse(identity)?;
    let key = CertifiedKey::from_der(parsed.chain, parsed.key, &provider());
    key.map(Arc::new).map_err(cert_error)
}

//! TLS configuration: which certificates of heads are trusted.
//!
//! No secrets are sent under [`ServerTrust::Insecure`]; `login` uses it once, to read a certificate
//! and compare its fingerprint.

use std::sync::{Arc, OnceLock};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, NamedGroup, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};

use crate::error::CliError;
use crate::parse;

/// Which server certificates are trusted.
#[derive(Clone, Copy, Debug)]
pub enum ServerTrust<'a> {
    /// Certificates signed by this CA (PEM).
    Ca(&'a str),
    /// Any certificate; only for reading public data.
    Insecure,
    /// Certificates that the operating system trusts, and those signed by this CA, if any.
    System(Option<&'a str>),
}

impl<'a> ServerTrust<'a> {
    /// The trust of a context. Without a CA, only that of the system is left.
    pub fn of(ca: Option<&'a str>, system_roots: bool) -> Self {
        ca.filter(|_| !system_roots)
            .map_or(ServerTrust::System(ca), ServerTrust::Ca)
    }

    /// The CA of the cluster (PEM), if it is known.
    pub fn ca(self) -> Option<&'a str> {
        match self {
            ServerTrust::Ca(pem) => Some(pem),
            ServerTrust::System(ca) => ca,
            ServerTrust::Insecure => None,
        }
    }
}

/// Creates the TLS client configuration.
///
/// # Errors
/// Returns an error if the CA certificate is invalid.
pub fn config(trust: ServerTrust<'_>) -> Result<ClientConfig, CliError> {
    let provider = Arc::new(provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| CliError::failed(error.to_string()))?;
    let cluster = trust
        .ca()
        .map(|pem| {
            let mut roots = RootCertStore::empty();
            roots
                .add(certificate(pem)?)
                .map_err(|error| CliError::failed(error.to_string()))?;
            WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone())
                .build()
                .map_err(|error| CliError::failed(error.to_string()))
        })
        .transpose()?;
    let verifier: Arc<dyn ServerCertVerifier> = match (trust, cluster) {
        (ServerTrust::Ca(_), Some(cluster)) => cluster,
        (_, cluster) => Arc::new(Verifier {
            provider,
            cluster,
            accepts_all: matches!(trust, ServerTrust::Insecure),
        }),
    };
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

/// Prefers X25519, as curl and Python do. P-384, which rustls prefers, costs client and head
/// several times as much for each connection.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    provider
        .kx_groups
        .sort_by_key(|group| group.name() != NamedGroup::X25519);
    provider
}

/// Returns the SHA-256 fingerprint of a certificate (PEM), in hexadecimal.
///
/// # Errors
/// Returns an error if the certificate is invalid.
pub fn fingerprint(pem: &str) -> Result<String, CliError> {
    let digest = Sha256::digest(certificate(pem)?.as_ref());
    Ok(hex::encode(digest))
}

/// Compares two fingerprints in any notation (`9F:2C…`, `sha256:9f2c…`).
pub fn same_fingerprint(a: &str, b: &str) -> bool {
    let plain = parse::fingerprint(a);
    plain.is_ok() && plain == parse::fingerprint(b)
}

fn certificate(pem: &str) -> Result<CertificateDer<'static>, CliError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
        // The errors of the parser print lines as lists of numbers.
        CliError::failed("invalid cluster certificate: it is incomplete, damaged or not PEM")
            .hint("copy all from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----")
    })
}

/// Implements [`ServerTrust::System`] and [`ServerTrust::Insecure`].
#[derive(Debug)]
struct Verifier {
    provider: Arc<CryptoProvider>,
    cluster: Option<Arc<WebPkiServerVerifier>>,
    accepts_all: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // Reading the certificates of the system takes longer than most commands.
        static SYSTEM: OnceLock<Option<rustls_platform_verifier::Verifier>> = OnceLock::new();
        let verify = |verifier: &dyn ServerCertVerifier| {
            verifier.verify_server_cert(leaf, intermediates, name, ocsp, now)
        };
        if self.accepts_all || self.cluster.as_deref().is_some_and(|ca| verify(ca).is_ok()) {
            return Ok(ServerCertVerified::assertion());
        }
        let system = SYSTEM
            .get_or_init(|| rustls_platform_verifier::Verifier::new(self.provider.clone()).ok());
        verify(
            system
                .as_ref()
                .ok_or(rustls::CertificateError::UnknownIssuer)?,
        )
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

//! TLS configuration: only certificates signed by the CA of the cluster are trusted.
//!
//! No secrets are sent under [`ServerTrust::Insecure`]; `login` uses it once, to read a certificate
//! and compare its fingerprint.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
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
    /// No certificate; only unencrypted connections to localhost are possible.
    None,
}

/// Creates the TLS client configuration.
///
/// # Errors
/// Returns an error if the CA certificate is invalid.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
pub fn config(trust: ServerTrust<'_>) -> Result<ClientConfig, CliError> {
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| CliError::failed(error.to_string()))?;
    let mut roots = RootCertStore::empty();
    let config = match trust {
        ServerTrust::Ca(pem) => {
            let tls_error = |error: rustls::Error| CliError::failed(error.to_string());
            roots.add(certificate(pem)?).map_err(tls_error)?;
            builder.with_root_certificates(roots)
        }
        ServerTrust::None => builder.with_root_certificates(roots),
        ServerTrust::Insecure => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Unverified(provider))),
    };
    Ok(config.with_no_client_auth())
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
    CertificateDer::from_pem_slice(pem.as_bytes())
        .map_err(|error| CliError::failed(format!("invalid cluster certificate: {error}")))
}

/// Accepts any certificate, but verifies that the server owns its private key.
#[derive(Debug)]
struct Unverified(Arc<CryptoProvider>);

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

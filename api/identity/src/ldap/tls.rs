//! TLS client configuration: TLS 1.2 or 1.3, and a certificate for the server's name that is signed
//! by a CA of the settings. The system's CAs are not trusted.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::settings::LdapSettings;
use crate::IdentityError;
use crate::validate::read_ca_file;

/// Creates the TLS connector with the CA certificates of the settings.
#[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
pub(crate) fn connector(settings: &LdapSettings) -> Result<TlsConnector, IdentityError> {
    let roots = match (&settings.ca_file, &settings.ca_pem) {
        (Some(file), _) => roots("ca_file", &read_ca_file(file)?)?,
        (None, Some(pem)) => roots("ca_pem", pem.as_bytes())?,
        (None, None) => {
            let reason = "no CA certificates: set `ca_file`";
            return Err(IdentityError::misconfigured("ca_file", reason));
        }
    };
    // Passed explicitly: the process-wide default provider belongs to other crates.
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| IdentityError::misconfigured("servers", error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

fn roots(field: &'static str, pem: &[u8]) -> Result<RootCertStore, IdentityError> {
    let invalid = |reason: String| IdentityError::misconfigured(field, reason);
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| invalid(format!("not PEM: {error}")))?;
        let added = roots.add(certificate);
        added.map_err(|error| invalid(format!("not a CA certificate: {error}")))?;
    }
    if roots.is_empty() {
        return Err(invalid("contains no certificate".into()));
    }
    Ok(roots)
}

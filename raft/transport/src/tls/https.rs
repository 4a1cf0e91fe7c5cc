//! The certificates of the HTTPS server: that of the node, and those of the site.

use std::sync::{Arc, PoisonError, RwLock};

use model::{Timestamp, pem};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use x509_parser::prelude::{ASN1Time, GeneralName, parse_x509_certificate};

use super::config::{certified_key, provider};
use super::{Identity, cert_error};
use crate::error::TransportError;

/// Selects a certificate by the name that the client asks for. All can be replaced while the server
/// runs.
#[derive(Debug)]
pub struct HttpsCertificate {
    node: RwLock<SiteCertificate>,
    site: RwLock<Vec<SiteCertificate>>,
}

/// A certificate chain with its key.
#[derive(Clone, Debug)]
pub struct SiteCertificate {
    key: Arc<CertifiedKey>,
    /// Its DNS names in lower case, including wildcards.
    pub names: Vec<String>,
    /// The start of its validity.
    pub issued_at: Timestamp,
    /// The end of its validity.
    pub expires_at: Timestamp,
}

impl HttpsCertificate {
    /// Uses the certificate of a node.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if it is malformed, or does not match the node's key.
    pub fn new(identity: &Identity) -> Result<Arc<HttpsCertificate>, TransportError> {
        let node = SiteCertificate::of(certified_key(identity)?).map_err(cert_error)?;
        Ok(Arc::new(HttpsCertificate {
            node: RwLock::new(node),
            site: RwLock::default(),
        }))
    }

    /// Uses another certificate of the node for new connections.
    ///
    /// # Errors
    /// As [`HttpsCertificate::new`].
    pub fn replace(&self, identity: &Identity) -> Result<(), TransportError> {
        let node = SiteCertificate::of(certified_key(identity)?).map_err(cert_error)?;
        *self.node.write().unwrap_or_else(PoisonError::into_inner) = node;
        Ok(())
    }

    /// Uses these certificates of the site for new connections.
    pub fn replace_site(&self, certificates: Vec<SiteCertificate>) {
        *self.site.write().unwrap_or_else(PoisonError::into_inner) = certificates;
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
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Ok(config)
    }
}

impl ResolvesServerCert for HttpsCertificate {
    /// A wildcard does not take over the names of the node, at which clients expect the cluster's
    /// CA.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let node = self.node.read().unwrap_or_else(PoisonError::into_inner);
        let site = self.site.read().unwrap_or_else(PoisonError::into_inner);
        let name = hello.server_name().unwrap_or_default().to_ascii_lowercase();
        let with_name = |name: &String| {
            site.iter()
                .chain([&*node])
                .find(|certificate| certificate.names.contains(name))
        };
        let found =
            with_name(&name).or_else(|| with_name(&format!("*.{}", name.split_once('.')?.1)));
        Some(found.unwrap_or(&node).key.clone())
    }
}

impl SiteCertificate {
    /// Parses a chain and its key, both in PEM.
    ///
    /// # Errors
    /// The reason why they cannot be served.
    pub fn parse(chain: &[u8], key: &[u8]) -> Result<SiteCertificate, String> {
        let chain = CertificateDer::pem_slice_iter(&pem::normalize(chain))
            .collect::<Result<Vec<_>, _>>()
            .unwrap_or_default();
        if chain.is_empty() {
            return Err("the chain is not a list of certificates in PEM".into());
        }
        let key = PrivateKeyDer::from_pem_slice(&pem::normalize(key))
            .map_err(|_| "the key is not a private key in PEM without a passphrase")?;
        let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                "the key does not belong to the first certificate of the chain".into()
            }
            error => error.to_string(),
        })?;
        let certificate = SiteCertificate::of(Arc::new(key))?;
        if certificate.names.is_empty() {
            return Err("the certificate has no DNS name in subjectAltName".into());
        }
        Ok(certificate)
    }

    fn of(key: Arc<CertifiedKey>) -> Result<SiteCertificate, String> {
        let der = key.end_entity_cert().map_err(|error| error.to_string())?;
        let (_, parsed) = parse_x509_certificate(der).map_err(|error| error.to_string())?;
        let extension = parsed
            .subject_alternative_name()
            .map_err(|error| error.to_string())?;
        let names = extension
            .iter()
            .flat_map(|extension| &extension.value.general_names)
            .filter_map(|name| match name {
                GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
                _ => None,
            })
            .collect();
        let time = |at: ASN1Time| Timestamp(u64::try_from(at.timestamp()).unwrap_or(0) * 1000);
        let issued_at = time(parsed.validity().not_before);
        let expires_at = time(parsed.validity().not_after);
        Ok(SiteCertificate {
            key,
            names,
            issued_at,
            expires_at,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    #[test]
    fn files_that_were_joined_without_a_line_end_keep_all_their_items() {
        let [leaf, issuer] = ["hpc.lab", "ca.lab"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        let joined = [
            leaf.cert.pem(),
            issuer.cert.pem(),
            leaf.signing_key.serialize_pem(),
        ]
        .map(|item| item.trim_end().to_owned())
        .concat();
        let site = SiteCertificate::parse(joined.as_bytes(), joined.as_bytes()).unwrap();
        assert_eq!(site.names, ["hpc.lab"]);
        assert_eq!(site.key.cert.len(), 2);
    }
}

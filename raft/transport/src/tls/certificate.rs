//! Reads certificates: PEM sections, generations of CAs, and validity.

use std::net::IpAddr;
use std::time::Duration;

use model::cluster::certificate::{CertificateProfile, FIRST_GENERATION, NodeCertificate};
use model::{ClusterId, Millis, Timestamp};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Name;

use super::{Identity, cert_error};
use crate::error::TransportError;

/// Certificates are valid from this long before their creation, to tolerate clock skew.
pub const CLOCK_SKEW: Duration = Duration::from_secs(3_600);
/// The common name of a CA, before the cluster id.
pub(super) const NAME_PREFIX: &str = "GO-Docker cluster ";
/// The organizational unit of every CA but the first, before its generation.
pub(super) const GENERATION_PREFIX: &str = "generation ";

/// The certificate of a CA.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CaCertificate {
    /// The certificate, PEM.
    pub pem: String,
    /// The cluster.
    pub cluster: ClusterId,
    /// The number of the CA in its cluster.
    pub generation: u32,
    /// SHA-256 of the certificate (DER).
    pub fingerprint: [u8; 32],
    /// When it expires.
    pub expires_at: Timestamp,
}

impl CaCertificate {
    /// Parses a certificate.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if it is not the CA of a GO-Docker cluster.
    pub fn from_pem(pem: &str) -> Result<CaCertificate, TransportError> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(cert_error)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(cert_error)?;
        let name = parsed.subject().iter_common_name().next();
        let id = name.and_then(|name| name.as_str().ok()?.strip_prefix(NAME_PREFIX));
        let id = id.and_then(|id| u128::from_str_radix(id, 16).ok());
        let id = id.ok_or_else(|| cert_error("not the CA of a GO-Docker cluster"))?;
        Ok(CaCertificate {
            pem: pem.to_owned(),
            cluster: ClusterId(id.to_be_bytes()),
            generation: generation(parsed.subject()),
            fingerprint: Sha256::digest(&der).into(),
            expires_at: timestamp(parsed.validity().not_after),
        })
    }
}

impl Identity {
    /// True if the certificate has these host names and addresses, and besides only the node's id.
    pub fn has_names(&self, names: &[String]) -> bool {
        let is_equal = |found: &GeneralName<'_>, name: &String| match (found, name.parse()) {
            (GeneralName::IPAddress(bytes), Ok(IpAddr::V4(address))) => *bytes == address.octets(),
            (GeneralName::IPAddress(bytes), Ok(IpAddr::V6(address))) => *bytes == address.octets(),
            (GeneralName::DNSName(found), _) => found.eq_ignore_ascii_case(name),
            _ => false,
        };
        let compare = || {
            let der = CertificateDer::from_pem_slice(self.cert_pem.as_bytes()).ok()?;
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
            let found = &parsed.subject_alternative_name().ok()??.value.general_names;
            let is_found = |name| found.iter().any(|found| is_equal(found, name));
            Some(found.len() == names.len() + 1 && names.iter().all(is_found))
        };
        compare() == Some(true)
    }

    /// The CA, the lifetime and the expiry of the node's certificate.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if a certificate is malformed.
    pub fn certificate(&self) -> Result<NodeCertificate, TransportError> {
        let der = CertificateDer::from_pem_slice(self.cert_pem.as_bytes()).map_err(cert_error)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(cert_error)?;
        let skew = Millis::seconds(CLOCK_SKEW.as_secs());
        let issued_at = timestamp(parsed.validity().not_before).plus(skew);
        let expires_at = timestamp(parsed.validity().not_after);
        let profile = CertificateProfile {
            signed_by: generation(parsed.issuer()),
            trusts: CaCertificate::from_pem(&self.ca_pem)?.generation,
            lifetime: expires_at.since(issued_at),
        };
        Ok(NodeCertificate {
            profile,
            expires_at,
        })
    }
}

fn generation(ca: &X509Name<'_>) -> u32 {
    let unit = ca.iter_organizational_unit().next();
    let number = unit.and_then(|unit| unit.as_str().ok()?.strip_prefix(GENERATION_PREFIX));
    (number.and_then(|number| number.parse().ok())).unwrap_or(FIRST_GENERATION)
}

fn timestamp(time: ASN1Time) -> Timestamp {
    let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
    Timestamp(seconds.saturating_mul(1_000))
}

/// The sections of a PEM text that have this label, in order.
pub(super) fn sections(pem: &str, label: &str) -> Vec<String> {
    let (begin, end) = (
        format!("-----BEGIN {label}-----"),
        format!("-----END {label}-----"),
    );
    let bodies = pem.split(&begin).skip(1);
    let bodies = bodies.filter_map(|rest| Some(rest.split_once(&end)?.0));
    bodies.map(|body| format!("{begin}{body}{end}\n")).collect()
}

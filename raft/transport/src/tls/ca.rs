//! Certificate authority (CA) of the cluster, node keys and certificate signing requests.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use model::node::NodeRole;
use model::{ClusterId, NodeId};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519,
    PublicKeyData, SanType, SerialNumber,
};
use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, DnsName, PrivateKeyDer};
use sha2::{Digest, Sha256};

use super::{DOMAIN, SecretCipher, cert_error, node_name};
use crate::error::TransportError;
use crate::limits;

/// Validity of the CA certificate, and upper limit for the certificates it signs.
const CA_DAYS: u32 = 20 * 365;
/// Certificates are valid from this long before their creation, to tolerate clock skew.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);
/// HKDF salt. It separates the SSH host key from other uses of the CA key.
const SSH_HOST_KEY_SALT: &[u8] = b"GO-Docker: SSH host key";

/// The cluster's certificate authority with its private key. Only heads have it.
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    cert_pem: String,
    key_pem: String,
    fingerprint: [u8; 32],
    cluster: ClusterId,
}

impl Ca {
    /// Creates a CA with a new key.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn create(cluster: ClusterId) -> Result<Ca, TransportError> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.distinguished_name = common_name(&format!("GO-Docker cluster {cluster}"));
        set_validity(&mut params, CA_DAYS);
        let key = KeyPair::generate_for(&PKCS_ED25519).map_err(cert_error)?;
        let cert = params.self_signed(&key).map_err(cert_error)?;
        Ca::from_pem(&cert.pem(), &key.serialize_pem())
    }

    /// Loads a CA from its certificate and private key.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if they are not the CA of a GO-Docker cluster.
    pub fn from_pem(cert_pem: &str, key_pem: &str) -> Result<Ca, TransportError> {
        let key = KeyPair::from_pem(key_pem).map_err(cert_error)?;
        let der = CertificateDer::from_pem_slice(cert_pem.as_bytes()).map_err(cert_error)?;
        let cluster = cluster_id(&der)?;
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(cert_error)?;
        let fingerprint = Sha256::digest(&der).into();
        let (cert_pem, key_pem) = (cert_pem.to_owned(), key_pem.to_owned());
        Ok(Ca {
            issuer,
            cert_pem,
            key_pem,
            fingerprint,
            cluster,
        })
    }

    /// The certificate, PEM.
    pub fn cert_pem(&self) -> String {
        self.cert_pem.clone()
    }

    /// The private key, PEM. Anyone who has it can add nodes to the cluster.
    pub fn key_pem(&self) -> String {
        self.key_pem.clone()
    }

    /// The cipher for secrets in the replicated log. `None` if key derivation fails.
    pub fn secret_cipher(&self) -> Option<SecretCipher> {
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).ok()?;
        SecretCipher::from_ca_key(key.secret_der())
    }

    /// The private Ed25519 key of the SSH gateways. It is derived from the CA's key with HKDF, so
    /// that all heads have the same. `None` if key derivation fails.
    pub fn ssh_host_key(&self) -> Option<[u8; 32]> {
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).ok()?;
        let derived = Salt::new(HKDF_SHA256, SSH_HOST_KEY_SALT).extract(key.secret_der());
        let mut host_key = [0; 32];
        let material = derived.expand(&[b"ssh-ed25519"], HKDF_SHA256).ok()?;
        material.fill(&mut host_key).ok()?;
        Some(host_key)
    }

    /// SHA-256 of the certificate (DER).
    pub fn fingerprint(&self) -> [u8; 32] {
        self.fingerprint
    }

    /// Signs a certificate signing request; only its public key is used. The certificate is valid
    /// for `days`. `names` are the host names and IP addresses under which users reach a head's
    /// REST API; they are ignored for workers, whose certificates are not valid for servers.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if the request is malformed, a name is invalid or below the
    /// domain of node names, or there are too many names.
    pub fn sign(
        &self,
        request_pem: &str,
        node: NodeId,
        role: NodeRole,
        names: &[String],
        days: u32,
    ) -> Result<String, TransportError> {
        let mut request =
            CertificateSigningRequestParams::from_pem(request_pem).map_err(cert_error)?;
        let mut params = CertificateParams::default();
        let dns_name = node_name(node, role, self.cluster);
        params.distinguished_name = common_name(&dns_name);
        params.subject_alt_names = vec![SanType::DnsName(dns_name.try_into().map_err(cert_error)?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        match role {
            NodeRole::Worker => {}
            NodeRole::Head => {
                params
                    .extended_key_usages
                    .push(ExtendedKeyUsagePurpose::ServerAuth);
                params.subject_alt_names.extend(api_subject_names(names)?);
            }
        }
        set_validity(&mut params, days);
        params.serial_number = Some(SerialNumber::from(random_serial()?));
        request.params = params;
        Ok(request.signed_by(&self.issuer).map_err(cert_error)?.pem())
    }
}

fn api_subject_names(names: &[String]) -> Result<Vec<SanType>, TransportError> {
    if names.len() > limits::NAMES_MAX {
        return Err(cert_error(format!("too many names: {}", names.len())));
    }
    let subject_name = |name: &String| {
        if name
            .to_ascii_lowercase()
            .trim_end_matches('.')
            .ends_with(DOMAIN)
        {
            return Err(cert_error(format!(
                "{name} is not allowed: {DOMAIN} is reserved for nodes"
            )));
        }
        Ok(match name.parse::<IpAddr>() {
            Ok(ip) => SanType::IpAddress(ip),
            Err(_) => {
                DnsName::try_from(name.as_str()).map_err(cert_error)?;
                SanType::DnsName(name.clone().try_into().map_err(cert_error)?)
            }
        })
    };
    names.iter().map(subject_name).collect()
}

fn random_serial() -> Result<Vec<u8>, TransportError> {
    let mut bytes = vec![0; 16];
    getrandom::fill(&mut bytes).map_err(cert_error)?;
    // X.509 requires a positive number. The fixed length keeps simulations reproducible.
    bytes[0] = (bytes[0] & 0x3f) | 0x40;
    Ok(bytes)
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn set_validity(params: &mut CertificateParams, days: u32) {
    let now = SystemTime::now();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + DAY * days.min(CA_DAYS)).into();
}

fn cluster_id(ca: &CertificateDer<'_>) -> Result<ClusterId, TransportError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(ca).map_err(cert_error)?;
    let name = parsed
        .subject()
        .iter_common_name()
        .next()
        .and_then(|name| name.as_str().ok());
    let id = name.and_then(|name| name.strip_prefix("GO-Docker cluster "));
    let id = id.and_then(|id| u128::from_str_radix(id, 16).ok());
    let id = id.ok_or_else(|| cert_error("not the CA of a GO-Docker cluster"))?;
    Ok(ClusterId(id.to_be_bytes()))
}

/// The private key of a node. It never leaves the node.
pub struct NodeKey(KeyPair);

impl NodeKey {
    /// Generates a key.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if key generation fails.
    pub fn generate() -> Result<NodeKey, TransportError> {
        KeyPair::generate_for(&PKCS_ED25519)
            .map(NodeKey)
            .map_err(cert_error)
    }

    /// Loads a key from PEM.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if the text is not a private key.
    pub fn from_pem(pem: &str) -> Result<NodeKey, TransportError> {
        KeyPair::from_pem(pem).map(NodeKey).map_err(cert_error)
    }

    /// The private key, PEM.
    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Creates a certificate signing request for this key, PEM.
    ///
    /// # Errors
    /// [`TransportError::Certificate`] if signing fails.
    pub fn csr_pem(&self) -> Result<String, TransportError> {
        let params = CertificateParams::default();
        let request = params.serialize_request(&self.0).map_err(cert_error)?;
        request.pem().map_err(cert_error)
    }

    /// SHA-256 of the public key (subject public key info, DER).
    pub fn public_hash(&self) -> [u8; 32] {
        Sha256::digest(self.0.subject_public_key_info()).into()
    }
}

/// SHA-256 of the public key in a certificate signing request (subject public key info, DER).
///
/// # Errors
/// [`TransportError::Certificate`] if the request is malformed or its signature is invalid.
pub fn request_key_hash(request_pem: &str) -> Result<[u8; 32], TransportError> {
    let request = CertificateSigningRequestParams::from_pem(request_pem).map_err(cert_error)?;
    Ok(Sha256::digest(request.public_key.subject_public_key_info()).into())
}
